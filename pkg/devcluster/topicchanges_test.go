package devcluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Creating or deleting a topic does not advance the position, so a follower has to wait until its count of topic
// changes has caught up.
func TestALaggingFollowerSeesTopicsComeAndGo(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	var follower *devcluster.Node
	first, at := leader(t, c), map[*devcluster.Node]logv1.TopicsClient{}
	for _, n := range c.Nodes() {
		at[n] = logv1.NewTopicsClient(dialNode(t, c, n, tlsconf.RoleAdmin))
		if n != first {
			follower = n
		}
	}
	// settle repeats a call while elections or the lag keep a node from responding.
	settle := func(call func() (any, error)) apierr.Reason {
		for {
			_, err := call()
			switch reason := apierr.ReasonOf(err); {
			case err == nil, reason == apierr.ReasonOutOfRange, reason == apierr.ReasonTopicNotFound, reason == apierr.ReasonTopicExists:
				return reason
			}
			require.NoError(t, ctx.Err(), "%v", err)
		}
	}
	read := func() (any, error) {
		return at[follower].Consume(ctx, &logv1.TopicConsumeRequest{Topic: "orders", Linearizable: true})
	}
	follower.Lag(100 * time.Millisecond)
	defer follower.Lag(0)
	for range 3 {
		settle(func() (any, error) {
			return at[leader(t, c)].CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: "orders"})
		})
		require.Equal(t, apierr.ReasonOutOfRange, settle(read))
		settle(func() (any, error) {
			return at[leader(t, c)].DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "orders"})
		})
		require.Equal(t, apierr.ReasonTopicNotFound, settle(read))
	}
}
