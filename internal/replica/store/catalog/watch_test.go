package catalog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
)

func TestWatchEndsOnlyWithItsOwnTopic(t *testing.T) {
	n := open(t)
	n.apply(enable, write(1, "a"))
	_, grew, err := n.Watch("a")
	require.NoError(t, err)
	n.apply(write(2, "b"))
	require.False(t, wait.IsClosed(grew))

	publish := n.stage(write(3, "a"))
	staged, grew, err := n.Watch("a")
	require.NoError(t, err)
	require.EqualValues(t, 1, staged.Next)
	publish()
	n.Wake()
	require.True(t, wait.IsClosed(grew), "a record that was staged before the call is not missed")
}
