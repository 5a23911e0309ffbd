package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestGroupCommands(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
	})
	user := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	user.ok("topic create -partitions 11 orders")
	user.ok("produce -topic orders:10 a b c")
	member, err := kgo.NewClient(kgo.SeedBrokers(c.Kafka()...), kgo.ConsumerGroup("shop/billing"), kgo.ConsumeTopics("orders"),
		kgo.ClientID("my app\x1b"), kgo.DisableAutoCommit())
	require.NoError(t, err)
	defer member.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, member.CommitRecords(ctx, member.PollRecords(ctx, 1).Records()...))

	for _, s := range []shell{user, adminShell(t, c, c.Nodes()[0])} {
		require.Regexp(t, `LAG\nshop:2fbilling +classic +Stable +1 +2\n$`, s.ok("group list -topic orders"))
		text := s.ok("group describe shop/billing")
		require.Regexp(t, `"my app\\x1b" +\S+ +2 +orders:0-10\n`, text)
		require.Regexp(t, `\norders +9 +- +0 +0 +- .*\norders +10 +1 +3 +2 `, text)
		require.NotContains(t, text, "\x1b")
	}
	require.Regexp(t, `(?s)"id": "shop/billing".*"committed_offset": null.*"committed_offset": 1`, user.ok("group describe -format json shop:2fbilling"))
	require.Equal(t, "[]\n", user.ok("group list -topic default -format json"))
	require.Contains(t, user.exitsWith(1, "group describe other").stderr, `"other" does not exist`)
	user.exitsWith(2, "group describe")
	require.Contains(t, user.exitsWith(1, "group reset -to earliest shop/billing").stderr, "the group has members")
}

func TestResettingAGroup(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("topic create -partitions 2 orders")
	user.ok("produce -topic orders:1 a b c")
	require.Contains(t, user.exitsWith(1, "group reset -to latest billing").stderr, `"billing" does not exist`)
	require.Regexp(t, `LAG\norders +1 +- +2 +1\n==> Created group billing\n$`, user.ok("group reset -topic orders:1 -to 2 billing"))
	for _, s := range []shell{user, admin} {
		require.Regexp(t, `\norders +0 +- +0 +0\norders +1 +2 +0 +3\n==> Nothing has changed`, s.ok("group reset -to 1h -dry-run billing"))
	}
	require.JSONEq(t, `{"name": "billing", "dry_run": false, "is_new": false, "partitions": [
		{"topic": "orders", "partition": 0, "former_offset": null, "committed_offset": 0, "next_offset": 0, "lag_records": 0},
		{"topic": "orders", "partition": 1, "former_offset": 2, "committed_offset": 3, "next_offset": 3, "lag_records": 0}]}`,
		user.ok("group reset -to latest -format json billing"))
	outside := user.exitsWith(0, "group reset -to 1 billing")
	require.Regexp(t, `\norders +0 +0 +0 +0\norders +1 +3 +1 +2\n==> Reset group billing\n$`, outside.stdout)
	require.Contains(t, outside.stderr, "a partition that lacks offset 1 gets its nearest end")
	user.exitsWith(2, "group reset billing")
	user.exitsWith(2, "group reset -to earliest")
}

func TestDescribingANativeCursor(t *testing.T) {
	_, user, admin := oneNode(t)
	user.fillPartitions("t")
	user.ok("cursor rewind -topic t -to earliest audit")
	user.ok("cursor rewind -topic t:0 -to 1 audit")
	for _, s := range []shell{user, admin} {
		require.Contains(t, s.exitsWith(1, "group describe audit").stderr,
			`"audit" does not exist, but a native cursor has that name: see 'logd cursor describe -topic t audit'`)
		require.Contains(t, s.ok("cursor describe -topic t audit"), "Lag: 4, in 4 of")
	}
	require.Contains(t, user.ok("cursor describe -topic t:0 audit"), "Lag: 2, from offset 1 on")
	require.Regexp(t, `(?s)"lag_records": 4,.*"partitions": 4`, user.ok("cursor describe -topic t -format json audit"))
	user.exitsWith(1, "cursor describe -topic t other")
	require.NotContains(t, user.exitsWith(1, "group describe other").stderr, "cursor")
}

func TestAssignmentText(t *testing.T) {
	m := groupMemberJSON{PartitionCount: 9, Assignments: []groupAssignmentJSON{{"a", []uint32{0, 1, 2, 7, 9, 10}}, {"b", []uint32{1}}}}
	require.Equal(t, "a:0-2,7,9-10 b:1 and 2 more", m.assignmentText())
}
