package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCompareFindsLostMovedAndRepeatedRecords(t *testing.T) {
	ledger, err := readLedger(strings.NewReader(`{"Value":"a"} {"Value":"b","Failed":true} {"Value":"c","Offset":2} {"Val`))
	require.NoError(t, err)
	require.Equal(t, counts{Acknowledged: 2, Failed: 1}, compare(ledger, map[uint64]string{0: "a", 1: "b", 2: "c"}))
	require.Equal(t, 1, compare(ledger, map[uint64]string{0: "a", 1: "b"}).Lost)
	require.Equal(t, 1, compare(ledger, map[uint64]string{0: "a", 1: "c", 2: "b"}).Lost)
	require.Equal(t, 1, compare(ledger, map[uint64]string{0: "a", 1: "b", 2: "c", 3: "b"}).Repeated)
}
