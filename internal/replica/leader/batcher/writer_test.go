package batcher

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestHashesIgnoreTheWriterOnlyOnRequest(t *testing.T) {
	plain := record.Part{Count: 1, Records: records(field(6, field(1, "a")+field(2, "1")))}
	marked := plain
	marked.AddWriter("ann")
	want := hashRecords(plain.Records, false)
	require.Equal(t, want, hashRecords(plain.Records, true))
	require.Equal(t, want, hashRecords(marked.Records, true))
	require.NotEqual(t, want, hashRecords(marked.Records, false))
}

func TestAMergedPartVouchesOnlyForRecordsWithAWriter(t *testing.T) {
	batch := func(hasWriter bool) Batch {
		return Batch{Count: 1, Parts: []record.Part{{Topic: "audit", Count: 1, Records: records(""), HasWriter: hasWriter}}}
	}
	merged := decodeAll(t, proposalOf(batch(true), batch(true), batch(false)).encode())
	require.Len(t, merged, 2, "a record without a writer has got the mark")
	require.True(t, merged[0].Parts[0].HasWriter)
	require.False(t, merged[1].Parts[0].HasWriter)
}
