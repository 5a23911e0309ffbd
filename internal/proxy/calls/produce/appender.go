package produce

import (
	"crypto/rand"
	"errors"
	"net"
	"sync"

	"github.com/logd-io/logd/internal/base/limits/ramp"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/pkg/apierr"
)

// appender appends one principal's records to the log in order. It has a queue of records, and at most record.Window
// batches without an outcome. A principal has up to three appenders (see appenderKey).
//
// While it has work, an appender has one goroutine that chooses the leader (run). With an open stream it has two more:
// the sender (appendStream.send) and the receiver (appendStream.recv). An idle appender keeps its producer id.
type appender struct {
	svc *Service
	appenderKey
	recordGrowth int // the most that the leader adds to a record of this principal, in bytes

	mu           sync.Mutex
	queue        fairQueue            // guarded by mu
	clients      map[net.Addr]*client // the senders of unary produces, by connection; guarded by mu
	sweepAt      int                  // with this many clients, idle ones are removed; guarded by mu
	inflight     []*batch             // frozen (see batch), oldest first, at most record.Window; guarded by mu
	producer     [16]byte             // guarded by mu
	epoch        uint32               // changes only while inflight is empty; guarded by mu
	seq          uint64               // the sequence number of the next batch's first record in epoch; guarded by mu
	running      bool                 // the run goroutine has started and has not ended; guarded by mu
	retired      bool                 // removed from Service.appenders: nothing may be queued; guarded by mu
	paused       bool                 // no leader is known: no new batch is sent; guarded by mu
	stream       *appendStream        // the open one, or nil; guarded by mu
	maxRecord    int                  // the node's limit on record size, in bytes; 0: unknown; guarded by mu
	hasHeader    bool                 // the header of the open stream has come, so maxRecord is final; guarded by mu
	hitPartLimit bool                 // the last batch reached the limit on parts; guarded by mu
	senderIdle   bool                 // the sender is blocked on wakeSender; guarded by mu
	runIdle      bool                 // the run goroutine has no stream and is blocked on wakeRun; guarded by mu
	// stalledSince is the time at which the leader stopped making progress. While the leader makes progress, it is 0
	// and no record expires. setStalled sets it. Guarded by mu.
	stalledSince int64
	overloaded   *apierr.Overloaded // the node's last refusal, if that was OVERLOADED; guarded by mu
	whyNotSent   string             // the cause of the node's last refusal, if that was NOT_SENT; guarded by mu
	nextDue      int64              // the latest time at which the run goroutine wakes; guarded by mu
	lastAck      int64              // guarded by mu
	acks         int                // batches acknowledged on the open stream; guarded by mu

	batchSize       ramp.Size // for the open stream; guarded by mu
	pauses          pauses    // of compression; guarded by mu
	linger          linger    // guarded by mu
	peakRecords     peak      // records waiting and in flight; guarded by mu
	peakClientBytes peak      // bytes held by the client that held most; guarded by mu
	lightClients    []*client // light clients (see light.go); includes all that have a waiting record; guarded by mu
	protected       []*client // recently light clients, for which batches stay small; guarded by mu

	wakeSender chan struct{} // capacity 1: wakes the sender
	wakeRun    chan struct{} // capacity 1: wakes the run goroutine
}

func newAppender(svc *Service, k appenderKey) *appender {
	return &appender{
		svc: svc, appenderKey: k, producer: newProducer(), recordGrowth: recordGrowthOf(k.principal),
		clients: make(map[net.Addr]*client), sweepAt: minSweepClients, pauses: make(pauses),
		batchSize:  ramp.Size{Min: svc.cfg.BatchBytes, Max: svc.cfg.BatchBytes * batchGrowth, Target: batchTime},
		wakeSender: make(chan struct{}, 1), wakeRun: make(chan struct{}, 1),
	}
}

func newProducer() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

var errRetired = errors.New("appender is retired")

// enqueue takes ownership of o and queues it. The address identifies the client's connection. After an error, o still
// belongs to the caller, and isAtCapacity reports whether a bound was the cause. If the appender is idle, the caller's
// goroutine sends o, without blocking.
func (a *appender) enqueue(o *op, from net.Addr) error {
	o.queuedAt = a.svc.now()
	a.mu.Lock()
	s, err := a.push(o, from)
	a.mu.Unlock()
	// Sending takes mu again, so it cannot happen inside push.
	if s != nil {
		s.sendNow()
	}
	return err
}

