package deletions

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// This file has what one principal cannot do to another: take its request ids, move its claimed cursor, or fill its topic.

const (
	admin    = "admin" // makes all calls outside world.as
	claimant = "alice"
	stranger = "ali"
	reader   = "bob"

	claimedName = "billing"

	policy = `p, node1, *, join
p, node2, *, join
p, node3, *, join
p, admin, *, admin
p, admin, *, produce
p, admin, *, consume
p, alice, *, produce
p, alice, *, consume
p, alice, billing, consume.group
p, ali, *, produce
p, ali, *, consume
p, bob, *, consume
`
)

// as lets a principal with the role client make some calls.
func (w *world) as(principal string, calls func()) {
	w.logf("as %s:", principal)
	w.caller = principal
	calls()
	w.caller = admin
	w.logf("as %s:", admin)
}

// sharedRequestIDs lets three principals use the same request ids for different records, and retry them. "Request ids belong
// to a principal", so isAppended judges each as if the others did not exist.
func sharedRequestIDs(w *world, t *topic, detour func() bool) {
	w.setTopic(t, change{"RetainAge": time.Hour})
	sent := map[string][]*logv1.NewJob{}
	for range 2 {
		for _, principal := range []string{claimant, stranger, admin} {
			if sent[principal] == nil {
				for _, id := range []string{"order-17", "ce-1", "-1"} { // without a boundary, ali with ce-1 would be alice with -1
					j := newJob(t, pick(w, keys...), 0, 0)
					j.RequestId = id
					sent[principal] = append(sent[principal], j)
				}
			}
			t.requests = nil
			w.as(principal, func() {
				w.produceOnce(t, sent[principal][0])
				w.add(t, sent[principal][1:]...)
			})
		}
		if detour() {
			w.elect()
		}
	}
}

// claimedConsumers lets a stranger and the claimant make each call on the cursor and the queue of a claimed name. "Others then
// need such a rule too before they use or change" them. The check after a refused call finds that nothing has moved.
func claimedConsumers(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"RetainAge": time.Hour})
	for range 3 {
		w.produceSome(t, 0)
	}
	q := func() *queue { return t.queues[claimedName] }
	for i, call := range []func(){
		func() { w.rewindCursor(t, claimedName, 1) },
		func() { w.readCursor(t, claimedName) },
		func() { w.rewindCursor(t, claimedName, 0) },
		func() { w.deleteCursor(t, claimedName) },
		func() { w.setQueue(t, claimedName, nil) },
		func() { w.work(t, q(), giveUp) },
		func() { w.cancel(t, q(), q().jobs[1]) },
		func() { w.purge(t, q(), t.next()) },
		func() { w.rewind(t, q(), 1) },
		func() { w.deleteQueue(t, q()) },
	} {
		w.as(stranger, call)
		if !w.isRefused {
			w.violation("not refused", "a stranger has moved the claimed name %s of %s, with call %d", claimedName, t.name, i)
		}
		w.as(claimant, call)
		require.False(w.t, w.isRefused, "call %d of the claimant", i)
	}
	w.counts["spared claimed name"]++
}

// readersQueue lets a principal that may only read a topic create a queue there, and never work. That queue "yields".
func readersQueue(w *world, t *topic, _ func() bool) {
	w.shareSmallCluster()
	w.as(reader, func() { w.setQueue(t, "one", nil) })
	q := t.queues["one"]
	require.NotNil(w.t, q)
	w.createTopic("neighbour", nil)
	neighbour := w.topics["neighbour"]
	require.NotNil(w.t, neighbour)
	w.newQueue(neighbour, nil, 0)
	w.produce(neighbour, smallCluster*3/5, 0, "") // more than its part, if the reader's jobs counted
	const produced = 6
	for i := range produced {
		for _, produce := range []func(){func() { w.produceThird(t) }, func() { w.produce(neighbour, 20, 0, "") }} {
			produce()
			if w.isRefused {
				w.violation("reader blocks producers", "a produce is refused in round %d, with %d jobs in a reader's queue", i, len(q.jobs))
			}
		}
	}
	w.deleteTopic(neighbour)
	w.sleep(4 * time.Second)
	w.as(reader, func() { w.receiveLoss(t, q, produced-len(q.jobs)) })
	w.setQueue(t, q.name, nil) // whoever may produce then answers for the queue
}

func TestPrincipalsDoNotHarmEachOther(t *testing.T) {
	for name, story := range map[string]struct {
		tell func(*world, *topic, func() bool)
		want string
	}{
		"ids":    {sharedRequestIDs, "duplicate"},
		"claims": {claimedConsumers, "spared claimed name"},
		"reader": {readersQueue, "deletion by " + string(jobYielded)},
	} {
		t.Run(name, func(t *testing.T) {
			require.NotZero(t, withOneTopic(t, func(w *world, t *topic) { story.tell(w, t, never) })[story.want])
		})
	}
}

func TestAReadersQueueFillsItsTopicOnceAProducerHasSetIt(t *testing.T) {
	withOneTopic(t, func(w *world, t *topic) {
		readersQueue(w, t, never)
		w.fillWithJobs(t)
	})
}
