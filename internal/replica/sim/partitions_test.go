package sim

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// The topics that get partitions. Nodes take shortcuts while each key has only one partition, so both cases need a topic.
const (
	simMixed  = "mixed"  // a writer that names a partition gives it any key
	simHashed = "hashed" // such a writer gives it only the keys that hash to it, so only a growth moves keys

	simMaxPartitions = 4
)

var simWholeNames = []string{simMixed, simHashed}

func wholeName(rng *rand.Rand) string { return simWholeNames[rng.IntN(len(simWholeNames))] }

// simPartitionNames returns the names of all partitions that these topics can have.
func simPartitionNames() (names []string) {
	for _, name := range simWholeNames {
		for partition := range simMaxPartitions {
			names = append(names, record.RowName(name, partition))
		}
	}
	return names
}

// partitionOn returns a random partition of a topic, as far as a node knows them. At times it is one that does not exist.
func partitionOn(rng *rand.Rand, n *simNode, name string) string {
	count := n.r.Topics().Partitions(name)
	if count == 0 || rng.IntN(30) == 0 {
		count = simMaxPartitions
	}
	return record.RowName(name, rng.IntN(count))
}

// keyFor returns a random key for a writer that names a partition.
func keyFor(rng *rand.Rand, n *simNode, partitionName string) string {
	name, partition, _ := record.SplitPartition(partitionName)
	count := max(n.r.Topics().Partitions(name), partition+1)
	for {
		if key := randomKey(rng); name == simMixed || record.PartitionOfKey([]byte(key), count) == partition {
			return key
		}
	}
}

// startPartitionClients starts the operators, writers and readers of the topics with partitions.
func (w *world) startPartitionClients() {
	for i, name := range simWholeNames {
		number := uint64(i)
		w.spawn(func(rng *rand.Rand) { newWriter(w, rng, number).administer(name) })
		w.spawn(func(rng *rand.Rand) { newWriter(w, rng, 10+number).run() })
		w.spawn(func(rng *rand.Rand) { newKafkaClient(w, rng, 20+number).run() })
		w.spawn(func(rng *rand.Rand) { w.follow(rng, name) })
		for range 2 {
			w.startClient(record.Consumer{Topic: name, Name: "whole"}, time.Second, (*simClient).nextOfAll)
		}
	}
	w.spawn(w.readPartitions)
	w.spawn(w.loseNewestValues)
	w.spawn(w.scanWithoutKeys)
}

// awaitPartitionEvents keeps the clients running until each event that the checks are about has happened.
func (w *world) awaitPartitionEvents() {
	w.await("partitions are not fully used", func(c *counts) bool {
		writes := min(c.Growths, c.DeletedWholes, c.Divided, c.OvertakenParts, c.BareRefusals, c.Located, c.Relocated, c.CopiedTombstones)
		reads := min(c.WholeDeliveries, c.WholeKeyReads, c.SharedKeyReads, c.DoubtfulKeys, c.WholeKeyScans)
		follows := min(c.WholePages, c.Bookmarks, c.FollowedGrowths, c.StoppedFollowers)
		return min(writes, reads, follows) > 0
	})
	w.await("Kafka's batches are not fully used", func(c *counts) bool {
		return min(c.KafkaAcks, c.KafkaJoined, c.KafkaDuplicates, c.KafkaGaps, c.KafkaFenced, c.KafkaTombstones) > 0
	})
}

// simWriter produces to the topics with partitions, one batch at a time.
type simWriter struct {
	*world
	rng     *rand.Rand
	number  uint64
	epoch   uint32
	records uint64 // how many it has made

	groupWithID []record.Part // an earlier group with a request id
}

func newWriter(w *world, rng *rand.Rand, number uint64) *simWriter {
	return &simWriter{world: w, rng: rng, number: number}
}

// unique returns a number that no other record of the simulation has. A record without a value gets it as its timestamp.
// The numbers of simProxy are lower.
func (p *simWriter) unique() uint64 {
	p.records++
	return 1<<62 + p.number<<32 + p.records
}

