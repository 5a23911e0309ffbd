package admit

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// A tombstone can hide an older value in another partition. If a trim or a size took it, every reader of the whole topic would
// have to stop at that value (K5). So the leader first appends it again. It does so too before a cut takes the value,
// since the tombstone could then expire before a reader of that value has seen it (K2).
//
// The new tombstone goes to the partition of the old one, where the key is deleted already. In the value's partition it would
// delete a record that Kafka keeps. It has the condition that the key is absent, so it never undoes a write in between.

const (
	// renewalPatience is how long a cut waits for its tombstones. It then goes ahead, since it may have to free a full disk.
	renewalPatience = 10 * time.Second
	// maxRenewalBytes ends a batch early if its keys are large.
	maxRenewalBytes = 128 << 10
	// maxStreaks bounds the memory of a CutChecker. Forgetting a streak only repeats it.
	maxStreaks = 4096
)

// CutChecker prepares the cuts of topics with keys and partitions. Its methods may be called concurrently.
type CutChecker struct {
	submitter *Submitter

	mu      sync.Mutex
	streaks map[uint64]streak // by the partition's id; guarded by mu
}

// streak is the tombstones that the leader has appended to a partition since anyone else wrote to it.
type streak struct {
	bytes int64
	end   record.Offset
}

// NewCutChecker returns a CutChecker that appends through s.
func NewCutChecker(s *Submitter) *CutChecker {
	return &CutChecker{submitter: s, streaks: make(map[uint64]streak)}
}

// Check is catalog.Keys.CheckCuts, but first appends the tombstones again that other partitions need. Where that fails, the
// check has a doubt instead.
func (c *CutChecker) Check(ctx context.Context, base string, floors map[uint64]record.Position, until time.Time) (*entry.CutCheck, error) {
	keys := &c.submitter.cfg.Catalog.Keys
	check, err := keys.CheckCuts(ctx, base, floors, until)
	if err != nil || check == nil {
		return check, err
	}
	c.renewAll(ctx, check.Topic, floors, keys.OutlastingTombstones)
	if !slices.ContainsFunc(check.Doubts, func(d entry.Doubts) bool { return d.RevivedBefore > 0 }) {
		return check, nil
	}
	c.renewAll(ctx, check.Topic, floors, keys.LostTombstones)
	return keys.CheckCuts(ctx, base, floors, until)
}

// tombstoneSearch finds tombstones in the topic whose partition 0 has an id.
type tombstoneSearch func(ctx context.Context, id uint64, floors map[uint64]record.Position) (catalog.Tombstones, error)

func (c *CutChecker) renewAll(ctx context.Context, firstID uint64, floors map[uint64]record.Position, search tombstoneSearch) {
	ctx, cancel := context.WithTimeout(ctx, renewalPatience)
	defer cancel()
	needed, err := search(ctx, firstID, floors)
	for _, id := range slices.Sorted(maps.Keys(needed)) {
		err = cmp.Or(err, c.renew(ctx, firstID, id, needed[id]))
	}
	if err != nil {
		c.submitter.cfg.Logger.Debug("the leader could not append tombstones again before a cut", "topic_id", firstID, "err", err)
	}
}

// renew appends the tombstones at some sorted offsets of a partition again.
func (c *CutChecker) renew(ctx context.Context, firstID, id uint64, offsets []record.Offset) error {
	topics := c.submitter.cfg.Catalog
	for len(offsets) > 0 {
		t, err := topics.FindID(id)
		if err != nil || !c.canRenew(&t) {
			return err
		}
		var keys [][]byte
		keys, offsets, err = readDeletedKeys(ctx, topics, t, offsets)
		if err != nil {
			return err
		}
		if err := c.appendTombstones(ctx, firstID, &t, keys); err != nil {
			return err
		}
	}
	return nil
}

func (c *CutChecker) canRenew(t *catalog.Topic) bool {
	// With a unique queue, "absent" also holds for a key whose job has ended, and that record must stay.
	isUnique := func(q *machine.Consumer) bool { return q.Unique }
	if t.IsCopy() || slices.ContainsFunc(c.submitter.cfg.Catalog.Consumers.QueuesOf(t.Name), isUnique) {
		return false
	}
	// If the needed tombstones alone exceed the size, each new one pushes another out, and that would never end.
	return t.Config.RetainSize == 0 || c.streakOf(t) <= t.Config.RetainSize
}

func (c *CutChecker) streakOf(t *catalog.Topic) (bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.streaks[t.ID]; s.end == t.Next {
		return s.bytes
	}
	return 0
}

// readDeletedKeys returns the keys of the tombstones at the first offsets, as many as one batch takes, and the remaining offsets.
func readDeletedKeys(ctx context.Context, topics *catalog.Catalog, t catalog.Topic, offsets []record.Offset) (keys [][]byte, rest []record.Offset, _ error) {
	var b record.Batch
	for size := 0; len(offsets) > 0 && len(keys) < record.MaxParts && size < maxRenewalBytes; offsets = offsets[1:] {
		if !b.Has(offsets[0]) {
			batches, err := pack.Await(ctx, renewalPatience, func() ([]record.Batch, error) {
				return topics.Records.ReadFrom(t.NoWait(), offsets[0], 0, nil)
			})
			if err != nil {
				return nil, nil, err
			}
			b = batches[0]
		}
		var rec []byte
		for ; b.First <= offsets[0] && len(b.Records) > 0; b.First, b.Count = b.First+1, b.Count-1 {
			rec, b.Records, _ = record.Cut(b.Records)
		}
		if record.IsTombstone(rec) {
			keys = append(keys, record.KeyField(rec))
			size += len(rec)
		}
	}
	return keys, offsets, nil
}

func (c *CutChecker) appendTombstones(ctx context.Context, firstID uint64, t *catalog.Topic, keys [][]byte) error {
	if len(keys) == 0 {
		return nil
	}
	b := batcher.Batch{Count: uint32(len(keys)), Timestamp: c.submitter.cfg.Stamp()}
	for _, key := range keys {
		b.Parts = append(b.Parts, record.Part{
			Topic: t.Name, NamesPartition: true, Count: 1, Records: record.AppendToBatch(nil, record.Tombstone(key, b.Timestamp)),
			If: &record.KeyCondition{Expect: record.ExpectAbsent, IsWhole: true, TopicID: firstID},
		})
	}
	c.noteStreak(t, streak{bytes: c.streakOf(t) + int64(b.RecordBytes()), end: t.Next + record.Offset(b.Count)})
	pending, err := c.submitter.Submit(b)
	if err != nil {
		return err
	}
	_, err = pending.Wait(ctx) // a refused part needs no tombstone, or gets a doubt
	return err
}

func (c *CutChecker) noteStreak(t *catalog.Topic, s streak) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.streaks) >= maxStreaks {
		clear(c.streaks)
	}
	c.streaks[t.ID] = s
}
