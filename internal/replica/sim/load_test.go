package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/probe"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// framed frames messages as producers do.
var framed = testutil.Batch[string]

// openBatch is a batch whose outcome its producer does not know yet.
type openBatch struct {
	batch replica.Batch // without parts, it is sent as a legacy batch of key and msgs
	key   record.Key
	msgs  []string
	since uint64 // see oracle.nextAcked
}

// simProxy produces as a proxy does. It keeps a window of batches in flight, and resends each with the same
// sequence through the current leader until it is decided.
type simProxy struct {
	w           *world
	rng         *rand.Rand
	number      uint64
	id          [16]byte
	epoch       uint32
	seq         uint64
	made        int
	open        []openBatch
	inFlight    []*replica.PendingBatch
	target      *simNode // the node to which p.inFlight was submitted, in the order of p.open
	withID      *recentRequests
	groupWithID []record.Part // the newest group with a request id
	next        func() uint64 // numbers for producer ids
}

// recentRequests holds recent records with a request id, which a client may retry through another proxy.
type recentRequests struct {
	mu     sync.Mutex
	recent []openBatch // guarded by mu
}

func (k *recentRequests) add(b openBatch) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.recent = append(k.recent, b)
	if len(k.recent) > 32 {
		k.recent = k.recent[1:]
	}
}

// pick returns a random recent record, if there is any.
func (k *recentRequests) pick(rng *rand.Rand) (b openBatch, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.recent) == 0 {
		return b, false
	}
	return k.recent[rng.IntN(len(k.recent))], true
}

func (p *simProxy) resetProducer() {
	p.number = p.next()
	p.id = [16]byte{1}
	binary.BigEndian.PutUint64(p.id[8:], p.number)
	p.epoch, p.seq, p.open, p.inFlight = 0, 0, nil, nil
}

// addBatch adds a batch to the window.
func (p *simProxy) addBatch(n *simNode) {
	count := uint64(1 + p.rng.IntN(3))
	b := openBatch{since: p.w.o.nextAcked()}
	b.batch = replica.Batch{Sequence: replica.Sequence{Producer: p.id, PrincipalHash: 7, Epoch: p.epoch, FirstSeq: p.seq}, Timestamp: n.stamp()}
	b.batch.Principal = []string{"busy", "busy", "busy", "busy", "steady", "steady", "quiet"}[p.rng.IntN(7)]
	again, known := p.withID.pick(p.rng)
	switch k := p.rng.IntN(12); {
	case k >= 6:
		p.makeParts(n, &b.batch)
		count = uint64(b.batch.Count)
	case known && k == 0: // a client's repeat through another proxy
		b.key, b.msgs, count = again.key, again.msgs, 1
	case k < 3:
		count = 1
		b.key = [16]byte{9, byte(p.epoch)}
		binary.BigEndian.PutUint64(b.key[8:], p.number<<24+p.seq)
		fallthrough
	default:
		for i := range count {
			msg := tag("%d.%d/%d", p.number, p.epoch, p.seq+i)
			if p.rng.IntN(16) == 0 {
				msg += fmt.Sprintf(" %0*d", 100+p.rng.IntN(400), 0)
			}
			b.msgs = append(b.msgs, p.recordOf(msg))
		}
	}
	b.batch.Count = uint32(count)
	p.seq += count
	p.made++
	p.open = append(p.open, b)
}

func (p *simProxy) submit(n *simNode, b *openBatch) (*replica.PendingBatch, error) {
	if b.batch.Parts != nil {
		batch := b.batch
		batch.Parts = slices.Clone(batch.Parts) // a refusal empties them
		if batch.FirstSeq%2 == 0 {
			return submitBorrowed(n, batch)
		}
		return n.r.Submit(batch)
	}
	legacy := b.batch
	legacy.Legacy = true
	legacy.Parts = []record.Part{{Topic: record.DefaultTopic, Count: legacy.Count, Records: framed(b.msgs...), Key: b.key}}
	return n.r.Submit(legacy)
}

// submitBorrowed overwrites the records after Submit, as the next user of a pooled buffer would (I40).
func submitBorrowed(n *simNode, b replica.Batch) (*replica.PendingBatch, error) {
	b.IsBorrowed = true
	for i := range b.Parts {
		b.Parts[i].Records = slices.Clone(b.Parts[i].Records)
		defer clear(b.Parts[i].Records)
	}
	return n.r.Submit(b)
}

