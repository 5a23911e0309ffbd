package server_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	backupWriter = "p, alice, *, produce\n"
	backupPolicy = backupWriter + "p, keeper, *, consume\n"
)

func (r *topicRig) backupClient() nodev1.NodeClient {
	return nodev1.NewNodeClient(r.dial(tlsconf.RoleAdmin, "keeper"))
}

func (r *topicRig) planBackup(topic string) callResult[*nodev1.BackupPlan] {
	return r.planWith(r.backupClient(), &nodev1.PlanBackupRequest{Topic: topic, ExportVersion: export.MaxVersion})
}

func (r *topicRig) planWith(node nodev1.NodeClient, req *nodev1.PlanBackupRequest) callResult[*nodev1.BackupPlan] {
	stream := call(node.PlanBackupPages(r.ctx, req)).ok(r.t)
	return call(pages.Join(stream.Recv, func(whole, page *nodev1.BackupPlan) { proto.Merge(whole, page) }))
}

func (r *topicRig) openBackup(node nodev1.NodeClient, plan *nodev1.BackupPlan) nodev1.Node_FetchBackupPagesClient {
	stream := call(node.FetchBackupPages(r.ctx)).ok(r.t)
	_ = stream.Send(&nodev1.FetchBackupRequest{Plan: plan}) // Recv has the error
	require.NoError(r.t, stream.CloseSend())
	return stream
}

// fetchBackup returns the batches of a plan, each as its topic, first offset and count.
func (r *topicRig) fetchBackup(plan *nodev1.BackupPlan) (all callResult[[]string]) {
	s := r.openBackup(r.backupClient(), plan)
	var err error
	for err == nil {
		var resp *nodev1.FetchBackupResponse
		resp, err = s.Recv()
		for _, b := range resp.GetBatches() {
			all.v = append(all.v, fmt.Sprintf("%s %d+%d", b.GetTopic(), b.GetFirstOffset(), b.GetCount()))
		}
	}
	if !errors.Is(err, io.EOF) {
		all.err = err
	}
	return all
}

func TestBackupIsConsistentAndOmitsDeletedAndExpiredRecords(t *testing.T) {
	r := startTopics(t, backupPolicy)
	require.NoError(t, r.real.CreateTopic(r.ctx, "aged", record.TopicConfig{RetainAge: time.Hour}, 0))
	both := batchOf([]string{"aged", "a"}, []string{"orders", "b", "c"}, []string{"gone", "d"})
	call(r.alice.ProduceBatch(r.ctx, both)).ok(t)
	call(r.alice.ProduceBatch(r.ctx, both)).ok(t)
	require.NoError(t, r.real.SetLowest(r.ctx, 2))
	require.NoError(t, r.real.DeleteTopic(r.ctx, "gone", 0))
	require.ErrorAs(t, r.planBackup("gone").refusal(t), new(apierr.TopicNotFound))
	require.NoError(t, r.real.CreateTopic(r.ctx, "gone", record.TopicConfig{}, 0))

	plan, one := r.planBackup("").ok(t), r.planBackup("orders").ok(t)
	call(r.alice.ProduceBatch(r.ctx, both)).ok(t)
	require.Len(t, plan.Topics, 4)
	require.EqualValues(t, time.Hour, plan.Topics[0].Settings.RetainNanos)
	require.Equal(t, []string{"aged 0+1", "orders 1+1", "aged 1+1", "orders 2+2"}, r.fetchBackup(plan).ok(t))
	one.Topics[0].Next--
	require.Equal(t, []string{"orders 1+1", "orders 2+1"}, r.fetchBackup(one).ok(t))
	require.Empty(t, r.fetchBackup(r.planBackup("default").ok(t)).ok(t))

	plan.Begin = 1
	require.ErrorAs(t, r.fetchBackup(plan).refusal(t), new(apierr.Invalid), "a record of the plan lies before the plan's first position")
	require.NoError(t, r.real.DeleteTopic(r.ctx, "aged", 0))
	require.ErrorAs(t, r.fetchBackup(plan).refusal(t), new(apierr.TopicNotFound))
	plan.Topics[0].First = plan.Topics[0].Next
	require.NoError(t, r.real.SetLowest(r.ctx, 8))
	require.ErrorAs(t, r.fetchBackup(plan).refusal(t), new(apierr.OutOfRange))
	require.ErrorAs(t, r.fetchBackup(one).refusal(t), new(apierr.OutOfRange))
	plan.ClusterId = "another"
	require.ErrorContains(t, r.fetchBackup(plan).err, "the node belongs to cluster")
}

func TestBackupNeedsTheRightOnEveryTopic(t *testing.T) {
	r := startTopics(t, backupPolicy)
	r.fill("orders", "a")
	for range 8 {
		r.fill("secret", strings.Repeat("x", 300<<10))
	}
	plan := r.planBackup("").ok(t)
	// A fixed window holds the node back while the test does not read.
	slow := nodev1.NewNodeClient(r.dial(tlsconf.RoleAdmin, "keeper", grpc.WithStaticStreamWindowSize(64<<10)))
	open := r.openBackup(slow, plan)
	call(open.Recv()).ok(t)
	r.reload(basePolicy + backupWriter + "p, keeper, orders, consume\np, keeper, default, consume\n")
	var err error
	for err == nil {
		_, err = open.Recv()
	}
	requireDenied(t, err)
	for _, err := range []error{r.planBackup("").err, r.fetchBackup(plan).err} {
		requireDenied(t, err, "every topic")
		require.NotContains(t, err.Error(), "secret")
	}
	requireDenied(t, r.planBackup("absent").err)
	one := r.planBackup("orders").ok(t)
	require.Equal(t, []string{"orders 0+1"}, r.fetchBackup(one).ok(t))
	one.Topics[0].Id = plan.Topics[2].Id
	require.ErrorAs(t, r.fetchBackup(one).refusal(t), new(apierr.TopicNotFound), "the id of another topic")
}

