package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/exporttest"
)

func dialAdmin(t *testing.T, c *devcluster.Cluster, n *devcluster.Node) *grpc.ClientConn {
	f := c.Files(tlsconf.RoleAdmin)
	conn, err := (&cli.Connect{Certs: cli.Certs{CACert: f.CA, Cert: f.Cert, Key: f.Key}, Address: n.Addr()}).Dial()
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn.Conn()
}

func TestRestoredAndRebuiltClustersKeepConsumersAndRefuseOldTokens(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes, o.Heartbeat = 1, 100*time.Millisecond // no other node can begin an election
		o.Configure = ownPorts(t)
	})
	user, admin := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}, adminShell(t, c, c.Nodes()[0])
	node, ctx, files := c.Nodes()[0], t.Context(), t.TempDir()
	dir, conn := node.Config().DataDir, dialAdmin(t, c, node)
	file := func(name string) string { return filepath.Join(files, name) }
	topics := logv1.NewTopicsClient(conn)
	ok := func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
	next := func() *logv1.ConsumeResponse {
		resp, err := topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: "orders", Cursor: "billing"})
		require.NoError(t, err)
		return resp
	}
	receive := func() []*logv1.Delivery {
		resp, err := topics.Receive(ctx, &logv1.ReceiveRequest{Topic: "orders", Queue: "mail", MaxRecords: 9})
		require.NoError(t, err)
		return resp.GetDeliveries()
	}
	ack := func(d *logv1.Delivery, action logv1.AckAction) (any, error) {
		return topics.Ack(ctx, &logv1.AckRequest{Topic: "orders", Queue: "mail", Receipts: []string{d.GetReceipt()}, Action: action})
	}

	ok(topics.RewindCursor(ctx, &logv1.RewindCursorRequest{Topic: "default", Cursor: "first"}))
	require.EqualValues(t, 2, admin.ok("backup")[8], "a cursor needs version 2")

	user.ok("produce -topic orders a b c d e")
	user.ok("produce -topic large", strings.Repeat("x", 300<<10)) // so that the backup is resumed
	ok(topics.SetQueue(ctx, &logv1.SetQueueRequest{Topic: "orders", Queue: "mail", Create: true, Settings: &logv1.QueueSettings{LeaseMs: new(uint32(3600_000))}}))
	deliveries := receive()
	require.Len(t, deliveries, 5)
	ok(ack(deliveries[0], logv1.AckAction_ACK_ACTION_GIVE_UP))
	ok(logv1.NewJobsClient(conn).Retry(ctx, &logv1.RetryRequest{Topic: "orders", Queue: "mail", Receipts: []string{deliveries[1].GetReceipt()}, DelayMs: new(uint64(0))}))
	ok(ack(deliveries[3], logv1.AckAction_ACK_ACTION_DONE))
	ok(topics.RewindCursor(ctx, &logv1.RewindCursorRequest{Topic: "orders", Cursor: "billing", Offset: 2}))
	finish := func() (any, error) {
		return topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: "bills", Record: &logv1.Record{}, Done: next().GetDone()})
	}
	ok(finish())
	admin.ok("backup -topic orders -to 2 -o", file("part"))
	// During the backup, one call advances the cursor and appends a record to "bills". The backup lacks that record.
	via := &backupInterrupter{node: nodev1.NewNodeClient(conn), afterMessage: sync.OnceFunc(func() {
		_, err := finish()
		assert.NoError(t, err)
	})}
	addr := serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, via) })
	require.Contains(t, user.exitsWith(0, "backup -timeout 2m -o", file("all"), "-address", addr).stderr, "queues in the file: 3")
	require.Regexp(t, `(?s)bills +0 +1 .*billing +cursor +3 +0 +0 +0\norders +mail +queue +1 +1 +0 +0\n`, user.ok("inspect verify", file("all")))
	done := next().GetDone()

	node.Stop()
	user.ok("inspect verify", dir)
	require.Regexp(t, `orders +billing +cursor +4 `, user.ok("inspect list", dir))
	require.Regexp(t, `(?s)lease offset 4 of topic orders, attempt 1, lease \d+ for 3600 s\n.*`+
		`accepted mark of queue mail: give up offset 0 .*accepted mark of queue mail: retry offset 1 of topic orders, attempt 1`+
		`.*finish offset 3.*rewind cursor.*accepted mark of cursor billing: commit below offset 3`, user.ok("inspect dump", dir))
	require.NotContains(t, user.ok("inspect dump -topic default", dir), "accepted")
	user.ok("inspect export -o", file("last"), dir)
	user.ok("inspect export -topic orders -to 2 -o", file("last part"), dir)
	online, _ := exporttest.ReadFile(t, file("part"))
	offline, _ := exporttest.ReadFile(t, file("last part"))
	offline.MadeAt = online.MadeAt
	require.Equal(t, online, offline)

	for _, step := range []struct {
		file   string // the backup to import; "": rebuild with logd recover instead
		cursor uint64
		queue  string // offset/attempt
	}{{"", 4, "1/2 2/1 4/1"}, {"all", 3, "1/2 2/1 4/1"}, {"all", 3, "1/2 2/1 4/1"}, {"last", 4, "1/2 2/1 4/1"}, {"part", 2, "1/2 2/1 3/1"}} {
		if step.file == "" {
			user.ok("recover -no-gap -yes", dir)
		} else {
			require.NoError(t, os.RemoveAll(dir))
			user.ok("inspect import -no-gap -name node1 -i", file(step.file), dir)
		}
		user.ok("inspect verify", dir)
		require.NoError(t, node.Revive())
		ok(c.WaitLeader(ctx))
		topics = logv1.NewTopicsClient(dialAdmin(t, c, node))
		if step.file == "part" {
			adminShell(t, c, node).ok("produce -topic orders new new")
		}
		_, err := topics.Commit(ctx, &logv1.CommitRequest{Topic: "orders", Cursor: "billing", Done: done})
		require.Equal(t, apierr.ReasonCursorMoved, apierr.ReasonOf(err), "%v: %v", step, err)
		_, err = ack(deliveries[1], logv1.AckAction_ACK_ACTION_DONE)
		require.Equal(t, apierr.ReasonQueueNotFound, apierr.ReasonOf(err), "%v: %v", step, err)

		require.Equal(t, step.cursor, next().GetRecord().GetOffset(), step)
		done, deliveries = next().GetDone(), receive()
		var got []string
		for _, d := range deliveries {
			got = append(got, fmt.Sprintf("%d/%d", d.GetRecord().GetOffset(), d.GetAttempt()))
		}
		require.Equal(t, step.queue, strings.Join(got, " "), step)
		dead, err := topics.GetOffsets(ctx, &logv1.TopicOffsetsRequest{Topic: "orders.dead"})
		require.NoError(t, err)
		require.Equal(t, []uint64{4, 1}, []uint64{dead.GetTopicId(), dead.GetNext()}, step)
		node.Stop()
	}
}

// Rewinding a cursor appends no record, so the cluster's position does not show whether a follower has applied it. A
// backup that missed the rewind would skip the records that the cursor has to read again.
func TestBackupOfALateFollowerHasTheLastRewind(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t)
	log := clustertest.Dial(t, c)
	_, err := log.Produce(t.Context(), &logv1.Record{})
	require.NoError(t, err)
	follower := otherNode(c, c.Leader())
	for _, offset := range []uint64{1, 0} {
		testutil.Eventually(t, testTimeout, func() error {
			_, err := logv1.NewTopicsClient(log.Conn()).RewindCursor(t.Context(), &logv1.RewindCursorRequest{Topic: "default", Cursor: "c", Offset: offset})
			return err
		})
		file := filepath.Join(t.TempDir(), "backup")
		adminShell(t, c, follower).ok("backup -timeout 2m -o", file)
		h, _ := exporttest.ReadFile(t, file)
		require.Len(t, h.Consumers, 1)
		require.EqualValues(t, offset, h.Consumers[0].Next)
		follower.Lag(time.Duration(offset) * 200 * time.Millisecond)
	}
}