// push queues o. Then it either wakes the sender, or returns the stream on which the caller must send, with the
// stream's sendMu locked. mu is held.
func (a *appender) push(o *op, from net.Addr) (*appendStream, error) {
	if a.retired {
		// The service has given this appender's slot away, so running it again would exceed MaxAppenders (X15).
		return nil, errRetired
	}
	var c *client
	if o.lane != nil {
		c = &o.lane.client
	} else {
		c = a.clientOf(from)
	}
	if c.closed || c.truncated {
		// An earlier record of the stream was not appended. This one would leave a gap in the client's records (X14).
		return nil, apierr.NotSent{}
	}
	if err := a.svc.relay.Tables.Load().LeaderRefusal(); err != nil {
		return nil, err
	}
	if err := a.checkSize(o); err != nil {
		// The leader would refuse the whole part, with the records of other clients.
		return nil, err
	}
	if o.kafka == nil {
		if err := a.svc.limit.take(c.held, o.size, o.lane != nil); err != nil {
			return nil, err
		}
	}
	if !a.running {
		if !a.svc.relay.Go(a.run) {
			// The proxy has closed, so no goroutine would ever give o an outcome.
			a.svc.limit.release(o.load())
			return nil, relay.ErrStopping
		}
		a.running = true
	}
	o.client = c
	c.held.add(load{1, int64(o.size)})
	a.classifyClient(c, o.queuedAt)
	a.queue.pushBack(o)
	a.linger.arrival = o.queuedAt
	a.peakRecords.observe(int64(a.queue.n+a.recordsInFlight()), o.queuedAt)
	if a.stalledSince != 0 {
		a.svc.metrics.held.Inc()
		// The run goroutine would sleep past o's deadline, and the client would get a timeout instead of an outcome.
		if o.due != 0 && o.due < a.nextDue-int64(expireStep) {
			wait.Wake(a.wakeRun)
		}
	}
	if s := a.idleStream(o.queuedAt); s != nil {
		return s, nil
	}
	a.wake()
	return nil, nil
}

// idleStream returns the open stream, with its sendMu locked, if the caller should send on it. Otherwise it returns
// nil. The caller sends if no batch is in flight, and too few records are expected to fill a larger batch. A single
// call then saves the time that it takes to wake the sender. gRPC's send buffer has free space in this case, so sending does
// not block. mu is held.
func (a *appender) idleStream(now int64) *appendStream {
	s := a.stream
	isIdle := a.senderIdle && s != nil && s.ctx.Err() == nil
	if !isIdle || len(a.inflight) > 0 {
		return nil
	}
	if a.nextAdmission() == admitNone || a.peakRecords.recent(now) >= gatherThreshold {
		return nil
	}
	// The sender takes sendMu before mu, so waiting for sendMu here could deadlock.
	if !s.sendMu.TryLock() {
		return nil
	}
	return s
}

// wake wakes the goroutine that has to handle the queued records: the sender or the run goroutine. mu is held.
func (a *appender) wake() {
	if a.senderIdle && a.nextAdmission() != admitNone {
		a.senderIdle = false
		wait.Wake(a.wakeSender)
	}
	if a.runIdle {
		a.runIdle = false
		wait.Wake(a.wakeRun)
	}
}

// abandon is called when the handler of o stops waiting for it. If done is true, o already has its outcome, and the
// handler must still receive from o.done. Otherwise err is the response for the client, and o belongs to the appender.
func (a *appender) abandon(o *op) (done bool, err error) {
	a.mu.Lock()
	switch o.state {
	case opDone:
		a.mu.Unlock()
		return true, nil
	case opInFlight:
		// The batch is frozen and may be appended. NOT_SENT would invite a retry that appends the record twice (X21).
		o.abandoned = true
		a.mu.Unlock()
		return false, a.svc.unknown()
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

// abandonLane drops the waiting records of a lane whose client has gone. It returns whether the lane has records in
// flight. Those records still get their outcomes, but no client receives them.
func (a *appender) abandonLane(l *lane) (inFlight bool) {
	var res results
	a.mu.Lock()
	c := &l.client
	// A recall would otherwise queue the records in flight again, for a client that has gone.
	c.closed = true
	a.drop(c, &res)
	inFlight = c.held.count > 0
	a.mu.Unlock()
	res.deliver(a.svc)
	return inFlight
}

// drop ends the waiting records of a client that has failed or left. mu is held.
func (a *appender) drop(c *client, res *results) {
	for o := c.waiting.head; o != nil; o = c.waiting.head {
		a.queue.remove(o)
		res.add(o, 0, false, apierr.NotSent{})
		a.svc.metrics.dropped.Inc()
	}
}

// close fails all records when the proxy closes. No stream is open. A later record is refused, because a closed relay
// does not start the run goroutine again.
func (a *appender) close() {
	var res results
	a.mu.Lock()
	// Batches in flight may be in the log. Only waiting records may get DRAINING, which tells clients to send again.
	a.fail(&res, len(a.inflight), relay.ErrStoppedInDoubt)
	a.failWaiting(&res, relay.ErrStopping)
	a.forgetLightClients()
	a.running = false
	a.mu.Unlock()
	res.deliver(a.svc)
}
