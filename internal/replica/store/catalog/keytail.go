package catalog

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// KeysToFlush unpacked records of topics with keys make a flush urgent. From MaxUnpackedKeys on, the leader delays produces.
	KeysToFlush     = 500_000
	MaxUnpackedKeys = 1_000_000

	// indexStep is how many records may wait for IndexKeys. A lookup indexes them itself.
	indexStep = 4096
	// A topic that gets keys late may have any number of unpacked records. If more than largeBacklog do not fit, they await the flush.
	largeBacklog = 1 << 17
)

// keyTails indexes the keys of unpacked records. It is built from the log alone, so it is in no checkpoint.
type keyTails struct {
	byTopic map[uint64]*keyTail // has each topic with keys and unpacked records; guarded by Catalog.mu
	waiting record.Offset       // records since the last signal; guarded by Catalog.mu
	work    chan struct{}       // capacity 1
	rows    atomic.Int64        // recounted in each round of IndexKeys
	isShort atomic.Bool         // a topic's records did not fit in the last round
}

// keyTail has a row for each record with a key from a position up to an offset.
type keyTail struct {
	reading chan struct{} // capacity 1: holds a token while the tail is extended or trimmed
	isShort atomic.Bool   // its records did not fit at the last attempt

	mu     sync.RWMutex // guards all below; never held across a read of the disk
	from   record.Position
	next   record.Offset
	rows   []tailRow
	newest map[record.KeyHash]uint32 // 1 + an index of rows
}

type tailRow struct {
	offset      record.Offset
	position    record.Position
	previous    uint32 // as in newest
	isTombstone bool
}

// note is called for each changed topic, with the number of its new records; Catalog.mu is held.
func (x *keyTails) note(t *machine.Topic, added record.Offset, v *View) {
	if !t.HasKeys() || t.PositionAfter <= v.LogFloor() {
		return
	}
	if x.byTopic[t.ID] == nil {
		x.byTopic[t.ID] = &keyTail{reading: make(chan struct{}, 1), newest: make(map[record.KeyHash]uint32)}
	}
	x.waiting += added
	if x.waiting >= record.Offset(max(indexStep, len(x.byTopic))) {
		x.waiting = 0
		wait.Wake(x.work)
	}
}

// UnpackedKeys returns about how many rows the index has in memory, and whether a flush must shorten it.
func (ks *Keys) UnpackedKeys() (rows int64, needsFlush bool) {
	rows = ks.tails.rows.Load()
	return rows, rows >= KeysToFlush || ks.tails.isShort.Load()
}

// IndexKeys keeps the index in memory near the log's end, and frees the rows of packed records, until stop is closed.
func (ks *Keys) IndexKeys(stop <-chan struct{}) {
	for {
		select {
		case <-ks.tails.work:
		case <-stop:
			return
		}
		ks.c.mu.Lock()
		maps.DeleteFunc(ks.tails.byTopic, func(id uint64, _ *keyTail) bool {
			return ks.c.byID[id] == nil || ks.c.byID[id].staged.PositionAfter <= ks.c.View().LogFloor()
		})
		tails := maps.Clone(ks.tails.byTopic)
		ks.c.mu.Unlock()

		var rows int64
		for _, tail := range tails {
			rows += tail.trim(ks.c.View().LogFloor())
		}
		ks.tails.rows.Store(rows)
		isShort := false
		for id := range tails {
			if k, err := ks.keysOf(id); err == nil && !wait.IsClosed(stop) {
				err := k.extend()
				isShort = isShort || errors.Is(err, ErrNotIndexed) // a lookup reports any other error
			}
		}
		ks.tails.isShort.Store(isShort)
	}
}

// trim drops the rows below a position, and returns how many are left.
func (x *keyTail) trim(position record.Position) int64 {
	x.reading <- struct{}{}
	defer func() { <-x.reading }()
	n := uint32(sort.Search(len(x.rows), func(i int) bool { return x.rows[i].position >= position }))
	if n == 0 {
		return int64(len(x.rows))
	}
	rows := slices.Clone(x.rows[n:])
	newest := make(map[record.KeyHash]uint32)
	for i := range rows {
		rows[i].previous -= min(rows[i].previous, n)
	}
	for hash, i := range x.newest {
		if i > n {
			newest[hash] = i - n
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	// next may lie below position. from then does too, so extend skips the gap.
	x.from = max(x.from, x.rows[n-1].position+1)
	x.rows = rows
	x.newest = newest
	return int64(len(rows))
}

// extend indexes the topic's records up to its end.
func (k *topicKeys) extend() error {
	x := k.tail
	if x == nil {
		return nil
	}
	x.mu.RLock()
	isDone := x.next >= k.Next
	x.mu.RUnlock()
	if isDone {
		return nil
	}
	x.reading <- struct{}{}
	defer func() { <-x.reading }()
	t := new(k.Topic)
	t.Floor = k.PinFloor()
	if x.from < k.tailFloor() || x.next == 0 {
		p, err := k.c.Records.seekIn(k.view, t, k.tailFloor(), anyTime)
		if err != nil {
			return err
		}
		x.mu.Lock()
		x.from = max(x.from, k.tailFloor())
		x.next = max(x.next, p.offset)
		x.mu.Unlock()
	}
	// A topic that gets keys late could otherwise fill the memory with the rows of its whole log.
	backlog := int64(t.Gaps().Count(x.next, t.Next))
	x.isShort.Store(backlog > max(largeBacklog, 2*MaxUnpackedKeys-k.c.Keys.tails.rows.Load()))
	if x.isShort.Load() {
		return ErrNotIndexed
	}
	for x.next < t.Next {
		batches, err := k.c.Records.readLog(k.view, t, x.next, scanStep, func(n int) []byte { return make([]byte, n) })
		if err != nil || len(batches) == 0 {
			return cmp.Or(err, ErrRestoring)
		}
		for i := range batches {
			k.visibility().Show(&batches[i]) // an erasure may have taken the key too
			k.c.Keys.tails.rows.Add(x.add(&batches[i]))
		}
	}
	return nil
}

func (x *keyTail) add(b *record.Batch) (added int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for r := range pack.KeyRows(0, b) {
		// A read returns whole batches, whose first records may have rows already.
		if r.Offset >= x.next {
			x.rows = append(x.rows, tailRow{r.Offset, r.Position, x.newest[r.Hash], r.IsTombstone})
			added++
			x.newest[r.Hash] = uint32(len(x.rows))
		}
	}
	x.next = b.Next()
	return added
}

// unpacked passes on the rows of a key's unpacked records, newest first, while take returns true.
func (k *topicKeys) unpacked(hash record.KeyHash, take func(pack.KeyRow) bool) error {
	x := k.tail
	if err := k.extend(); err != nil || x == nil {
		return err
	}
	x.mu.RLock()
	defer x.mu.RUnlock()
	if x.from > k.logFloor() { // a newer view has trimmed it
		return ErrRestoring
	}
	visible := k.visibility()
	for i := x.newest[hash]; i > 0 && x.rows[i-1].position >= k.logFloor(); i = x.rows[i-1].previous {
		r := &x.rows[i-1]
		// Another lookup may have extended the index beyond the moment of this one.
		if visible.Includes(r.offset, r.position) && !take(pack.KeyRow{KeyID: pack.KeyID{Topic: k.ID, Hash: hash, IsTombstone: r.isTombstone}, Offset: r.offset, Position: r.position}) {
			break
		}
	}
	return nil
}
