package forwardtest

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func TestOnlyTheLeaderEnablesTopics(t *testing.T) {
	c := NewCluster(t, "a", "b")
	c.Enabled = false
	c.Leader = "a"
	enable := func(id string) error {
		_, err := c.Nodes[id].EnableTopics(t.Context(), &nodev1.EnableTopicsRequest{Topics: []string{"orders"}})
		return err
	}
	require.Error(t, enable("b"))
	refusal := errors.New("not now")
	c.Nodes["a"].OnEnable = func(*nodev1.EnableTopicsRequest) error { return refusal }
	require.ErrorIs(t, enable("a"), refusal)
	require.False(t, c.Enabled)

	c.Nodes["a"].OnEnable = nil
	require.NoError(t, enable("a"))
	require.True(t, c.Enabled)
	require.Equal(t, 2, c.Nodes["a"].Enables)
}
