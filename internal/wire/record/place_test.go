package record_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestParsePlace(t *testing.T) {
	place, ok := record.ParsePlace("2:120")
	require.True(t, ok)
	require.Equal(t, record.Place{Partition: 2, Offset: 120}, place)
	for _, text := range []string{"", "120", "2:", ":120", "-2:120", "2:+120", "2:1:0", "70000:1", "AQID"} {
		_, ok := record.ParsePlace(text)
		require.False(t, ok, text)
	}
}

func FuzzParsePlace(f *testing.F) {
	f.Add("2:120")
	f.Add("007:18446744073709551615")
	f.Fuzz(func(t *testing.T, text string) {
		if place, ok := record.ParsePlace(text); ok {
			again, _ := record.ParsePlace(fmt.Sprintf("%d:%d", place.Partition, place.Offset))
			require.Equal(t, place, again)
		}
	})
}
