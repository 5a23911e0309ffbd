package produce

import (
	"crypto/rand"
	"errors"
	"net"
	"strconv"
	"sync"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/record"
)

// appender appends one principal's records to the log in order. It has a queue of records, and at most record.Window
// batches without an outcome. Records with a request id go through an appender of their own, because a node may
// refuse any of them for its id, and the outcomes of the others then depend on their ids too. Records that need
// parts go through a third one, so the others never wait for topics to be enabled.
//
// While it has work, an appender has one goroutine that chooses the leader (run). With an open
// stream it has two more (appendStream's send and recv). It keeps its producer id when it is
// idle.
type appender struct {
	svc *Service
	appenderKey

	mu        sync.Mutex
	queue     fairQueue            // guarded by mu
	clients   map[net.Addr]*client // of unary produces, by connection; guarded by mu
	sweepAt   int                  // with this many clients, idle ones are removed; guarded by mu
	inflight  []*batch             // frozen, oldest first, at most record.Window; guarded by mu
	producer  [16]byte             // guarded by mu
	epoch     uint32               // guarded by mu; moves only while inflight is empty, or with request ids
	seq       uint64               // of the next batch in epoch; guarded by mu
	running   bool                 // run has been started and has not ended; guarded by mu
	retired   bool                 // no longer in the registry: nothing may be queued; guarded by mu
	paused    bool                 // no leader is known: no new batch is sent; guarded by mu
	stream    *appendStream        // the open one, or nil; guarded by mu
	maxRecord int                  // bytes of a record that the node of the stream takes; 0: not known; guarded by mu
	greeted   bool                 // the header of the open stream has come, so maxRecord is final; guarded by mu
	cramped   bool                 // the last batch reached the limit on parts; guarded by mu
	idle      bool                 // the sender sleeps on work; guarded by mu
	waiting   bool                 // run sleeps on news without a stream; guarded by mu
	// stalled is when the leader stopped making progress. It is 0 while the leader makes some,
	// and then nothing expires. setStalled sets it. Guarded by mu.
	stalled    int64
	overloaded *apierr.Overloaded // the last refusal, if it was one; guarded by mu
	nextDue    int64              // run wakes by then; guarded by mu
	lastAck    int64              // guarded by mu
	acks       int                // batches acknowledged on the open stream; guarded by mu

	linger   linger    // guarded by mu
	crowd    peak      // records waiting and in flight; guarded by mu
	heaviest peak      // bytes held by the client that held most; guarded by mu
	lights   []*client // light clients, those with a waiting record among them; guarded by mu
	spared   []*client // the newest clients that were light at a record, and have not grown heavy since; guarded by mu

	work chan struct{} // has room for one: the sender should look again
	news chan struct{} // has room for one: run should look again
}

func newAppender(svc *Service, k appenderKey) *appender {
	return &appender{
		svc: svc, appenderKey: k, producer: newProducer(),
		clients: make(map[net.Addr]*client), sweepAt: idleClients,
		work: make(chan struct{}, 1), news: make(chan struct{}, 1),
	}
}

func newProducer() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

var errRetired = errors.New("appender is retired")

// enqueue takes o, which came over the connection from. After an error o still belongs to the caller, and
// isNoRoom reports whether a bound was the cause. If the appender is idle, the caller's goroutine sends o,
// which does not block.
func (a *appender) enqueue(o *op, from net.Addr) error {
	o.queued = a.svc.now()
	a.mu.Lock()
	s, err := a.push(o, from)
	a.mu.Unlock()
	if s != nil {
		s.sendNow()
	}
	return err
}