func (p *simWriter) text() string { return tag("w %d/%d", p.number, uint32(p.unique())) }

// batchOf returns a batch without a producer id.
func (p *simWriter) batchOf(n *simNode, parts ...record.Part) replica.Batch {
	return replica.Batch{Count: countOf(parts), Parts: parts, Timestamp: n.stamp(), Client: replica.Client{ReadsLocations: true, Principal: fmt.Sprint("writer ", p.number)}}
}

// sequence makes the cluster recognize b if it is sent again. Each batch begins an epoch, so none depends on an earlier one.
func (p *simWriter) sequence(b *replica.Batch) {
	p.epoch++
	b.Producer = [16]byte{3, 15: byte(p.number)}
	b.PrincipalHash = 7
	b.Epoch = p.epoch
}

// submitCopy submits a batch that its writer may send again.
func submitCopy(n *simNode, b replica.Batch) (*replica.PendingBatch, error) {
	b.Parts = slices.Clone(b.Parts) // a refusal empties them
	return n.r.Submit(b)
}

// attempt sends a batch to the leader, if there is one, and returns that node with its result.
func (p *simWriter) attempt(b replica.Batch) (n *simNode, res replica.Result, err error) {
	n = p.leader()
	if n == nil {
		return nil, res, &replica.NotLeaderError{}
	}
	pending, err := submitCopy(n, b)
	if err == nil {
		res, err = waitFor(pending, 2*time.Second)
	}
	return n, res, err
}

// run produces until the simulation stops. It sends each batch until it has a result, and some once more much later.
func (p *simWriter) run() {
	for p.pause(time.Duration(1+p.rng.IntN(300)) * time.Millisecond) {
		n := p.leader()
		if n == nil {
			continue
		}
		b := p.batchOf(n, p.makeParts(n)...)
		b.ReadsLocations = p.rng.IntN(20) > 0
		p.sequence(&b)
		p.deliver(b)
		if p.rng.IntN(15) == 0 && p.pause(time.Duration(p.rng.IntN(3000))*time.Millisecond) {
			p.deliver(b) // the topic may have grown meanwhile, and the records may have left the log
		}
	}
}

func (p *simWriter) deliver(b replica.Batch) {
	since := p.o.acknowledgedPosition()
	for {
		n, res, err := p.attempt(b)
		if err == nil && n.alive.Load() {
			p.o.checkLocations(n, &b, res, since)
			return
		}
		if !p.pause(time.Duration(1+p.rng.IntN(200)) * time.Millisecond) {
			return
		}
	}
}

// makeParts returns one to three groups. Some have a request id, and some repeat an earlier group with one.
func (p *simWriter) makeParts(n *simNode) (parts []record.Part) {
	for range 1 + p.rng.IntN(3) {
		if p.groupWithID != nil && p.rng.IntN(10) == 0 {
			parts = append(parts, p.groupWithID...)
			continue
		}
		group := make([]record.Part, 1+p.rng.IntN(5)/3)
		for i := range group {
			group[i] = p.makePart(n, wholeName(p.rng))
			group[i].Joined = i > 0
		}
		if p.rng.IntN(8) == 0 {
			group[0].Key = record.Key{11}
			binary.BigEndian.PutUint64(group[0].Key[8:], p.unique())
			p.groupWithID = group
		}
		parts = append(parts, group...)
	}
	return parts
}

