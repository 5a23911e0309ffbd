package placement

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestPlacementsGiveTheLocationsBack(t *testing.T) {
	want := []record.Location{{Partition: 2, Offset: 7}, {Offset: 3}, {Partition: 2, Offset: 8}}
	all := Append(Append(nil, 0, nil), 1, want)
	require.Len(t, all, 2)

	got, err := Locations(all, 1, 3)
	require.NoError(t, err)
	require.Equal(t, want, got)
	partition, offset := Last(all, 1)
	require.EqualValues(t, 2, *partition)
	require.EqualValues(t, 8, offset)

	got, err = Locations(all, 0, 5)
	require.NoError(t, err)
	require.Nil(t, got)
	for _, wrongCount := range []int{2, 4} {
		_, err = Locations(all, 1, wrongCount)
		require.Error(t, err)
	}
}
