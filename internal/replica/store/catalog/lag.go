package catalog

import (
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Lag is how far a consumer is behind its topic.
type Lag struct {
	// Records is how many readable records are unfinished. Gaps and aborted records do not count. Other holes after the first
	// such record do, and a purge turns aborted records into such holes.
	Records uint64
	Age     time.Duration // time since the oldest such record was appended, or became due
	Gone    uint64        // unfinished records that retention has deleted, and the consumer has not skipped yet

	Held     uint64        // further unfinished records, which are open or wait behind an open one
	HeldFrom record.Offset // where those begin, if there are any
}

// Add adds the lag of another partition. The sum has the highest age, and no HeldFrom.
func (l *Lag) Add(other Lag) {
	l.Records += other.Records
	l.Age = max(l.Age, other.Age)
	l.Gone += other.Gone
	l.Held += other.Held
}

// maxLagHoles bounds the work for a queue whose rows lie in many holes. The leader soon drops those.
const maxLagHoles = 64

// Lag returns the lag of a consumer at the time now. It needs no bucket: an evicted record gets the age of the newest in its chunk.
func (cs *Consumers) Lag(consumer *machine.Consumer, now time.Time) (Lag, error) {
	return cs.lag(consumer, now, false)
}

// WholeLag is Lag for a reader of the whole topic. One that keeps each key's order also waits for the open records of other partitions.
func (cs *Consumers) WholeLag(consumer *machine.Consumer, now time.Time) (Lag, error) {
	return cs.lag(consumer, now, true)
}

func (cs *Consumers) lag(consumer *machine.Consumer, now time.Time, isWhole bool) (Lag, error) {
	t, err := cs.c.Find(consumer.Topic)
	if err != nil || consumer.FirstOpen() >= t.Next {
		return Lag{}, err
	}
	t = t.SeenBy(consumer.Consumer).with(pack.NoRequest)
	lowest, err := cs.c.Records.EstimateLowest(t)
	b := cs.backlogOf(&t, consumer, isWhole)
	_, all := t.Unfinished(b.consumer, 0, t.Next)
	_, retained := t.Unfinished(b.consumer, lowest, t.Next)
	if err != nil {
		return Lag{Gone: all - retained}, err
	}
	first, lag := b.count(lowest)
	lag.Gone = all - retained
	if lag.Records > 0 {
		lag.Age, err = b.age(first, now)
	}
	return lag, err
}

// Backlog is a cheaper WholeLag, without Age and Gone, for a caller that has the consumer's topic and its lowest offset. It also
// returns the first offset that the lag counts. It reads the files only for a partition that may have holes.
func (cs *Consumers) Backlog(t Topic, consumer *machine.Consumer, lowest record.Offset) (first record.Offset, _ Lag) {
	t = t.SeenBy(consumer.Consumer).with(pack.NoRequest)
	b := cs.backlogOf(&t, consumer, true)
	return b.count(lowest)
}

// Uncommitted completes the cursors that a Kafka group has in a topic, which name gives by its bare name. For each partition
// without one it returns a cursor at the start, so that a sum of their lags counts every record that the group has not committed.
//
// It returns none for other consumers. Their first call with the bare name creates them in all partitions, so one that is
// missing in some reads only the partitions that its programs name.
func (cs *Consumers) Uncommitted(name record.Consumer, committed []*machine.Consumer) (starts []*machine.Consumer) {
	cs.c.mu.RLock()
	defer cs.c.mu.RUnlock()
	isGroup := !name.Queue && (cs.groups.rows[name.Name].HasRow || slices.ContainsFunc(committed, IsCommit))
	if !isGroup || len(committed) >= cs.c.partitions(name.Topic) {
		return nil
	}
	hasCommit := make(map[string]bool, len(committed))
	for _, c := range committed {
		hasCommit[c.Topic] = true
	}
	for _, partition := range cs.c.rowNames(name.Topic) {
		if !hasCommit[partition] {
			start := new(machine.Consumer)
			start.Consumer = record.Consumer{Topic: partition, Name: name.Name}
			start.Committed.IsLast = true
			starts = append(starts, start)
		}
	}
	return starts
}

// CountUnfinished returns how many records of a range a consumer has not finished. Gaps and aborted records do not count.
func (cs *Consumers) CountUnfinished(t *Topic, consumer *machine.Consumer, r manifest.Range) uint64 {
	b := cs.backlogOf(t, consumer, false)
	_, count := b.unfinished(r.From, r.To)
	return count
}

// backlog counts the unfinished records of a consumer at one moment.
type backlog struct {
	records  *Records
	topic    *Topic
	consumer *machine.Consumer
	aborted  manifest.Aborted // empty for a partition without transactions
	end      record.Offset    // where the consumer waits
}

func (cs *Consumers) backlogOf(t *Topic, consumer *machine.Consumer, isWhole bool) backlog {
	b := backlog{records: &cs.c.Records, topic: t, consumer: consumer, end: t.ReadEnd()}
	if isWhole && keepsOrder(consumer) {
		b.end = cs.c.wholeReadEnd(t)
	}
	if t.Transactions.IsUsed {
		b.aborted = cs.c.View().Aborted
	}
	if b.end < t.Next || b.aborted.Overlaps(t.ID, 0, t.Next) {
		b.consumer = consumer.Frozen() // the results are differences of counts, between which no worker may pass a hole
	}
	return b
}

// keepsOrder reports whether a consumer of the whole topic gets each key's records in order, also across partitions.
func keepsOrder(c *machine.Consumer) bool {
	if c.Queue {
		return c.ByKey && !c.Paused
	}
	return !IsCommit(c)
}

// wholeReadEnd returns the first offset of t that lies at or behind an open record of any partition of its topic, or t.Next.
func (c *Catalog) wholeReadEnd(t *Topic) record.Offset {
	if stable := c.firstOpenIn(record.BaseTopic(t.Name)); stable < min(t.PositionAfter, t.StablePosition()) {
		if end, err := c.Records.OffsetFrom(*t, stable); err == nil { // after an error, the records count as lag
			return min(end, t.ReadEnd())
		}
	}
	return t.ReadEnd()
}

// firstOpenIn is FirstOpenPosition for the topic with a bare name.
func (c *Catalog) firstOpenIn(base string) record.Position {
	c.mu.RLock()
	defer c.mu.RUnlock()
	first := record.Position(math.MaxUint64)
	if c.partitions(base) <= 1 {
		return first
	}
	for id := range c.withOpenByID {
		if t := &c.byID[id].staged; record.BaseTopic(t.Name) == base {
			first = min(first, t.StablePosition())
		}
	}
	return first
}

// count returns the first offset that the lag counts, and the lag's Records and Held. It reads the files to leave out the holes at
// the start.
func (b *backlog) count(lowest record.Offset) (first record.Offset, lag Lag) {
	first, lag.Records = b.unfinished(lowest, b.end)
	if b.end < b.topic.Next {
		// A queue's table visits the rows outside of a range, and most of them lie below the end.
		if _, all := b.unfinished(lowest, b.topic.Next); all > lag.Records {
			lag.Held = all - lag.Records
			lag.HeldFrom = b.end
		}
	}
	for passed := 0; lag.Records > 0 && passed < maxLagHoles; passed++ {
		holeEnd := b.aborted.Pass(b.topic.ID, first)
		if holeEnd == first && b.topic.AllowsHoles() {
			_, holeEnd, _ = b.records.Probe(*b.topic, first) // after an error, the offset counts
		}
		if holeEnd <= first {
			break
		}
		first, lag.Records = b.unfinished(holeEnd, b.end)
	}
	return first, lag
}

// unfinished is Topic.Unfinished, but counts no aborted record. first may be aborted.
func (b *backlog) unfinished(from, to record.Offset) (first record.Offset, count uint64) {
	first, count = b.topic.Unfinished(b.consumer, min(from, to), to)
	id := b.topic.ID
	if count == 0 || !b.aborted.Overlaps(id, first, to) {
		return first, count
	}
	var aborted uint64
	untouched := first
	if table := b.consumer.Jobs; table != nil { // an aborted record is a fresh job until a worker passes it
		untouched = max(first, table.Summary().Next)
		for j := range table.Rows(jobs.Fresh, first) {
			aborted += b.aborted.Count(id, max(j.Offset, first), min(j.End(), to))
		}
	}
	aborted += b.aborted.Count(id, untouched, to)
	return first, count - min(count, aborted)
}

// age returns the time since the oldest record of the lag was appended, or became due. first is the lowest one.
func (b *backlog) age(first record.Offset, now time.Time) (time.Duration, error) {
	oldest := now
	for _, j := range b.oldestJobs(first) {
		if j.Offset >= b.end {
			continue
		}
		appended, holeEnd, err := b.records.Probe(*b.topic, j.Offset)
		if k := evictedChunk(err); k != nil {
			appended = k.Newest
		} else if err != nil {
			return 0, err
		}
		if since := time.Unix(0, max(appended, j.Since.Time().UnixNano())); holeEnd == 0 && since.Before(oldest) {
			oldest = since
		}
	}
	return now.Sub(oldest), nil
}

// oldestJobs returns the first unfinished job of each state. first is the lowest readable one.
func (b *backlog) oldestJobs(first record.Offset) (oldest []jobs.Job) {
	table := b.consumer.Jobs
	if table == nil {
		return []jobs.Job{{Offset: first}}
	}
	for s := range jobs.Dead {
		j, ok := table.First(s, first)
		if holeEnd := b.aborted.Pass(b.topic.ID, j.Offset); ok && holeEnd > j.Offset {
			j, ok = table.First(s, holeEnd)
		}
		if ok {
			oldest = append(oldest, j)
		}
	}
	return append(oldest, table.FirstScheduled(first)...)
}
