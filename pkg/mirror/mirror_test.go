package mirror

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestTheCopyIsEqual(t *testing.T) {
	t.Parallel()
	ctx, a, b := t.Context(), newSite(t), newSite(t, func(n *config.Node) { n.Log.MaxRecordSize = 1000 })
	a.produce("default", 3)
	mirrorOnce(a, b, "default", "orders.*") // from a source without topics
	a.produce("default", 2)
	a.produce("orders.eu", 3)
	a.produce("private", 1)
	middle := time.Now()
	for _, r := range []*logv1.Record{{Value: make([]byte, config.MaxRecordSize-4)}, {}, {Timestamp: 42}} {
		_, err := a.Topic("orders.eu").Produce(ctx, r)
		require.NoError(t, err)
	}
	a.produce("default", 2)
	first, second := newMirror(a, b), newMirror(a, b)
	background(t, first.Follow)
	background(t, second.Follow)
	awaitEqual(a, b, "default", "orders.eu")
	for topic, want := range map[string]uint64{"default": 5, "orders.eu": 3} {
		at, err := b.Topic(topic).OffsetAt(ctx, middle)
		require.NoError(t, err)
		require.Equal(t, want, at, "the offset at a time")
	}

	_, err := a.Topic("orders.empty").Create(ctx, time.Hour)
	require.NoError(t, err)
	a.produce("orders.later", 20)
	awaitEqual(a, b, "orders.later")
	awaitState(t, first, "orders.empty", Copying)
	empty, err := b.Topic("orders.empty").Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 3600, empty.GetRetainSeconds())

	for _, c := range []*client.Client{b.Client, clustertest.Dial(t, b.cluster)} {
		for _, topic := range []*client.Topic{c.Log(), c.Topic("orders.eu"), c.Topic("orders.missing")} {
			_, err = topic.Produce(ctx, sample(0))
			require.ErrorContains(t, err, "is a mirror's copy")
		}
	}
	at, err := b.Topic("private").Produce(ctx, sample(0))
	require.NoError(t, err)
	require.Zero(t, at, "a topic outside the patterns is the target's own")

	b.restart()
	a.restart()
	a.produce("orders.eu", 1)
	awaitEqual(a, b, "default", "orders.eu", "orders.later")
}

func TestATakeoverUnderLoadLosesNothingAndTheWayBackCopiesOnlyTheRest(t *testing.T) {
	ctx, a, b := twoSites(t)
	const start = 1_000_000 // offsets far above their positions
	_, err := nodev1.NewMirrorClient(a.Conn()).StartTopic(ctx, &nodev1.StartTopicRequest{Topic: "default", Offset: start})
	require.NoError(t, err)
	a.produce("jobs", 5)
	a.produce("default", 1)
	for _, name := range []string{"billing", "gone"} {
		_, err := a.Topic("jobs").Cursor(name).Rewind(ctx, 4)
		require.NoError(t, err)
	}
	mirrorOnce(a, b)
	_, err = b.Topic("jobs").Cursor("billing").Next(ctx, "", 0)
	require.ErrorContains(t, err, "is a mirror's copy")
	_, ended := background(t, newMirror(a, b).Follow)

	var acknowledged atomic.Uint64
	proxy := clustertest.Dial(t, a.cluster)
	_, refused := background(t, func(ctx context.Context) error {
		for {
			at, err := proxy.Produce(ctx, sample(0))
			if err != nil {
				return err
			}
			acknowledged.Store(at)
		}
	})
	require.Eventually(t, func() bool { return acknowledged.Load() > start+10 }, testTimeout, time.Millisecond)
	require.NoError(t, a.Topic("jobs").Cursor("gone").Delete(ctx))
	_, err = a.Topic("jobs").Cursor("billing").Rewind(ctx, 2)
	require.NoError(t, err)
	jobs, err := a.Topic("jobs").Queue("workers").Receive(ctx, client.ReceiveOptions{Max: 5})
	require.NoError(t, err)
	_, err = a.Topic("jobs").Queue("workers").Ack(ctx, jobs[0].GetReceipt(), jobs[2].GetReceipt(), jobs[3].GetReceipt())
	require.NoError(t, err)

	for range 2 {
		s, err := newMirror(a, b).Promote(ctx, "", false)
		require.NoError(t, err)
		require.True(t, s.IsComplete(), "%+v", s)
		require.ErrorContains(t, refused(), "is sealed")
		require.Equal(t, acknowledged.Load(), *topicOf(s, "default").LastCopied)
	}
	require.NoError(t, checkEqual(a, b, "default", "jobs"))
	for _, c := range []*client.Client{proxy, clustertest.Dial(t, b.cluster)} {
		require.NoError(t, c.ConsumeRange(ctx, start, acknowledged.Load(), func(*logv1.Record) error { return nil }))
		_, err = c.Read(ctx, acknowledged.Load())
		require.NoError(t, err)
	}
	require.ErrorIs(t, ended(), ErrPromoted)
	require.ErrorIs(t, newMirror(a, b, "other").Follow(ctx), ErrPromoted)
	_, err = a.Topic("new").Produce(ctx, sample(0))
	require.ErrorContains(t, err, "is sealed")

	next, err := b.Topic("jobs").Cursor("billing").Next(ctx, "", 0)
	require.NoError(t, err)
	require.EqualValues(t, 2, next.GetRecord().GetOffset())
	cursors, err := b.Cursors(ctx, "jobs")
	require.NoError(t, err)
	require.Len(t, cursors, 1)
	jobs, err = b.Topic("jobs").Queue("workers").Receive(ctx, client.ReceiveOptions{Max: 5})
	require.NoError(t, err)
	require.Len(t, jobs, 2)
	require.Equal(t, []uint64{1, 4}, []uint64{jobs[0].GetRecord().GetOffset(), jobs[1].GetRecord().GetOffset()})

	for range 2 { // swap the roles of the sites twice
		a, b = b, a
		a.produce("default", 2)
		a.produce("new", 1)
		back := newMirror(a, b)
		require.ErrorIs(t, back.catchUp(ctx), ErrPromoted, "a run that has missed the promotions creates no link")
		require.NoError(t, back.run(ctx, &task{isCatchUp: true}))
		require.EqualValues(t, 3, back.records.Load())
		_, err = back.Promote(ctx, "", false)
		require.NoError(t, err)
		require.NoError(t, checkEqual(a, b, "default", "jobs", "new"))
	}
}