// makePart returns a deletion or a few records, for the bare name of a topic or for one partition.
func (p *simWriter) makePart(n *simNode, name string) record.Part {
	part := record.Part{Topic: name, NamesPartition: p.rng.IntN(3) == 0}
	nextKey := func() string { return randomKey(p.rng) }
	if part.NamesPartition {
		part.Topic = partitionOn(p.rng, n, name)
		nextKey = func() string { return keyFor(p.rng, n, part.Topic) }
	}
	t, _ := n.r.Topics().Find(part.Topic)
	var records []string
	if p.rng.IntN(4) == 0 && (t.HasKeys() || p.rng.IntN(10) == 0) {
		records = []string{string(record.Tombstone([]byte(nextKey()), int64(p.unique())))}
	} else {
		padding := p.padding(p.rng, n, part.Topic)
		for range 1 + p.rng.IntN(5) {
			if p.rng.IntN(5) == 0 {
				records = append(records, p.text()+padding)
			} else {
				records = append(records, keyedRecord(nextKey(), p.text()+padding))
			}
		}
	}
	part.Count = uint32(len(records))
	part.Records = framed(records...)
	p.offer(p.rng, &part)
	// The bare name of a topic with several partitions must refuse an offset, and check a key in all of them.
	switch k := p.rng.IntN(30); {
	case k == 0:
		part.Conditional = true
		part.Expected = t.Next
	case k <= 3 && len(part.FirstKey()) > 0:
		part.If = &record.KeyCondition{Expect: record.ExpectAbsent + record.Expectation(p.rng.IntN(2))}
	}
	return part
}

// administer creates a topic, changes it step by step, and deletes it when it cannot grow any more. The model checks the entries.
func (p *simWriter) administer(name string) {
	for p.pause(time.Duration(p.rng.IntN(1000)) * time.Millisecond) {
		if n := p.leader(); n != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			p.changeTopic(ctx, n, name)
			cancel()
		}
	}
}

func (p *simWriter) changeTopic(ctx context.Context, n *simNode, name string) {
	modes := []record.KeyMode{record.KeysNewest, record.KeysNewest, record.KeysHistory, record.NoKeys}
	config := record.TopicConfig{
		Keys: modes[p.rng.IntN(len(modes))], TombstoneAge: simTombstoneAge, Partitions: record.PartitionsField(1 + p.rng.Uint32N(3)),
		RetainAge: []time.Duration{0, 0, 5 * time.Second}[p.rng.IntN(3)], RetainSize: p.rng.Int64N(3) / 2 << 12,
	}
	whole, err := n.r.Topics().Find(name)
	one, _ := n.r.Topics().Find(partitionOn(p.rng, n, name))
	recent := one.Next - min(one.Next, record.Offset(p.rng.IntN(20)))
	count := whole.Config.PartitionCount()
	switch k := p.rng.IntN(16); {
	case err != nil:
		config.RetainAge = 0
		config.RetainSize = 0
		_ = n.r.CreateTopic(ctx, name, config, 0)
	case k < 3 && count < simMaxPartitions:
		p.growUnderLoad(ctx, n, name, count+1)
	case k < 2 && count > 1:
		if n.r.DeleteTopic(ctx, name, 0) == nil {
			p.o.count(func(c *counts) { c.DeletedWholes++ })
		}
	case k < 6:
		_ = n.r.UpdateTopic(ctx, name, config, record.SetsKeys|record.SetsTombstoneAge)
	case k == 6:
		_ = n.r.UpdateTopic(ctx, name, config, record.SetsRetainAge|record.SetsRetainSize)
	case k == 7:
		_ = n.r.TrimTopic(ctx, one.Name, one.ID, recent)
	case k == 8 && recent < one.Next:
		_, _ = n.r.Erase(ctx, one.Name, manifest.Erase{Topic: one.ID, Ranges: []manifest.Range{{From: recent, To: recent + 1}}})
	case k == 9 && p.rng.IntN(4) == 0:
		change := dispatch.Change{Op: []entry.ConsumerOp{entry.Rewind, entry.Remove}[p.rng.IntN(2)]}
		_, _ = n.r.Consumers().ChangeAll(ctx, dispatch.Caller{}, record.Consumer{Topic: name, Name: "whole"}, change)
	default:
		if packer := n.r.Packer(); packer != nil { // compaction sees only packs
			packer.FlushSoon()
		}
	}
}

