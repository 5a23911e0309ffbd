package catalog

import (
	"time"

	"github.com/google/btree"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// consumerSlot is a cursor or a queue in the catalog.
type consumerSlot struct {
	state   *machine.Consumer // immutable
	changed wait.Signal
	moved   wait.Signal // fired when the consumer gets a new epoch or is deleted
}

type namedConsumer struct {
	name record.Consumer
	*consumerSlot
}

type consumerTree = btree.BTreeG[namedConsumer]

func newConsumerTree() *consumerTree {
	return btree.NewG(degree, func(a, b namedConsumer) bool { return a.name.CompareListed(b.name) < 0 })
}

// ShowConsumers copies the named consumers from m, which makes their state visible to readers. The caller calls it
// after every Wake. In that order no consumer is ahead of its topic, and a consumed record does not appear finished
// before the records that were produced together with its Done mark are readable.
func (c *Catalog) ShowConsumers(m *machine.Machine, names map[record.Consumer]struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range names {
		c.show(name, m.Consumer(name))
	}
	c.showChanges()
	c.version.Store(m.Applied)
	c.isApplying = false
	c.shown.Fire()
}

// clearConsumers removes all consumers; mu is held.
func (c *Catalog) clearConsumers() {
	for k, ok := c.consumers.Max(); ok; k, ok = c.consumers.Max() {
		c.show(k.name, nil)
	}
}

// show replaces one consumer, or removes it if state is nil; mu is held.
func (c *Catalog) show(name record.Consumer, state *machine.Consumer) {
	c.watches.noteConsumer(name, state)
	s, exists := c.consumers.Get(namedConsumer{name: name})
	var old *machine.Consumer
	if exists {
		old = s.state
		s.changed.Fire()
		if state == nil || state.Epoch != s.state.Epoch {
			s.moved.Fire()
		}
	}
	if name.Queue {
		c.owners.Replace(old, state)
	}
	switch {
	case state == nil && !exists:
	case state == nil:
		c.countConsumer(name, -1)
		c.consumers.Delete(s)
		c.treeOfKind(name).Delete(s)
	case !exists:
		c.countConsumer(name, 1)
		s = namedConsumer{state.Consumer, &consumerSlot{state: state}}
		c.consumers.ReplaceOrInsert(s)
		c.treeOfKind(name).ReplaceOrInsert(s)
	default:
		s.state = state
	}
	if topic := c.slots[name.Topic]; topic != nil {
		c.journal.note(topic)
		if name.Queue && topic.staged.HasPins() {
			c.rules.Add(1)
		}
	}
	// The age of dead letters depends on which queues their topic has.
	if name.Queue && (!exists || state == nil) {
		if letters := c.slots[name.Topic+record.DeadSuffix]; letters != nil {
			c.journal.note(letters)
		}
	}
}

// treeOfKind returns the tree that has only the queues, or only the cursors.
func (c *Catalog) treeOfKind(name record.Consumer) *consumerTree {
	if name.Queue {
		return c.queues
	}
	return c.groups.cursors
}

// countConsumer adds to the count of name's kind in its topic; mu is held.
func (c *Catalog) countConsumer(name record.Consumer, delta int32) {
	switch s := c.slots[name.Topic]; {
	case s == nil: // the topic is being removed
	case name.Queue:
		s.queues += delta
	default:
		s.cursors += delta
	}
}

// CountConsumers returns how many cursors and queues a topic has.
func (c *Catalog) CountConsumers(topic string) (cursors, queues int32) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if s := c.slots[topic]; s != nil {
		return s.cursors, s.queues
	}
	return 0, 0
}

// ConsumersOf returns the cursors and queues of a topic, sorted. They are immutable but for their Jobs.
func (c *Catalog) ConsumersOf(topic string) (list []*machine.Consumer) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	c.consumers.AscendGreaterOrEqual(namedConsumer{name: record.Consumer{Topic: topic}}, func(k namedConsumer) bool {
		if k.name.Topic != topic {
			return false
		}
		list = append(list, k.state)
		return true
	})
	return list
}

// dropConsumers removes the consumers of a topic in the step that removes the topic; mu is held.
func (c *Catalog) dropConsumers(topic string) {
	for {
		first := copyConsumers(c.consumers, record.Consumer{Topic: topic}, 1)
		if len(first) == 0 || first[0].Topic != topic {
			return
		}
		c.show(first[0].Consumer, nil)
	}
}

// ConsumerView is a consumer and its topic at one moment.
type ConsumerView struct {
	Topic    Topic             // see Topic.SeenBy
	Consumer *machine.Consumer // immutable but for its Jobs; nil: it does not exist, and the channels are nil
	Quota    jobs.Quota
	Format   int
	// IsUsedByGroup: a Kafka group with members has moved the cursor last, so native calls cannot change it.
	IsUsedByGroup bool

	// Each channel is closed at the next such event, and when the consumer is deleted.
	Changed <-chan struct{} // any change of the consumer
	Moved   <-chan struct{} // a new epoch
	// Grew is closed when the topic gets records.
	Grew <-chan struct{}
}