// send submits the open batches that are not in flight. It reports false when the node takes no more.
func (p *simProxy) send(n *simNode) bool {
	for i := len(p.inFlight); i < len(p.open); i++ {
		x, err := p.submit(n, &p.open[i])
		if err != nil {
			return false
		}
		if p.rng.IntN(32) == 0 { // repeat the batch while it is in flight
			p.submitDuplicate(n, &p.open[i])
		}
		p.inFlight = append(p.inFlight, x)
	}
	return true
}

// submitDuplicate submits a batch that is already in flight. Both copies must get the same response.
func (p *simProxy) submitDuplicate(n *simNode, b *openBatch) {
	x, err := p.submit(n, b)
	if err != nil {
		return
	}
	again := *b
	again.since = 0
	p.w.wg.Go(func() {
		if res, err := waitFor(x, 5*time.Second); err == nil && n.alive.Load() {
			p.checkResult(n, &again, res)
		}
	})
}

// checkResult has the oracle check the result of a batch.
func (p *simProxy) checkResult(n *simNode, b *openBatch, res replica.Result) {
	if b.batch.Parts != nil {
		p.w.o.checkPartAcks(n, &b.batch, res)
	} else {
		p.w.o.checkAck(n, res, b.msgs, b.since)
	}
}

func waitFor(x *replica.PendingBatch, d time.Duration) (replica.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return x.Wait(ctx)
}

// awaitOldest waits for the outcome of the oldest batch. It reports false when all open batches have to be sent again.
func (p *simProxy) awaitOldest() bool {
	res, err := waitFor(p.inFlight[0], 2*time.Second)
	if !p.target.alive.Load() {
		return false
	}
	var unknown apierr.UnknownProducer
	var gap apierr.SequenceGap
	var fence apierr.Fenced
	first := &p.open[0]
	switch {
	case err == nil:
		p.checkResult(p.target, first, res)
		if first.key != [16]byte{} {
			p.withID.add(*first)
		}
		p.open, p.inFlight = p.open[1:], p.inFlight[1:]
		return true
	case errors.As(err, &unknown):
		if !p.w.o.hasEvicted(p.id) {
			p.w.o.violate("once", "producer %x, sequence %d: %v", p.id[8:], first.batch.FirstSeq, err)
		}
		p.resetProducer() // this producer never learns the outcome of its open batches
		return false
	case errors.As(err, &fence):
		p.w.o.violate("once", "producer %x in epoch %d: %v", p.id[8:], p.epoch, err)
	case errors.As(err, &gap) && gap.Want > first.batch.FirstSeq:
		if !p.w.o.hasEvicted(p.id) {
			p.w.o.violate("once", "producer %x, sequence %d, its oldest unanswered batch: %v", p.id[8:], first.batch.FirstSeq, err)
		}
		p.resetProducer()
		return false
	}
	return false
}

// run produces until the simulation stops.
func (p *simProxy) run() {
	w := p.w
	p.resetProducer()
	for {
		pace := time.Duration(1+p.rng.IntN(120)) * time.Millisecond
		if p.rng.IntN(40) == 0 {
			pace = time.Duration(p.rng.IntN(5000)) * time.Millisecond
		}
		if !w.pause(pace) {
			return
		}
		n := p.target
		if n == nil || !n.alive.Load() || !n.leads() {
			n = w.leader()
			if n == nil {
				continue
			}
		}
		if n != p.target {
			p.target, p.inFlight = n, nil
		}
		for len(p.open) < record.Window && p.rng.IntN(4) > 0 {
			p.addBatch(n)
		}
		if p.rng.IntN(200) == 0 {
			p.sendInvalid(n)
		}
		ok := p.send(n)
		for k := 1 + p.rng.IntN(record.Window); ok && k > 0 && len(p.inFlight) > 0; k-- {
			ok = p.awaitOldest()
		}
		if !ok {
			p.target, p.inFlight = nil, nil
		}
	}
}

