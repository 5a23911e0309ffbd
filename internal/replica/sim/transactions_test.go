package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// The topics of transactions. The first follows retention, and the second is compacted.
var simLedgers = []string{"ledger", "balances"}

// simRelay is the cursor for which all producers commit offsets.
var simRelay = record.Consumer{Topic: simLedgers[0], Name: "relay"}

// doomed is in the text of each record that its producer will abort or abandon.
const doomed = "doomed"

// startTransactionClients starts three producers, of which two compete for one id.
func (w *world) startTransactionClients() {
	for i, id := range []string{"alone", "shared", "shared"} {
		w.spawn(func(rng *rand.Rand) { (&transactionClient{simWriter: newWriter(w, rng, 30+uint64(i)), id: id}).run() })
	}
	w.spawn(func(rng *rand.Rand) { newWriter(w, rng, 40).administerLedgers() })
	w.spawn(w.readLedgers)
}

func (w *world) awaitTransactionEvents() {
	w.await("transactions are not fully used", func(c *counts) bool {
		return min(c.Commits, c.Aborts, c.TimedOut, c.OldTickets, c.LateCalls, c.AbortedReads) > 0
	})
}

// transactionClient is a transactional producer together with its proxy.
type transactionClient struct {
	*simWriter
	id        string
	producer  entry.Producer // zero: it must begin an epoch
	tickets   machine.Tickets
	sequences map[string]int32
	late      []entry.TransactionCall // as they were sent on connections that it has given up since
}

func (c *transactionClient) run() {
	for c.pause(time.Duration(1+c.rng.IntN(500)) * time.Millisecond) {
		if c.producer == (entry.Producer{}) {
			c.sequences = map[string]int32{}
			c.call(entry.TransactionCall{Op: entry.InitProducer, Timeout: time.Duration(1+c.rng.IntN(4)) * time.Second})
		} else if !c.transact() {
			c.producer = entry.Producer{}
		}
	}
}

// transact reports whether the producer may go on in its epoch.
func (c *transactionClient) transact() bool {
	isCommit := c.rng.IntN(3) > 0
	var written []string
	for range 1 + c.rng.IntN(4) {
		topic := simLedgers[c.rng.IntN(len(simLedgers))]
		text := keyedRecord(randomKey(c.rng), c.text())
		if !isCommit {
			text = keyedRecord(randomKey(c.rng), c.text()+doomed)
		}
		if !c.call(entry.TransactionCall{Op: entry.AddPartitions, Partitions: []string{topic}}) || !c.produce(topic, text) {
			return false
		}
		written = append(written, text)
		c.deliverLate()
		c.pause(time.Duration(c.rng.IntN(100)) * time.Millisecond)
	}
	offsets := &entry.GroupCommit{Group: simRelay.Name, Generation: -1, Offsets: []entry.GroupOffset{{Topic: simRelay.Topic, Offset: c.rng.Int64N(50)}}}
	if c.rng.IntN(2) == 0 && !c.call(entry.TransactionCall{Op: entry.AddOffsets, Offsets: offsets}) {
		return false
	}
	op := entry.CommitTransaction
	switch {
	case !isCommit && c.rng.IntN(4) == 0:
		c.pause(6 * time.Second)
		if c.rng.IntN(2) == 0 {
			return false // the producer has died, and its successor may come too late
		}
		op = entry.AbortTransaction // it has only paused, and may have timed out
	case !isCommit:
		op = entry.AbortTransaction
	}
	if !c.call(entry.TransactionCall{Op: op}) {
		return false
	}
	c.o.checkEnding(written, isCommit)
	return true
}

// call repeats a call until it has a verdict, and reports whether that is a success.
func (c *transactionClient) call(call entry.TransactionCall) bool {
	call.ID = c.id
	call.Producer = c.producer
	for ; c.pause(time.Millisecond); c.pause(time.Duration(c.rng.IntN(100)) * time.Millisecond) {
		call.Ticket = c.tickets.Calls
		if call.Op == entry.AddOffsets {
			call.Ticket = c.tickets.Offsets
		}
		got, ok := machine.TransactionResult{}, false
		if c.rng.IntN(10) > 0 { // otherwise it is stuck on the way
			got, ok = c.send(call)
		}
		switch {
		case !ok:
			c.late = append(c.late, call)
			c.tickets = machine.Tickets{}
		case got.Verdict == machine.OldTicket:
			c.noteTickets(got.Tickets)
		case got.Verdict == machine.Accepted:
			c.noteTickets(got.Tickets)
			c.producer = got.Producer
			return true
		case got.Verdict != machine.Stale:
			return false
		}
	}
	return false
}

func (c *transactionClient) noteTickets(got machine.Tickets) {
	c.tickets = machine.Tickets{Calls: cmp.Or(got.Calls, c.tickets.Calls), Offsets: cmp.Or(got.Offsets, c.tickets.Offsets)}
}

