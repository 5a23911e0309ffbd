package record_test

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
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

func TestTheTokenOfABatchNamesItsFirstRecord(t *testing.T) {
	const token = "t~c~7~a~0~b"
	m, err := record.ParseToken("done", token)
	require.NoError(t, err)
	require.Equal(t, record.Mark{Consumer: record.Consumer{Topic: "t", Name: "c"}, Epoch: 7, Offset: 10, Span: 10}, m)
	for next, want := range map[record.Offset]bool{0: false, 1: true, 9: true, 10: false, 11: false} {
		require.Equal(t, want, m.IsPartlyDone(next), next)
	}
	for _, bad := range []string{"t~c~7~a~a~b", "t~c~7~a~b~b", "t~c~7~a~0~c", "t~c~7~a~b", "t~c~7~a~0~"} {
		_, err := record.ParseToken("done", bad)
		require.Error(t, err, bad)
	}
}