// sendInvalid sends a batch that a producer must not send, and expects a refusal.
func (p *simProxy) sendInvalid(n *simNode) {
	b := openBatch{batch: replica.Batch{Sequence: replica.Sequence{Producer: p.id, PrincipalHash: 7, Epoch: p.epoch, FirstSeq: p.seq + 100}, Count: 1}, msgs: []string{fmt.Sprintf("mischief %d", p.rng.Uint64())}}
	kind := p.rng.IntN(5)
	switch kind {
	case 0: // a gap
	case 1: // an unknown producer
		b.batch.Producer, b.batch.FirstSeq = [16]byte{66, byte(p.rng.IntN(256))}, 5
	case 2: // another principal's id
		if p.made == 0 {
			return
		}
		b.batch.PrincipalHash = 8
	case 3: // an older epoch
		if p.epoch == 0 {
			return
		}
		b.batch.Epoch, b.batch.FirstSeq = p.epoch-1, 0
	case 4: // begin a new epoch, and give up the open batches
		p.epoch++
		p.seq, p.open, p.inFlight = 0, nil, nil
		return
	}
	isEpochKnown := p.seq > 0 && len(p.open) == 0 // the cluster's producer table knows this epoch
	x, err := p.submit(n, &b)
	if err != nil {
		return
	}
	if res, err := waitFor(x, 2*time.Second); err == nil && n.alive.Load() && (isEpochKnown || kind == 1) && !p.w.o.hasEvicted(p.id) {
		p.w.o.violate("once", "%s accepts an invalid batch of kind %d from producer %x at offset %d", n.id, kind, p.id[8:], res.FirstOffset)
	}
}

// produceAnonymously produces without sequences. It resends a record whose outcome it did not learn, so the record may
// appear twice.
func (w *world) produceAnonymously(rng *rand.Rand) {
	for i := 0; ; i++ {
		msg := fmt.Sprintf("anonymous/%d", i)
		since := w.o.nextAcked()
		for decided := false; !decided; {
			if !w.pause(time.Duration(50+rng.IntN(1000)) * time.Millisecond) {
				return
			}
			n := w.leader()
			if n == nil {
				continue
			}
			x, err := n.r.Submit(replica.LegacyBatch(1, framed(msg), time.Now().UnixNano()))
			if err != nil {
				continue
			}
			res, err := waitFor(x, 2*time.Second)
			var notLeader *replica.NotLeaderError
			switch {
			case err == nil && n.alive.Load():
				w.o.checkAck(n, res, []string{msg}, since)
				decided = true
			case err != nil && n.alive.Load() && (errors.As(err, &notLeader) || errors.Is(err, apierr.Draining{})):
			default:
				w.o.noteUnknownOutcome(msg)
			}
		}
	}
}

// reader follows the log, and continues each time on a random node.
func (w *world) reader(rng *rand.Rand) {
	var next uint64
	type incarnation struct { // identifies one instance of a node's state machine
		n *simNode
		e *probe.Engine
	}
	seen := map[incarnation]uint64{}
	for w.pause(time.Duration(20+rng.IntN(400)) * time.Millisecond) {
		up := w.up()
		if len(up) == 0 {
			continue
		}
		n := up[rng.IntN(len(up))]
		log := n.r.Log()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		err := n.r.WaitPosition(ctx, record.Position(next), 50*time.Millisecond)
		cancel()
		var beyond apierr.PositionUnknown
		if errors.As(err, &beyond) && n.alive.Load() {
			w.o.violate("committed stays readable", "%s leads and knows no position %d: %v", n.id, next, err)
		}
		e := n.engine()
		nextPosition := log.Visible()
		if now := (incarnation{n, e}); e != nil && e == n.engine() {
			if nextPosition < seen[now] {
				w.o.violate("next", "%s showed positions up to %d, now %d", n.id, seen[now], nextPosition)
			}
			seen[now] = nextPosition
		}
		if nextPosition == 0 {
			continue
		}
		if rng.IntN(16) == 0 {
			next = uint64(rng.Int64N(int64(nextPosition)))
		}
		from := max(next, log.Lowest())
		if from >= nextPosition {
			continue
		}
		batches, err := log.Read(from, 1<<(8+rng.IntN(8)))
		if err != nil || len(batches) == 0 {
			continue // retention deleted the record meanwhile, or the node died
		}
		w.o.checkRead(n, batches, nextPosition)
		last := batches[len(batches)-1]
		next = last.FirstOffset + uint64(last.Count)
	}
}
