package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/largetest"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// order returns the partition and offset of each record, as a reader of the whole topic gets them.
func (s *site) order(topic string) (all []string) {
	s.t.Helper()
	require.NoError(s.t, s.Topic(topic).ScanPartitions(s.t.Context(), client.Range{}, func(partition *uint32, r *logv1.Record) error {
		if partition == nil {
			partition = new(uint32)
		}
		all = append(all, fmt.Sprint(*partition, "/", r.GetOffset()))
		return nil
	}))
	return all
}

// scatter appends one record to each of the given partitions of "orders" in turn.
func (s *site) scatter(partitions ...int) {
	s.t.Helper()
	for _, partition := range partitions {
		s.produce(record.PartitionName("orders", partition), 1)
	}
}

// R12
func TestACopyHasTheOrderOfItsSource(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	a.grow("orders", 3)
	a.scatter(2, 0, 1, 2, 1, 0)
	require.NoError(t, a.WaitErased(ctx, must(a.Topic("orders:1").Erase(ctx, 0)).ID)) // it packs the records, by partition
	a.scatter(1, 2, 0)
	stop, _ := background(t, newMirror(a, b).Follow)
	a.scatter(2, 1, 0)
	awaitEqual(a, b, "orders:0")
	a.grow("orders", 5)
	a.scatter(4, 0, 3, 1)
	a.restart()
	a.scatter(3, 4, 2)
	require.NoError(t, stop())
	a.grow("orders", 6)
	a.scatter(5, 0, 5, 4)
	b.restart()
	require.Empty(t, must(newMirror(a, b).Promote(ctx, "", false)).Problems)
	require.Equal(t, a.order("orders"), b.order("orders"))

	b.scatter(3, 5, 0, 1)
	require.Empty(t, mirrorOnce(b, a).Problems)
	require.Equal(t, b.order("orders"), a.order("orders"))
}

// R12
func TestAGapInOnePartitionHoldsTheOthers(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	a.grow("orders", 2)
	a.scatter(1)
	mirrorOnce(a, b)
	copied := b.order("orders")
	a.scatter(1, 1, 0)
	must(a.Topic("orders:1").Trim(ctx, 2))
	m := newMirror(a, b)
	stop, _ := background(t, m.Follow)
	awaitState(t, m, "orders", Waiting)
	a.grow("orders", 3)
	a.scatter(2, 1)
	a.produce("other", 1)
	awaitEqual(a, b, "other")
	require.Equal(t, copied, b.order("orders"))
	awaitState(t, m, "orders:2", Waiting)
	require.NoError(t, stop())
	status := must(newMirror(a, b).Status(ctx, ""))
	require.Equal(t, Waiting, topicOf(status, "orders").State)
	require.Len(t, status.Problems, 1, "only the cause is a problem")

	must(newMirror(a, b).Skip(ctx, entry.Patterns{"orders"}, func([]SkipResult) error { return nil }))
	require.Equal(t, a.order("orders"), b.order("orders"))
}

// R12
func TestARefusedRecordHoldsTheOtherPartitions(t *testing.T) {
	t.Parallel()
	a := newSite(t)
	b := newSite(t, func(n *config.Node) { n.Log.Reserve = 16 * config.MiB })
	must(a.Topic("orders").CreateWith(t.Context(), client.TopicSettings{Partitions: new(uint32(2))}))
	largetest.Write(t, a.cluster.Kafka(), &kgo.Record{Topic: "orders", Partition: 1, Value: largetest.Value(2 << 20)})
	a.scatter(0, 1)
	a.produce("other", 1)
	m := newMirror(a, b)
	background(t, m.Follow)
	awaitEqual(a, b, "other")
	awaitState(t, m, "orders", Waiting)
	require.Empty(t, b.order("orders"))

	must(a.Topic("orders:1").Erase(t.Context(), 0))
	awaitEqual(a, b, "orders:0", "orders:1")
	require.Equal(t, a.order("orders"), b.order("orders"))
}

