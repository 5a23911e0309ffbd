package replica_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// I4: a resend waits behind an entry that the leader is slow to apply. Meanwhile another leader makes the log forget
// the producer, and the first one leads again. Time is real, since a wait for the machine's lock stops virtual time.
func TestAQueuedResendDoesNotOutliveItsTerm(t *testing.T) {
	t.Parallel()
	var storing sync.RWMutex
	var waiting sync.Map // has the ids of the nodes that wait for storing
	c := newCluster(t, nil)
	c.onOpen = func(id string, r *replica.Replica) {
		r.BeforeStoring(func() {
			waiting.Store(id, true)
			defer waiting.Delete(id)
			storing.RLock()
			defer storing.RUnlock()
		})
	}
	c.boot(3)
	l := c.leader()
	submit := func(n *node, b replica.Batch) *replica.PendingBatch {
		p, err := n.r.Submit(b)
		require.NoError(t, err)
		return p
	}
	first := sequenced(1, 0, 0, "first")
	_, err := l.submitAndWait(first)
	require.NoError(t, err)

	first.SentAt = new(record.Position)
	var resend *replica.PendingBatch
	var release func()
	func() {
		storing.Lock()
		defer storing.Unlock()
		submit(l, batchOf("in flight"))
		c.eventually(func() bool { _, ok := waiting.Load(l.id); return ok }, "the entry is in flight, so the resend stays queued")
		resend = submit(l, first)
		release = sync.OnceFunc(l.r.HoldApply())
	}()
	defer release()
	other := c.others(l)[0]
	other.awaitNext(2)

	lead := func(from, to *node) {
		c.eventually(func() bool { return to.r.TakeOver(from.r) }, "%s leads", to.id)
	}
	lead(l, other)
	c.eventually(func() bool { return other.r.View().IsLeader }, "%s has applied its log, so it takes records", other.id)
	var last *replica.PendingBatch
	for i := range 4096 {
		b := sequenced(0, 0, 0, "other")
		copy(b.Producer[:], fmt.Sprint("p", i))
		last = submit(other, b)
	}
	end, err := last.Result()
	require.NoError(t, err)
	lead(other, l)
	release()

	got, err := resend.Result()
	require.ErrorIs(t, err, apierr.OutcomeUnknown{}, "%+v", got)
	require.EqualValues(t, end.Position, c.produce([16]byte{2}, 0, "next").FirstOffset)
	_, err = c.leader().submitAndWait(first)
	require.ErrorAs(t, err, new(apierr.UnknownProducer))
	require.Zero(t, l.r.Stats().InFlight)
}
