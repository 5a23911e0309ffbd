package produce

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
)

// newManualAppender returns an appender that only the test drives.
func newManualAppender(t *testing.T, cfg Config) *appender {
	r, err := relay.New(relay.Config{Tables: &route.Holder{}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.Close()) })
	a := newAppender(New(r, nil, cfg), appenderKey{principal: "p"})
	a.running = true
	a.hasHeader = true
	return a
}

// enqueueRecords enqueues n records of a kilobyte each, for either a connection's address or a lane (a ProduceStream).
func (a *appender) enqueueRecords(t *testing.T, from net.Addr, l *lane, n int) {
	t.Helper()
	for range n {
		r := make([]byte, 1000)
		require.NoError(t, a.enqueue(&op{lane: l, rec: r, buf: mem.SliceBuffer(r), size: len(r) + opCost, done: make(chan struct{}, 1)}, from))
	}
}

// sendBatch takes the next batch, if one may be made, and counts the records of each client in it.
func (a *appender) sendBatch() map[*client]int {
	a.mu.Lock()
	defer a.mu.Unlock()
	admitted := a.nextAdmission()
	if admitted == admitNone {
		return nil
	}
	b := a.takeBatch(admitted, &results{})
	if b == nil {
		return nil
	}
	b.build(a.producer, a.epoch)
	b.built, b.sent = true, true
	got := map[*client]int{}
	for _, o := range b.ops {
		got[o.client]++
	}
	return got
}

// ackOldest gives the oldest batch in flight its outcome.
func (a *appender) ackOldest() {
	var res results
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, o := range a.inflight[0].ops {
		res.add(o, 0, false, nil)
	}
	a.inflight[0].free()
	a.pop()
	a.svc.limit.release(res.all, res.streams)
}

type addr struct{ *net.TCPAddr }

func newAddr() addr { return addr{&net.TCPAddr{}} }

func (a *appender) client(from net.Addr) *client { return a.clients[from] }

// While a heavy client is active, some batches of the window are reserved for light clients. The light clients take
// turns in those batches, regardless of which came first and how much each has queued. (../DESIGN.md X17)
func TestLightClientsTakeTurns(t *testing.T) {
	a := newManualAppender(t, Config{BatchBytes: 4 << 10})
	heavy, many, one := newAddr(), newAddr(), newAddr()
	a.enqueueRecords(t, heavy, nil, 300)
	require.Equal(t, map[*client]int{a.client(heavy): 4}, a.sendBatch())
	require.Equal(t, map[*client]int{a.client(heavy): 4}, a.sendBatch())
	a.enqueueRecords(t, many, nil, 20)
	a.enqueueRecords(t, one, nil, 1)
	require.Equal(t, map[*client]int{a.client(many): 3, a.client(one): 1}, a.sendBatch())
	require.Equal(t, map[*client]int{a.client(many): 4}, a.sendBatch())
	require.Equal(t, map[*client]int{a.client(many): 4}, a.sendBatch())
	require.Nil(t, a.sendBatch())
	a.ackOldest()
	a.ackOldest()
	a.ackOldest()
	a.ackOldest()
	// Half of the next batch is for light clients, and the rest for all.
	got := a.sendBatch()
	require.Equal(t, 4, got[a.client(many)]+got[a.client(heavy)])
	require.GreaterOrEqual(t, got[a.client(many)], 2)
}

// If no client holds much, none is light, and two batches in flight are enough. (../DESIGN.md X16)
func TestNoClientIsLightUnlessAnotherHoldsMuch(t *testing.T) {
	a := newManualAppender(t, Config{BatchBytes: 0})
	heavy, light := newAddr(), newAddr()
	a.enqueueRecords(t, heavy, nil, 1)
	require.NotNil(t, a.sendBatch())
	a.enqueueRecords(t, heavy, nil, 1)
	require.NotNil(t, a.sendBatch())
	a.enqueueRecords(t, heavy, nil, 20)
	a.enqueueRecords(t, light, nil, 1)
	require.Nil(t, a.sendBatch())
}

// A client that holds much does not become light by sending nothing for a while.
func TestAHeavyClientDoesNotBecomeLightByWaiting(t *testing.T) {
	a := newManualAppender(t, Config{BatchBytes: 0})
	first, last := newAddr(), newAddr()
	a.enqueueRecords(t, first, nil, 100)
	a.mu.Lock()
	a.client(first).peakBytes = peak{} // as if the client's peak had expired
	a.mu.Unlock()
	a.enqueueRecords(t, last, nil, 100)
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.svc.now()
	require.False(t, a.isLight(a.client(first), now))
	a.client(first).held = load{}
	require.True(t, a.isLight(a.client(first), now))
}

// However many light clients there are, a heavy one gets its share of half of each batch.
func TestManyLightClientsDoNotStarveAHeavyOne(t *testing.T) {
	a := newManualAppender(t, Config{BatchBytes: 0})
	heavy, light := newAddr(), make([]addr, 100)
	a.enqueueRecords(t, heavy, nil, 1000)
	for i := range light {
		light[i] = newAddr()
	}
	heavyRecords, all := 0, 0
	for range 100 {
		for _, l := range light {
			if c := a.client(l); c == nil || c.held.count == 0 {
				a.enqueueRecords(t, l, nil, 1)
			}
		}
		got := a.sendBatch()
		require.NotEmpty(t, got)
		heavyRecords += got[a.client(heavy)]
		for _, n := range got {
			all += n
		}
		a.ackOldest()
	}
	require.GreaterOrEqual(t, heavyRecords, all/2/(len(light)+1))
}