// next returns the token after the next n records of the cursor "c" on "orders".
func (s *site) next(done string, n int) string {
	s.t.Helper()
	for range n {
		resp := must(s.Topic("orders").Cursor("c").Next(s.t.Context(), done, testTimeout))
		done = resp.GetDone()
	}
	return done
}

// unread returns what the cursor "c" on "orders" has yet to deliver, in the form of order.
func (s *site) unread() (all []string) {
	s.t.Helper()
	for done := ""; ; {
		resp := must(s.Topic("orders").Cursor("c").Next(s.t.Context(), done, 0))
		if resp.GetRecord() == nil {
			return all
		}
		all = append(all, fmt.Sprint(resp.GetPartition(), "/", resp.GetRecord().GetOffset()))
		done = resp.GetDone()
	}
}

// sitesWithOrders returns a source with seven records in three partitions, and a target that has caught up.
func sitesWithOrders(t *testing.T) (a, b *site) {
	_, a, b = twoSites(t)
	a.produce("orders", 1)
	a.grow("orders", 3)
	a.scatter(1, 2, 1, 0, 2, 1)
	a.produce("out", 1)
	mirrorOnce(a, b)
	return a, b
}

// promoteWithoutSnapshot copies the source's new records, and loses the source before their snapshot.
func promoteWithoutSnapshot(source *site, mirror *Mirror) {
	m := &stepper{Mirror: mirror, from: source}
	defer m.crash()
	require.NoError(source.t, m.survey())
	m.session.awaited = nil
	require.NoError(source.t, m.copy(100))
	require.NoError(source.t, m.target.require(source.t.Context(), entry.MirrorChange{Op: entry.Promote, Peer: m.source.id, Patterns: []string{"*"}}))
}

// R1, R13
func TestAnOutputFinishesItsInputsInAllPartitionsOfACopy(t *testing.T) {
	for name, c := range map[string]struct {
		read     func(a *site)
		finished int
	}{
		"one output for many partitions": {func(a *site) { a.output(a.next("", 5)) }, 5},
		"after a plain commit": {func(a *site) {
			done := a.next("", 1)
			a.output(done)
			done = a.next(done, 3)
			require.NoError(a.t, a.Topic("orders").Cursor("c").Commit(a.t.Context(), done))
			a.output(a.next(done, 1))
		}, 5},
		"across a growth": {func(a *site) {
			done := a.next("", 7)
			a.grow("orders", 4)
			a.scatter(3, 0, 3)
			a.output(a.next(done, 2))
		}, 9},
		"after a rewind": {func(a *site) {
			a.output(a.next("", 7))
			must(a.Topic("orders").Cursor("c").RewindTo(a.t.Context(), client.Bound{}))
			a.output(a.next("", 2))
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := sitesWithOrders(t)
			c.read(a)
			promoteWithoutSnapshot(a, newMirror(a, b))
			require.NoError(t, checkEqual(a, b, "out"))
			require.Equal(t, a.order("orders")[c.finished:], b.unread())
			if name != "after a rewind" {
				require.Empty(t, mayRepeat(a, b))
			}
		})
	}
}

// R13. The mirrors of these tests take one cursor with a long name for a full entry.
func TestASnapshotMovesAllPartitionsOfACursorAtOnce(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 1)
	a.grow("orders", 20)
	mirrorOnce(a, b)
	m := newMirror(a, b)
	before := must(m.target.probe(ctx)).GetVersion()
	for _, name := range []string{"one", "two"} {
		must(a.Topic("orders").Cursor(strings.Repeat(name, 25)).Next(ctx, "", 0))
	}
	require.NoError(t, m.run(testutil.Context(t, testTimeout), &task{isCatchUp: true}))
	require.Len(t, b.copyOf("orders:19").GetConsumers(), 2)
	require.Less(t, must(m.target.probe(ctx)).GetVersion()-before, uint64(20), "one entry for each cursor, and any of the target's own")
}
