package export

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAnExportKeepsAGroupsCommitWithinItsTopic(t *testing.T) {
	p := entry.Progress{
		Consumer: record.Consumer{Topic: "a", Name: "g"}, Next: 5, Committed: entry.Committed{IsCreator: true, IsLast: true, Outside: 9, Metadata: "\xff"},
	}
	planned, err := addItems(slices.Collect(Items(p, nil)))
	require.NoError(t, err)
	h, _, err := Check(bytes.NewReader(writeQueue(t, planned[0], 5)))
	require.NoError(t, err)
	require.Equal(t, []Consumer{{Progress: p}}, h.Consumers)
	require.Equal(t, entry.FormatExtended, h.Format())

	h, _, err = Check(bytes.NewReader(writeQueue(t, planned[0], 3)))
	require.NoError(t, err)
	require.EqualValues(t, 3, h.Consumers[0].GroupOffset())
}
