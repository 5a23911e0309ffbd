package main

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestPartitionsInCommands(t *testing.T) {
	c, user, _ := oneNode(t)
	user.run("settings, lists and descriptions", func(t *testing.T, s shell) {
		require.Regexp(t, `Compaction Lag: 1h\s+Partitions: 2`, s.ok("topic create -partitions 2 -keys newest -compaction-lag 1h views"))
		require.Contains(t, callTopicRoute(t, c, http.MethodPatch, "views?partitions=11&compaction_lag=2h"), `"partitions":11,"compaction_lag_seconds":7200`)
		s.ok("produce -topic views:0 a")
		s.ok("produce -topic views:10 b c")
		require.Regexp(t, `PARTITIONS\nviews +0 +3 .* 11\n$`, s.ok("topic list -prefix views"))
		require.Regexp(t, `(?s)3 in all partitions.*views:0 +0 +1 .*views:9 .*views:10 +0 +2 `, s.ok("topic describe views"))
		require.Contains(t, s.ok("topic describe views:0"), "[0, 1)")
		require.Contains(t, callTopicRoute(t, c, http.MethodGet, "views%3A10"), `"next_offset":2`)
		s.exitsWith(1, "topic set -partitions 3 views")
		s.exitsWith(2, "topic set -partitions 1001 views")
		s.exitsWith(2, "topic delete views:1")
		s.ok("topic delete views")
	})
	// KF10
	user.run("no command takes the bare name for one partition", func(t *testing.T, s shell) {
		digests := t.TempDir()
		s.ok("produce -topic grown a")
		s.ok("queue create -topic grown q")
		s.ok("consume -topic grown:0 -cursor eu:20billing")
		head := s.exitsWith(0, "audit digest -topic grown", digests).stdout
		s.ok("topic set -partitions 2 grown")
		s.ok("key put k v -topic grown:0")
		for _, command := range []string{
			"produce -expected-offset 2 b", "consume -f -from 0 -until 1",
			"cursor rewind -to 0 eu:20billing",
			"audit digest " + digests, "audit verify " + digests + " -head " + head, "erase -offset 0",
		} {
			require.Contains(t, s.exitsWith(1, command+" -topic grown").stderr, "like grown:0", command)
			s.exitsWith(0, command+" -topic grown:0")
		}
		require.Contains(t, s.exitsWith(1, "topic trim -before 1 grown").stderr, "like grown:0")
		s.ok("topic trim -before 1 grown:0")
		for _, path := range []string{"/records/1", "/queues/q/jobs/0", "/locate?at=latest"} {
			require.Contains(t, callTopicRoute(t, c, http.MethodGet, "grown"+path), "PARTITIONED", path)
			require.NotContains(t, callTopicRoute(t, c, http.MethodGet, "grown:0"+path), `"reason"`, path)
		}
	})
	user.run("Kafka's names", func(t *testing.T, s shell) {
		for _, name := range []string{"-dash", "__offsets", "...", strings.Repeat("x", record.MaxTopicName)} {
			_, advice, _ := strings.Cut(s.exitsWith(1, "key put k v -topic", name).stderr, ": run logd ")
			s.ok(advice)
			s.ok("key put k v -topic", name)
			require.Equal(t, "v", callTopicRoute(t, c, http.MethodGet, name+":0/keys/k"))
			require.Contains(t, s.ok("erase -record-key k -topic", name), "Erased 1 record")
		}
	})
}

// KF10
func TestEraseCoversAllPartitions(t *testing.T) {
	c, user, _ := oneNode(t)
	conn := clustertest.Dial(t, c)
	user.ok("topic create -partitions 11 -keys history orders")
	user.ok("produce -topic orders2 -record-key ann kept")
	for _, partition := range []string{"orders:0", "orders:10"} {
		user.ok("produce -key-separator : ann:secret-a bob:secret-b cy:secret-c di:secret-d -topic", partition)
		q := conn.Topic(partition).Queue("q")
		giveUpJobs(t, q, 4)
		user.ok("produce -record-key ann -header logd-only-queue=orders/q secret-a -topic", partition) // as a redrive of v0.5.0 left it
	}

	require.Regexp(t, `(?s)2 records of topic orders:0:.*orders:0.dead.*2 records of topic orders:10:.*orders:10.dead.*-tombstone-age 1s orders\n`,
		user.ok("erase -topic orders -record-key ann"))
	require.Regexp(t, `"count":4,.*"partitions":{"orders:0":{"offsets":"1".*"orders:10":{"offsets":"1"`, callTopicRoute(t, c, http.MethodPost, "orders/erase?key=bob"))
	erased, err := conn.Topic("orders:0").EraseKey(t.Context(), []byte("cy"))
	require.NoError(t, err)
	require.EqualValues(t, 2, erased.Records)
	require.Contains(t, user.ok("key get -topic orders:10 cy"), "secret-c")
	user.exitsWith(4, "key get -topic orders:10 ann")

	user.ok("key delete -topic orders:10 di")
	user.ok("topic compact orders")
	require.NotContains(t, user.ok("consume -format json -topic orders:10"), "secret-d")
	require.Empty(t, append(filesWith(t, c, "secret-a"), filesWith(t, c, "secret-b")...))

	// The letters outlive their partitions, also under a new topic that has fewer.
	user.ok("topic delete orders")
	require.Contains(t, user.ok("erase -topic orders -record-key cy"), "1 record of topic orders:10.dead")
	user.ok("topic create -partitions 2 orders")
	user.ok("produce -topic orders:1 secret-e")
	user.ok("erase -topic orders -all -wait")
	require.Empty(t, filesWith(t, c, "secret-"))
	require.Equal(t, "kept\n", user.ok("consume -topic orders2"))
}

// KF10
func TestEraseCoversThePartitionsOfAMirror(t *testing.T) {
	source, user, admin := oneNode(t)
	target, m, file := openMirrorOf(t, source)
	user.ok("topic create -partitions 2 orders")
	user.ok("produce -topic orders:0 -key-separator : ann:secret bob:kept")
	user.ok("produce -topic orders:1 -key-separator : ann:secret cy:secret")
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	following.Go(func() { _ = m.Follow(ctx) })
	copies := adminShell(t, target, target.Nodes()[0])
	copies.waitOutput("consume -topic orders:1", "secret")

	admin.ok("erase -topic orders -record-key ann -mirror", file)
	admin.ok("erase -topic orders:1 -offset 1 -mirror", file)
	require.Equal(t, "\nkept\n", copies.ok("consume -topic orders:0"))
	require.Equal(t, "\n\n", copies.ok("consume -topic orders:1"))
}