// A backup captures topics and cursors at the same moment. If it held an output whose input it lists as unfinished, a
// worker would produce that output again after a restore.
func TestABackupHasAsManyOutputsAsFinishedInputs(t *testing.T) {
	const inputs = 500
	r := startTopics(t, backupPolicy+"p, alice, *, consume\n")
	values := []string{"orders"}
	for i := range inputs {
		values = append(values, fmt.Sprint(i))
	}
	call(r.alice.ProduceBatch(r.ctx, batchOf(values))).ok(t)
	for i := range 500 { // idle cursors make planning take longer
		call(r.root.RewindCursor(r.ctx, &logv1.RewindCursorRequest{Topic: "orders", Cursor: fmt.Sprint("idle", i)})).ok(t)
	}
	r.rewind(0).ok(t)
	worker, working := errgroup.WithContext(r.ctx)
	worker.Go(func() error {
		for range inputs {
			in, err := r.alice.Consume(working, billing(""))
			if err != nil {
				return err
			}
			out := batchOf([]string{"invoices", "x"})
			out.Done = in.Done
			if _, err := r.alice.ProduceBatch(working, out); err != nil {
				return err
			}
		}
		return nil
	})
	defer func() { require.NoError(t, worker.Wait()) }()
	keeper := r.backupClient()
	for outputs := uint64(0); outputs < inputs && working.Err() == nil; {
		plan := r.planWith(keeper, &nodev1.PlanBackupRequest{ExportVersion: export.MaxVersion}).ok(t)
		if len(plan.Topics) == 3 {
			outputs = plan.Topics[1].Next
		}
		require.EqualValues(t, outputs, call(export.AddItem(nil, plan.Consumers[0])).ok(t)[0].Next)
	}
}

func TestABackupOutlastsDeletions(t *testing.T) {
	for name, isPacked := range map[string]bool{"in the log": false, "partly packed": true} {
		t.Run(name, func(t *testing.T) {
			r := startTopics(t, backupPolicy)
			topics := []string{"default", "gone"}
			var want []string
			for i := range 4 {
				for _, topic := range topics {
					r.fill(topic, "x")
					want = append(want, fmt.Sprintf("%s %d+1", topic, i))
				}
				if isPacked && i == 1 {
					r.real.Packer().FlushSoon()
					require.Eventually(t, func() bool { return r.real.Topics().View().Packed > 0 }, testTimeout, time.Millisecond)
				}
			}
			all, one, last := r.planBackup("").ok(t), r.planBackup("default").ok(t), r.planBackup("gone").ok(t)
			require.NoError(t, r.real.SetLowest(r.ctx, 8))
			require.NoError(t, r.real.DeleteTopic(r.ctx, "gone", 0))
			require.Eventually(t, func() bool { return len(r.real.Topics().View().Runs) == 0 }, testTimeout, time.Millisecond)
			require.Equal(t, want, r.fetchBackup(all).ok(t))
			require.Len(t, r.fetchBackup(last).ok(t), 4)
			one.Topics[0].First = 3
			require.Equal(t, []string{"default 3+1"}, r.fetchBackup(one).ok(t), "it resumes")
			require.ErrorAs(t, r.fetchBackup(one).refusal(t), new(apierr.OutOfRange), "a finished backup holds nothing")
		})
	}
}

func TestAnErasureEndsNoBackup(t *testing.T) {
	r := startTopics(t, backupPolicy)
	r.fill("a", "x")
	r.fill("b", "x")
	unchanged := r.planBackup("").ok(t)
	r.fill("trimmed", "x")
	changed := r.planBackup("").ok(t)
	require.NoError(t, r.real.TrimTopic(r.ctx, "trimmed", 0, 1))
	purge := call(r.real.Erase(r.ctx, "", manifest.Erase{})).ok(t)
	require.Eventually(t, func() bool { return r.real.Topics().Holds.AwaitedBackup() != "" }, testTimeout, time.Millisecond)
	require.Equal(t, []string{"a 0+1", "b 0+1"}, r.fetchBackup(unchanged).ok(t))
	require.Less(t, r.real.Packer().Status().Purged, purge)
	require.Equal(t, []string{"a 0+1", "b 0+1", "trimmed 0+1"}, r.fetchBackup(changed).ok(t))
	require.Eventually(t, func() bool { return r.real.Packer().Status().Purged >= purge }, testTimeout, time.Millisecond)
}

func TestALostLogGivesNoEmptyBackup(t *testing.T) {
	r := startTopics(t, backupPolicy)
	r.node.updateView(func(v *replica.View) { v.EmptyLog = "run logd restore" })
	require.ErrorContains(t, r.planBackup("").err, "run logd restore")
}