// A ProduceStream may outlive its appender. It can count as a light client of the next appender too.
func TestALightStreamOutlivesItsAppender(t *testing.T) {
	l := newLane()
	for range 2 {
		a := newManualAppender(t, Config{BatchBytes: 4 << 10})
		a.enqueueRecords(t, newAddr(), nil, 300)
		require.NotNil(t, a.sendBatch())
		require.NotNil(t, a.sendBatch())
		a.enqueueRecords(t, nil, l, 1)
		require.Equal(t, map[*client]int{&l.client: 1}, a.sendBatch())
		for range 3 {
			a.ackOldest()
		}
		a.enqueueRecords(t, nil, l, 1)
		a.queue.serve(&l.client, 1) // the op is served in its regular turn
		a.mu.Lock()
		a.forgetLightClients()
		a.mu.Unlock()
		l.client.held = load{}
	}
}

// Every stream begins light. Only a client that stays light keeps the batches small.
func TestClientsThatGrowHeavyLeaveBatchesLarge(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		a := newManualAppender(t, Config{})
		nextBatch := func() (records int) {
			for _, n := range a.sendBatch() {
				records += n
			}
			a.ackOldest()
			return records
		}
		a.enqueueRecords(t, nil, newLane(), 500)
		second, third := newLane(), newLane()
		for range 500 {
			a.enqueueRecords(t, nil, second, 1)
			a.enqueueRecords(t, nil, third, 1)
		}
		require.Greater(t, nextBatch(), 200)

		a.enqueueRecords(t, newAddr(), nil, 1)
		a.enqueueRecords(t, nil, newLane(), 500)
		require.Less(t, nextBatch(), 70, "a growing stream does not end another client's protection")

		for range 2 * maxProtected {
			a.enqueueRecords(t, newAddr(), nil, 1)
		}
		require.Len(t, a.protected, maxProtected)
		time.Sleep(protectionTime)
		require.Greater(t, nextBatch(), 200)
		require.Empty(t, a.protected)
	})
}

func TestPeakForgetsAValueAfterTwoPeriods(t *testing.T) {
	const period = int64(peakPeriod)
	var p peak
	p.observe(5, 10*period)
	p.observe(3, 10*period+1)
	require.EqualValues(t, 5, p.recent(11*period-1))
	p.observe(4, 11*period)
	p.observe(6, 11*period-1) // a value with a time in the previous period
	require.EqualValues(t, 6, p.recent(11*period))
	p.observe(1, 12*period)
	require.EqualValues(t, 6, p.recent(12*period))
	require.EqualValues(t, 1, p.recent(13*period))
	require.Zero(t, p.recent(20*period))
}

// If many clients each wait for a response before they send again, the appender gathers half of them into a batch. It
// does not send a batch for the first client that returns. If there are only a few clients, they do not wait for each
// other. (../DESIGN.md X16)
func TestManyCallersAreGatheredIntoABatch(t *testing.T) {
	a := newManualAppender(t, Config{BatchBytes: 0})
	from := newAddr()
	of := func(n int) map[*client]int { return map[*client]int{a.client(from): n} }
	a.enqueueRecords(t, from, nil, 1)
	require.Equal(t, of(1), a.sendBatch())
	a.enqueueRecords(t, from, nil, 1)
	require.Equal(t, of(1), a.sendBatch(), "two records are below the threshold for gathering")
	a.enqueueRecords(t, from, nil, 30)
	require.Nil(t, a.sendBatch())
	a.ackOldest()
	require.Equal(t, of(30), a.sendBatch())
	a.ackOldest() // thirty records are in flight, and the first two callers send again
	a.enqueueRecords(t, from, nil, 2)
	require.Nil(t, a.sendBatch())
	a.ackOldest()
	require.Equal(t, of(2), a.sendBatch(), "records are sent at once if no batch is in flight")
	for range 15 {
		a.enqueueRecords(t, from, nil, 1)
		require.Nil(t, a.sendBatch(), "the batch waits for more records")
	}
	a.enqueueRecords(t, from, nil, 1)
	require.Equal(t, of(16), a.sendBatch(), "the batch is sent at half of the recent peak")
	a.ackOldest()
	a.enqueueRecords(t, from, nil, 3)
	require.Nil(t, a.sendBatch())
	a.mu.Lock()
	a.peakRecords = peak{} // as if the peak had expired
	a.mu.Unlock()
	require.Equal(t, of(3), a.sendBatch())
}

func TestNoBatchFollowsALargestOneInFlight(t *testing.T) {
	a := newAppender(&Service{}, appenderKey{kind: forKafka})
	a.hasHeader = true
	a.queue.pushBack(&op{client: new(client)})
	a.inflight = []*batch{{bytes: 1 << 20}}
	require.Equal(t, admitAll, a.nextAdmission())
	a.inflight[0].bytes = 16 << 20
	require.Equal(t, admitNone, a.nextAdmission())
}