// growUnderLoad writes to the bare name while the topic grows. The leader divides those records by the old count, and the
// state machine gets some of them after the growth. They have no producer id, so that the leader may merge them too.
func (p *simWriter) growUnderLoad(ctx context.Context, n *simNode, name string, count int) {
	grown := make(chan error, 1)
	p.wg.Go(func() {
		grown <- n.r.UpdateTopic(ctx, name, record.TopicConfig{Partitions: uint32(count)}, record.SetsPartitions)
	})
	for pause := 200 * time.Microsecond; len(grown) == 0 && p.pause(pause); pause += pause / 2 {
		for range 2 {
			b := p.batchOf(n, p.makePart(n, name))
			since := p.o.acknowledgedPosition()
			pending, err := submitCopy(n, b)
			if err != nil {
				continue
			}
			p.wg.Go(func() {
				if res, err := waitFor(pending, 2*time.Second); err == nil {
					p.o.checkLocations(n, &b, res, since)
				}
			})
		}
	}
	if <-grown == nil {
		p.o.count(func(c *counts) { c.Growths++ })
	}
}

// nextOfAll reads a few batches with a cursor on a whole topic. It finishes each by an output, a Commit or its next call.
func (c *simClient) nextOfAll(ctx context.Context, n *simNode) {
	scope := catalog.CursorScope{Consumer: c.consumer, IsWhole: true}
	for range 8 {
		cursors := c.o.wholeCursor(c.consumer)
		since := c.o.confirmations()
		ask := dispatch.CursorAsk{CursorScope: scope, Done: c.done, MaxRecords: c.rng.IntN(6), Patience: time.Second}
		s, err := n.r.Consumers().Next(ctx, dispatch.Caller{}, ask)
		if missed, ok := errors.AsType[*catalog.TombstonesMissedError](err); ok {
			c.o.count(func(c *counts) { c.StoppedCursors++ })
			name := record.Consumer{Topic: record.RowName(scope.Topic, missed.Partition), Name: scope.Name}
			_, _ = n.r.Consumers().Change(ctx, dispatch.Caller{}, name, dispatch.Change{Op: entry.Rewind, Offset: &missed.Offset})
		}
		if !c.succeeded(n, err) || len(s.Records) == 0 {
			return
		}
		var last record.Mark
		for i, done := range marksOf(ctx, n, scope, &s) {
			if !c.o.checkDelivery(n, c.id, done, delivered(s.Records[i]), since) {
				return
			}
			c.o.checkKeyOrder(n, done, cursors)
			c.o.noteReported(c.o.consumed.handled, done)
			last = done
		}
		if last.Offset == 0 {
			return
		}
		c.done = s.Done.Token()
		switch c.rng.IntN(4) {
		case 0:
			c.output(ctx, n, s.Done, last)
		case 1:
			if c.succeeded(n, n.r.Consumers().Commit(ctx, scope, c.done)) {
				c.o.checkConfirmation(n, last)
			}
		}
	}
}

// marksOf returns a token of its own partition for each record of a step, or none if the cursor has been moved meanwhile.
func marksOf(ctx context.Context, n *simNode, scope catalog.CursorScope, s *dispatch.Step) (marks []record.Mark) {
	if !s.Done.Whole.IsSet { // all records are of the token's partition
		epoch := s.Done.Epoch ^ record.CheckOf(s.Records[len(s.Records)-1].Appended)
		for _, rec := range s.Records {
			marks = append(marks, record.Mark{Consumer: s.Done.Consumer, Epoch: epoch ^ record.CheckOf(rec.Appended), Offset: rec.Offset + 1})
		}
		return marks
	}
	cursor, err := n.r.Topics().Consumers.CursorIn(ctx, scope)
	if err != nil || !cursor.IsComplete() || !record.IsSameConsumer(cursor.Epoch, s.Done.Epoch) {
		return nil
	}
	for _, rec := range s.Records {
		p := cursor.Partition(rec.Partition).State
		marks = append(marks, record.Mark{Consumer: p.Consumer, Epoch: p.Epoch ^ record.CheckOf(rec.Appended), Offset: rec.Offset + 1})
	}
	return marks
}