// When the former source becomes the target, it takes over the new source's retention age. With its old age, it would
// drop records that the new source has promised to keep.
func TestMirroringBackUsesTheAgeOfTheNewSource(t *testing.T) {
	ctx, a, b := twoSites(t)
	_, err := a.Topic("orders").Create(ctx, time.Hour)
	require.NoError(t, err)
	a.produce("orders", 1)
	mirrorOnce(a, b)
	_, err = newMirror(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	_, err = b.Topic("orders").SetRetention(ctx, 0)
	require.NoError(t, err)
	b.produce("orders", 1)
	mirrorOnce(b, a)
	back, err := a.Topic("orders").Describe(ctx)
	require.NoError(t, err)
	require.Zero(t, back.GetRetainSeconds())
	require.NoError(t, checkEqual(a, b, "orders"))
}

// startStalled runs a mirror whose rate lets one message through.
func startStalled(t *testing.T, a, b *site) (m *Mirror, stop func() error) {
	t.Helper()
	m = newMirror(a, b)
	m.cfg.Rate = 1
	stop, _ = background(t, m.Follow)
	require.Eventually(t, func() bool { return m.records.Load() > 0 }, testTimeout, time.Millisecond)
	copied := time.Now()
	require.Eventually(t, func() bool { return m.Last().At.After(copied) }, testTimeout, time.Millisecond)
	return m, stop
}

func TestAForcedTakeoverTearsNoBatchAndReportsMissingRecords(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("input", 1)
	_, err := a.Topic("input").Cursor("job").Rewind(ctx, 0)
	require.NoError(t, err)
	mirrorOnce(a, b)
	large := &logv1.Record{Value: make([]byte, 200<<10)}
	for i := range 3 {
		_, err := a.ProduceBatch(ctx, fmt.Sprint(i), a.Topic("x").Part(large), a.Topic("y").Part(large), a.Topic("z").Part(large))
		require.NoError(t, err)
	}
	_, err = a.Topic("input").Cursor("job").Rewind(ctx, 1)
	require.NoError(t, err)
	slow, stop := startStalled(t, a, b)
	require.EqualValues(t, 6, slow.Last().LagRecords)
	require.Positive(t, slow.Last().LagSeconds)
	require.NoError(t, stop())
	require.NoError(t, a.cluster.Nodes()[0].Kill())
	b.restart()

	m := newMirror(a, b)
	m.source.leaderTimeout = 0
	s, err := m.Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.Equal(t, "following", s.State)
	s, err = m.Promote(ctx, "", true)
	require.NoError(t, err)
	require.False(t, s.IsComplete())
	for _, name := range []string{"x", "y", "z"} {
		require.Equal(t, TopicStatus{Name: name, State: Promoted, LastCopied: new(uint64(0)), LastSeen: new(uint64(2)), LagRecords: 2}, topicOf(s, name))
	}
	next, err := b.Topic("input").Cursor("job").Next(ctx, "", 0)
	require.NoError(t, err)
	require.NotNil(t, next.GetRecord(), "the cursor has not passed an input whose output is missing")

	b.produce("x", 2) // as many records as the copy is missing
	a.restart()
	s, err = newMirror(a, b).Seal(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 6, s.LagRecords)
	require.ErrorContains(t, newMirror(b, a).Follow(ctx), `topic "x": the record at offset 1 in the target is not from the source`)
	_, err = newMirror(a, b).Unseal(ctx, "")
	require.NoError(t, err)
	a.produce("x", 1)
}

func TestAGapStopsATopicUntilItIsSkipped(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("default", 2)
	a.produce("orders", 2)
	_, err := a.Topic("orders").Cursor("billing").Rewind(ctx, 1)
	require.NoError(t, err)
	start := func(topic string, offset uint64) error {
		_, err := nodev1.NewMirrorClient(a.Conn()).StartTopic(ctx, &nodev1.StartTopicRequest{Topic: topic, Offset: offset})
		return err
	}
	require.ErrorContains(t, start("orders", 100), "has records")
	require.NoError(t, start("old", 100))
	a.produce("old", 1)
	require.EqualValues(t, 100, *topicOf(mirrorOnce(a, b), "old").LastCopied)

	lossy := []string{"default", "orders", "young"}
	for _, name := range lossy {
		a.produce(name, 3)
	}
	a.expire(lossy...)
	m := newMirror(a, b)
	background(t, m.Follow)
	for _, name := range append(lossy, "old") {
		a.produce(name, 1)
	}
	require.Contains(t, awaitState(t, m, "orders", Gap).Problem, "offsets 2 to 4")
	awaitEqual(a, b, "old", "young") // an empty copy follows the floor
	_, err = newMirror(a, b).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	a.produce("old", 1) // the source is not sealed

	no := errors.New("no")
	_, err = newMirror(a, b).Skip(ctx, []string{"*"}, func([]SkipResult) error { return no })
	require.ErrorIs(t, err, no)
	gaps, err := newMirror(a, b).Skip(ctx, []string{"*"}, func([]SkipResult) error { return nil })
	require.NoError(t, err)
	require.Equal(t, []SkipResult{{"default", 0, 2, 5}, {"orders", 0, 2, 5}}, gaps)
	a.produce("orders", 1)
	awaitEqual(a, b, lossy...)
	b.restart()
	require.NoError(t, checkEqual(a, b, lossy...))
}

func TestMistakesAreNamedAndChangeNothing(t *testing.T) {
	t.Parallel()
	ctx, a, b := testutil.Context(t, testTimeout), newSite(t), newSite(t, func(n *config.Node) { n.Topics.Max = 2 })
	a.produce("orders", 2)
	require.ErrorContains(t, newMirror(a, a).Follow(ctx), "the same cluster")
	require.ErrorContains(t, newMirror(b, a).Follow(ctx), `topic "orders": the record at offset 0`)
	a.produce("orders", 1)
	_, err := newMirror(a, b).Promote(ctx, "", true)
	require.ErrorContains(t, err, "follows no cluster")

	m := newMirror(a, b)
	p, err := m.Listen(prometheus.NewRegistry())
	require.NoError(t, err)
	background(t, p.Run)
	get := func(path string) string { return testutil.Get(ctx, t, "http://"+p.AdminAddr()+path).Body }
	awaitEqual(a, b, "orders")
	require.Equal(t, "ready\n", get("/readyz"))
	require.ErrorContains(t, newMirror(b, a).Follow(ctx), "is itself a mirror")

	_, err = a.Topic("orders").Delete(ctx)
	require.NoError(t, err)
	awaitState(t, m, "orders", Deleted)
	_, err = a.Topic("orders").Create(ctx, 0)
	require.NoError(t, err)
	a.produce("orders", 5)
	a.produce("second", 1)
	awaitEqual(a, b, "second")
	awaitState(t, m, "orders", Recreated)
	old, err := b.records("orders")
	require.NoError(t, err)
	require.Len(t, old, 3)
	for _, path := range []string{"/readyz", "/", "/api/status"} {
		require.Contains(t, get(path), "recreated it")
	}
	require.Contains(t, get("/metrics"), "\nlogd_mirror_stopped_topics 1\n")
	for range 2 { // delete the old copy, and then the copy that the mirror is writing
		_, err = b.Topic("orders").Delete(ctx)
		require.NoError(t, err)
		awaitEqual(a, b, "orders")
	}

	a.produce("third", 1)
	require.Contains(t, awaitState(t, m, "third", Refused).Problem, "too many topics")
	a.produce("orders", 1)
	awaitEqual(a, b, "orders")
}

func TestThePolicyBoundsAMirror(t *testing.T) {
	t.Parallel()
	policy := filepath.Join(t.TempDir(), "policy.csv")
	require.NoError(t, os.WriteFile(policy, []byte("p, node1, *, join\np, proxy1, *, impersonate\np, client, *, produce\np, client, *, consume\n"+
		"p, admin, open, produce\np, admin, open, consume\np, admin, open, admin\np, admin, secret, produce\n"), 0o600))
	ctx, a := testutil.Context(t, testTimeout), newSite(t, func(n *config.Node) { n.ACL.Policy = policy })
	node := nodev1.NewMirrorClient(a.Conn())
	a.produce("open", 1)
	d, err := a.describe(&nodev1.DescribeRequest{Patterns: []string{"open"}})
	require.NoError(t, err)
	a.produce("secret", 1)
	requireDenied := func(_ any, err error) {
		t.Helper()
		require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
	}
	certificate, err := tlsconf.Load(a.cluster.Files(tlsconf.RoleClient))
	require.NoError(t, err)
	user, err := client.Dial(a.endpoint.Addresses[0], certificate.Client(tlsconf.ALPNgRPC, "", ""))
	require.NoError(t, err)
	defer user.Close()
	for _, c := range []*client.Client{user, clustertest.Dial(t, a.cluster)} {
		for _, method := range nodev1.Mirror_ServiceDesc.Methods {
			requireDenied(nil, c.Conn().Invoke(ctx, "/node.v1.Mirror/"+method.MethodName, &nodev1.CopyRequest{}, &nodev1.CopyResponse{}))
		}
	}
	requireDenied(a.describe(&nodev1.DescribeRequest{Patterns: []string{"s*"}}))
	for _, req := range []*nodev1.ReadRequest{
		{Patterns: []string{"*"}, NextTopicId: d.GetNextTopicId()},
		{Offsets: map[uint64]uint64{d.GetNextTopicId(): 0}},
	} {
		req.ClusterId = d.GetClusterId()
		stream, err := a.read(req)
		require.NoError(t, err)
		requireDenied(stream.Recv())
	}
	requireDenied(node.Copy(ctx, &nodev1.CopyRequest{Batches: []*nodev1.MirrorBatch{{Topic: "other"}}}))
	requireDenied(node.StartTopic(ctx, &nodev1.StartTopicRequest{Topic: "secret"}))
	request := func(c entry.MirrorChange) *nodev1.MirrorChangeRequest {
		c.Peer = d.GetClusterId()
		return &nodev1.MirrorChangeRequest{ClusterId: d.GetClusterId(), Change: entry.ChangeMirror(c)}
	}
	requireDenied(node.ChangeCopies(ctx, request(entry.MirrorChange{Op: entry.SkipGap, Bindings: []entry.Binding{{Name: "secret", SourceID: 1}}})))
	cursor := entry.CopiedConsumer{SourceID: 1, Progress: entry.Progress{Consumer: record.Consumer{Topic: "open", Name: "c"}}}
	requireDenied(node.ChangeCopies(ctx, request(entry.MirrorChange{Op: entry.Bind, Consumers: []entry.CopiedConsumer{cursor}})))
	requireDenied(node.ChangeLink(ctx, request(entry.MirrorChange{Op: entry.Seal})))
	_, err = node.ChangeCopies(ctx, request(entry.MirrorChange{Op: entry.Seal}))
	require.Equal(t, codes.InvalidArgument, status.Code(err))
}
