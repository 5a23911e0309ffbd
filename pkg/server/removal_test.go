package server_test

import (
	"context"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/server"
)

// fixedRemoval is a replica whose removals all return err.
type fixedRemoval struct {
	server.Replica
	err error
}

func (r fixedRemoval) RemovePeerFrom(context.Context, string, []replica.Peer) error { return r.err }

func TestARemovalThatMayTakeEffectLogsItsCaller(t *testing.T) {
	for outcome, lines := range map[error]int{nil: 1, replica.ErrOutcomeUnknown: 1, replica.ErrDraining: 0} {
		log := new(testutil.Log)
		r := start(t, func(c *server.Config) {
			c.Replica, c.Logger = fixedRemoval{c.Replica, outcome}, hclog.New(&hclog.LoggerOptions{Output: log})
		})
		_, err := r.admin().RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
		require.Equal(t, outcome == nil, err == nil, err)
		require.Len(t, log.With("removed", "by=", "node="+otherID), lines, outcome)
	}
}