// push queues o. Either it wakes the sender, or it returns the stream on which the caller must
// send, and locks the turn to send there. mu is held.
func (a *appender) push(o *op, from net.Addr) (*appendStream, error) {
	if a.retired {
		return nil, errRetired
	}
	var c *client
	if o.lane != nil {
		c = o.lane.clientAt(a)
	} else {
		c = a.clientOf(from)
	}
	if c.over {
		return nil, apierr.NotSent{}
	}
	if err := relay.OtherCluster(a.svc.relay.Tables.Load()); err != nil {
		return nil, err
	}
	if a.isTooLarge(len(o.rec)) {
		return nil, tooLarge(len(o.rec), a.maxRecord)
	}
	if err := a.svc.limit.take(c.held, o.size, o.lane != nil); err != nil {
		return nil, err
	}
	if !a.running {
		if !a.svc.relay.Go(a.run) {
			a.svc.limit.release(o.load())
			return nil, apierr.Draining{}
		}
		a.running = true
	}
	o.client = c
	c.held.add(load{1, int64(o.size)})
	a.weigh(c, o.queued)
	a.queue.pushBack(o)
	a.linger.arrival = o.queued
	a.crowd.see(int64(a.queue.n+a.recordsInFlight()), o.queued)
	if a.stalled != 0 {
		a.svc.metrics.held.Inc()
		if o.due != 0 && o.due < a.nextDue-int64(expireStep) {
			wait.Wake(a.news)
		}
	}
	if s := a.idleStream(o.queued); s != nil {
		return s, nil
	}
	a.wake()
	return nil, nil
}

// noteMaxRecord notes how large a record may be, from the header of the open stream. A larger
// one is refused here, since a refusal by the node would end the stream for all.
func (a *appender) noteMaxRecord(header metadata.MD) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.greeted = true
	v := header.Get(record.MetadataMaxRecordSize)
	if len(v) != 1 {
		return // the node's version does not send it
	}
	if limit, err := strconv.Atoi(v[0]); err == nil {
		a.maxRecord = limit
	}
}

// isTooLarge returns whether the node is known to refuse a record of n bytes. mu is held.
func (a *appender) isTooLarge(n int) bool { return a.maxRecord > 0 && n > a.maxRecord }

// idleStream returns the open stream and locks its turn if the caller should send on it, else nil. The caller
// sends if no batch is in flight, and too few records are expected to fill a larger batch. A lone call then
// saves the time to wake the sender. gRPC has room in this case, so sending does not block. mu is held.
func (a *appender) idleStream(now int64) *appendStream {
	s := a.stream
	if !a.idle || s == nil || s.ctx.Err() != nil || len(a.inflight) > 0 || a.admits() == admitNone ||
		a.crowd.lately(now) >= crowded || !s.turn.TryLock() {
		return nil
	}
	return s
}

// wake wakes the goroutine that the queue waits for: the sender, or run. mu is held.
func (a *appender) wake() {
	if a.idle && a.admits() != admitNone {
		a.idle = false
		wait.Wake(a.work)
	}
	if a.waiting {
		a.waiting = false
		wait.Wake(a.news)
	}
}

// abandon gives up on o for its client. If done is true, o has its outcome and the signal is on
// its way. Otherwise err is the client's answer, and o belongs to the appender.
func (a *appender) abandon(o *op) (done bool, err error) {
	a.mu.Lock()
	switch o.state {
	case opDone:
		a.mu.Unlock()
		return true, nil
	case opInFlight:
		o.gone = true
		a.mu.Unlock()
		return false, apierr.OutcomeUnknown{}
	}
	a.queue.remove(o)
	all, streams := o.load()
	o.client.held.sub(all)
	err = a.notSent()
	a.mu.Unlock()
	a.svc.metrics.dropped.Inc()
	a.svc.limit.release(all, streams)
	a.svc.ops.put(o)
	return false, err
}

// abandonLane drops the waiting records of a lane whose client has gone. It returns whether
// records of the lane are in flight. These finish, and no client is told.
func (a *appender) abandonLane(l *lane) (inFlight bool) {
	var res results
	a.mu.Lock()
	c := l.clientAt(a)
	c.over = true
	a.drop(c, &res)
	inFlight = c.held.count > 0
	a.mu.Unlock()
	res.deliver(a.svc)
	return inFlight
}

// drop ends the waiting records of a client that is over. mu is held.
func (a *appender) drop(c *client, res *results) {
	for o := c.waiting.head; o != nil; o = c.waiting.head {
		a.queue.remove(o)
		res.add(o, 0, false, apierr.NotSent{})
		a.svc.metrics.dropped.Inc()
	}
}

// close ends all records: the proxy closes, and no stream is open. A record that is queued
// later starts run again, which is refused.
func (a *appender) close() {
	var res results
	a.mu.Lock()
	a.fail(&res, len(a.inflight), apierr.OutcomeUnknown{})
	a.failWaiting(&res, apierr.Draining{})
	a.forgetLights()
	a.running = false
	a.mu.Unlock()
	res.deliver(a.svc)
}