func (c *transactionClient) send(call entry.TransactionCall) (_ machine.TransactionResult, ok bool) {
	n := c.leader()
	if n == nil {
		return machine.TransactionResult{}, false
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	res, err := n.r.Transact(ctx, call)
	return res.Call, err == nil && n.alive.Load()
}

// deliverLate lets the requests of abandoned connections arrive within a later transaction.
func (c *transactionClient) deliverLate() {
	for _, call := range c.late[max(len(c.late)-3, 0):] {
		if _, ok := c.send(call); ok {
			c.o.count(func(c *counts) { c.LateCalls++ })
		}
	}
	c.late = nil
}

// produce repeats a batch until it has a verdict.
func (c *transactionClient) produce(topic, text string) bool {
	header := &record.KafkaBatch{TransactionalID: c.id, ProducerID: c.producer.ID, Epoch: int16(c.producer.Epoch), Sequence: c.sequences[topic]}
	part := record.Part{Topic: topic, NamesPartition: true, Count: 1, Records: framed(text), Kafka: header}
	for c.pause(time.Duration(1+c.rng.IntN(50)) * time.Millisecond) {
		n := c.leader()
		if n == nil {
			continue
		}
		b := c.batchOf(n, part)
		b.Principal = c.id // the sequences of a producer id belong to one principal
		n, res, err := c.attempt(b)
		if err == nil && n.alive.Load() && !errors.Is(res.Parts[0].Err, apierr.OutcomeUnknown{}) {
			c.sequences[topic]++
			return res.Parts[0].Err == nil
		}
	}
	return false
}

// checkEnding checks the records of a transaction whose end was acknowledged.
func (o *oracle) checkEnding(written []string, isCommit bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, text := range written {
		position, isStored := o.positions[text]
		if o.found != nil {
			return
		}
		if r := o.model.log[position].record(); !isStored || r.isOpen || isCommit != (r.abortedBy == 0) {
			o.violateLocked(ruleLate, "its producer was told that %q is committed: %t, but it is %+v", text, isCommit, r.simFate)
		}
	}
	if isCommit {
		o.counts.Commits++
	} else {
		o.counts.Aborts++
	}
}

// administerLedgers creates the topics, writes plain records between the others, and has old records deleted and purged.
func (p *simWriter) administerLedgers() {
	for p.pause(time.Duration(p.rng.IntN(1000)) * time.Millisecond) {
		n := p.leader()
		if n == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		i := p.rng.IntN(len(simLedgers))
		t, err := n.r.Topics().Find(simLedgers[i])
		switch k := p.rng.IntN(20); {
		case err != nil:
			_ = n.r.CreateTopic(ctx, simLedgers[i], record.TopicConfig{Keys: []record.KeyMode{record.NoKeys, record.KeysNewest}[i]}, 0)
		case k == 0:
			_, _ = n.r.Transact(ctx, entry.TransactionCall{Op: entry.PurgeAborted})
		case k == 1 && i == 0:
			_ = n.r.UpdateTopic(ctx, t.Name, record.TopicConfig{RetainAge: time.Duration(p.rng.IntN(2)) * time.Second}, record.SetsRetainAge)
		case k < 4 && i == 0:
			_ = n.r.TrimTopic(ctx, t.Name, t.ID, t.Next-min(t.Next, record.Offset(p.rng.IntN(5))))
		case k < 4:
			_, _ = n.r.Erase(ctx, t.Name, manifest.Erase{Topic: t.ID}) // it compacts the topic
		default:
			b := p.batchOf(n, record.Part{Topic: t.Name, Count: 1, Records: framed(keyedRecord(randomKey(p.rng), p.text()))})
			_, _, _ = p.attempt(b) // the model checks the entry
		}
		cancel()
	}
}

// readLedgers reads on any node as far as that node allows.
func (w *world) readLedgers(rng *rand.Rand) {
	for w.pause(time.Duration(20+rng.IntN(300)) * time.Millisecond) {
		if up := w.up(); len(up) > 0 {
			w.readLedger(up[rng.IntN(len(up))], simLedgers[rng.IntN(len(simLedgers))], record.Offset(4<<rng.IntN(6)))
		}
	}
}

// readLedger reads the newest records of a topic, and reports whether the node has served them.
func (w *world) readLedger(n *simNode, name string, most record.Offset) bool {
	r := w.newReader(n, name)
	if r == nil {
		return false
	}
	end := r.t.ReadEnd()
	for offset := end - min(end, most); offset < end; {
		if !r.read(&offset, 1<<10) {
			return false
		}
	}
	return true
}

// transactionProblem returns "" if no transaction of an idle cluster is open, and a node serves all committed records.
func (w *world) transactionProblem(n *simNode) string {
	w.o.mu.Lock()
	names := slices.DeleteFunc(slices.Clone(simLedgers), func(name string) bool { return w.o.model.topic(name) == nil })
	var open []string
	for id, x := range w.o.model.transactors {
		if x.state == machine.TransactionOpen {
			open = append(open, id)
		}
	}
	w.o.mu.Unlock()
	if open != nil {
		return fmt.Sprintf("%s, but those of %v are open", ruleTimeouts, open)
	}
	for _, name := range names {
		if !w.readLedger(n, name, record.Offset(w.o.committed())) {
			return n.id + " does not serve " + name
		}
	}
	return ""
}
