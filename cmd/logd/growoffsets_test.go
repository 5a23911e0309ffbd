package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestOffsetsFromBeforeAGrowth(t *testing.T) {
	c, user, _ := oneNode(t)
	ctx := t.Context()
	topic := clustertest.Dial(t, c).Topic("t")
	user.ok("produce -topic t a b c")
	pinned, err := topic.Pin(ctx)
	require.NoError(t, err)
	user.ok("topic set -partitions 2 t")
	user.ok("produce -topic t:1 x")
	user.ok("produce -topic t:0 y")

	type each = func(*logv1.Record) error
	scan := func(topic *client.Topic, ctx context.Context, from, to uint64, fn each) error { //nolint:revive // like a method expression
		return topic.Scan(ctx, client.Range{From: client.AtOffset(from), Until: client.AtOffset(to)}, fn)
	}
	for name, read := range map[string]func(*client.Topic, context.Context, uint64, uint64, each) error{
		"ConsumeRange": (*client.Topic).ConsumeRange, "VisitRange": (*client.Topic).VisitRange, "FollowRange": (*client.Topic).FollowRange, "Scan": scan,
	} {
		var got string
		note := func(r *logv1.Record) error {
			got += string(r.GetValue())
			return nil
		}
		require.NoError(t, read(pinned, ctx, 1, 3, note), name)
		require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(read(pinned, ctx, 1, 4, note)), "%s: x precedes y", name)
		require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(read(topic, ctx, 0, 1, note)), "%s: that may mean x", name)
		require.Equal(t, "bc", got, name)
	}
	require.ErrorContains(t, topic.Consume(ctx, 1, nil), "use FollowFrom")
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(topic.Scan(ctx, client.Range{From: client.AtOffset(1)}, nil)))

	for _, command := range []string{"consume -topic t -offsets -from ", "consume -topic t -offsets -f -n 3 -from "} {
		require.Equal(t, "0:2\tc\n1:0\tx\n0:3\ty\n", user.ok(command+"2"))
		require.Contains(t, user.exitsWith(1, command+"4").stderr, "like t:0")
	}
}
