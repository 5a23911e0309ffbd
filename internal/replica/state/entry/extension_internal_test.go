package entry

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

// If an extension of format 4 could hide one of format 5, the gate would let the entry into a cluster of format 4.
func TestAnEntryNeedsTheFormatOfItsNewestExtension(t *testing.T) {
	actual := format5Extensions
	t.Cleanup(func() { format5Extensions = actual })
	format5Extensions = []Extension{appendOnlyExtension}

	older := record.Part{Topic: "_a", Count: 1, Records: []byte{0}}
	newer := record.Part{Topic: "b", Count: 1, Records: []byte{0}, HasWriter: true}
	for _, parts := range [][]record.Part{{older, newer}, {newer, older}} {
		oneBatch := AppendParts(BeginData(nil, 1), &Batch{Count: 2, Parts: parts})
		twoBatches := AppendParts(AppendParts(BeginData(nil, 2), &Batch{Count: 1, Parts: parts[:1]}), &Batch{Count: 1, Parts: parts[1:]})
		for _, data := range [][]byte{oneBatch, twoBatches} {
			x, topic, err := ExtensionOf(data)
			require.NoError(t, err)
			require.Equal(t, Format5, x.Format())
			require.Equal(t, "b", topic)
		}
	}
	require.Equal(t, FormatExtended, Newest("", nameExtension).Format())
	require.Equal(t, FormatTables, Newest().Format())
}