// Consumer returns a cursor or a queue with its topic. Its errors are those of FindForClient, and a
// *record.InvalidError for a mirror's copy.
func (c *Catalog) Consumer(name record.Consumer) (ConsumerView, error) {
	c.lockReadable(&c.mu)
	defer c.mu.Unlock()
	t, err := c.find(name.Topic)
	t = t.SeenBy(name)
	if t.IsCopy() {
		err = refuseCopy(name)
	}
	if refusal := c.checkRestore(name.Topic); refusal != nil {
		err = refusal
	}
	s, exists := c.consumers.Get(namedConsumer{name: name})
	if err != nil || !exists {
		return ConsumerView{Topic: t}, err
	}
	quota := c.owners.Quota(&c.summary, s.state)
	isUsed := s.state.Committed.IsLast && c.groups.rows[name.Name].MemberCount > 0
	return ConsumerView{t, s.state, quota, c.summary.Format, isUsed, s.changed.Next(), s.moved.Next(), c.slots[name.Topic].grew.Next()}, nil
}

// IsCommit reports whether a Kafka group has created the cursor, or has moved it last.
func IsCommit(c *machine.Consumer) bool { return c.Committed.IsCreator || c.Committed.IsLast }

// Lag is how far a consumer is behind its topic.
type Lag struct {
	Records uint64        // how many readable records are unfinished; holes after the first of them count too
	Age     time.Duration // time since the oldest such record was appended, or became due
	Gone    uint64        // unfinished records that retention has deleted, and the consumer has not skipped yet
}

// maxLagHoles bounds the work of Lag for a queue whose rows lie in many holes. The leader soon drops those.
const maxLagHoles = 64

// Lag returns the lag of a consumer at the time now. It needs no bucket: an evicted record gets the age of the newest in its chunk.
func (c *Catalog) Lag(consumer *machine.Consumer, now time.Time) (Lag, error) {
	t, err := c.Find(consumer.Topic)
	if err != nil || consumer.FirstOpen() >= t.Next {
		return Lag{}, err
	}
	t = t.SeenBy(consumer.Consumer).with(pack.NoRequest)
	lowest, err := c.EstimateLowest(t)
	first, count := consumer.Unfinished(lowest, t.Next)
	_, all := consumer.Unfinished(0, t.Next)
	gone := all - count
	for passed := 0; err == nil && count > 0 && t.AllowsHoles() && passed < maxLagHoles; passed++ {
		_, holeEnd, _ := c.Probe(t, first) // an error recurs below
		if holeEnd == 0 {
			break
		}
		first, count = consumer.Unfinished(min(holeEnd, t.Next), t.Next)
	}
	if err != nil || count == 0 {
		return Lag{Gone: gone}, err
	}
	oldest := now
	for _, j := range oldestJobs(consumer, first) {
		if j.Offset >= t.Next {
			continue
		}
		appended, holeEnd, err := c.Probe(t, j.Offset)
		if k := evictedChunk(err); k != nil {
			appended = k.Newest
		} else if err != nil {
			return Lag{Records: count}, err
		}
		if since := time.Unix(0, max(appended, j.Since.Time().UnixNano())); holeEnd == 0 && since.Before(oldest) {
			oldest = since
		}
	}
	return Lag{count, now.Sub(oldest), gone}, nil
}

// AppendedBy returns a time by which a packed record was appended: that of the newest in its chunk. It reads only indexes.
// ok is false if they lack the record.
func (c *Catalog) AppendedBy(t Topic, offset record.Offset) (_ time.Time, ok bool) {
	runs := c.View().Runs.Between(t.Floor, t.PositionAfter)
	if k := c.Packs.ChunkAt(runs, t.ID, offset); k != nil {
		return time.Unix(0, k.Newest), true
	}
	return time.Time{}, false
}

// oldestJobs returns the first unfinished job of each state. first is the lowest readable one.
func oldestJobs(c *machine.Consumer, first record.Offset) (oldest []jobs.Job) {
	if c.Jobs == nil {
		return []jobs.Job{{Offset: first}}
	}
	for s := range jobs.Dead {
		if j, ok := c.Jobs.First(s, first); ok {
			oldest = append(oldest, j)
		}
	}
	return append(oldest, c.Jobs.FirstScheduled(first)...)
}

// PinnedJobs returns how many unfinished jobs the queues of t have below its floor.
func (c *Catalog) PinnedJobs(t Topic) (total uint64) {
	if !t.HasPins() {
		return 0
	}
	for q := range c.ConsumersFrom(record.Consumer{Topic: t.Name, Queue: true}) {
		if q.Topic != t.Name {
			break
		}
		_, n := q.Unfinished(t.Pins.From, min(t.Pins.To, t.Next))
		total += n
	}
	return total
}
