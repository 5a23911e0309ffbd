package record_test

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/record"
)

func TestTruncatedAndMalformedTokensAreRefused(t *testing.T) {
	longest := record.Consumer{Topic: strings.Repeat("t", 123), Name: strings.Repeat("n", 128), Queue: true}
	for _, m := range []record.Mark{
		{Consumer: record.Consumer{Topic: "orders", Name: "billing"}, Epoch: 99, Offset: 1000},
		{Consumer: longest, Epoch: math.MaxUint64, Offset: math.MaxUint64, Attempt: math.MaxUint8, Term: math.MaxUint64},
	} {
		token := m.Token()
		got, err := m.ParseToken("done", token)
		require.NoError(t, err)
		require.Equal(t, m, got)
		for n := range token {
			_, err := record.ParseToken("done", token[:n])
			require.ErrorAs(t, err, new(*record.InvalidError))
		}
		_, err = record.Consumer{Topic: "orders", Name: "audit"}.ParseToken("done", token)
		require.ErrorContains(t, err, "it belongs to "+m.Kind())
	}
	for _, token := range []string{"a~b~1~01~c", "a~b~1~-1~c", "a~b~1~1~q", "a~~1~1~c", "a~b~1~1~zz~1~q", "a~b~1~1~c\n"} {
		_, err := record.ParseToken("done", token)
		require.Error(t, err, token)
	}
}
