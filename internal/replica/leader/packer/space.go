package packer

import (
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	// spaceGrace is how long the leader waits for further voters to report their space, once a majority has.
	spaceGrace = 100 * time.Millisecond
	// shortageDelay is how long no task must fit for that to be reported. Nodes need a moment to remove the last task's inputs.
	shortageDelay = 3 * time.Second
	// indexStep is for how many bytes of records a plan reads the offset index at a time.
	indexStep = 256 << 10
)

// Space is how many bytes of packs a disk can take.
type Space struct {
	Free    int64 // for work that frees space: it includes the reserve and most of the ballast
	Surplus int64 // for other work: what lies above the reserve. It may be negative
}

// Disk describes this node's disk.
type Disk struct {
	Space
	Reserve int64
	IsLow   bool
	// IsShort says that this leader refuses produces for lack of space. A minority of low followers does not count.
	IsShort bool
}

// Shortage says why the leader cannot free space.
type Shortage struct {
	Bytes int64  // what its smallest task lacks; 0: there is no shortage
	Topic uint64 // that task copies mostly this topic; 0: unknown
}

// Shortage returns the current shortage. It does not block.
func (p *Packer) Shortage() Shortage {
	if s := p.shortage.Load(); s != nil {
		return *s
	}
	return Shortage{}
}

// commonSpace returns the space that both this node and a majority of the voters have. If too few voters respond, it
// returns this node's own. The task then fails at its confirmation, with the reason.
func (p *Packer) commonSpace(ctx context.Context, voters []string, own Space) Space {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	spaces := make(chan *Space, len(voters))
	for _, id := range voters {
		go func() {
			if s, err := p.call(ctx, id, &request{op: opStatus}); err == nil {
				spaces <- &s.Space
			} else {
				spaces <- nil
			}
		}()
	}
	var free, surplus []int64
	var grace *time.Timer
	quorum := election.Quorum(len(voters))
	for range voters {
		if s := <-spaces; s != nil {
			free = append(free, s.Free)
			surplus = append(surplus, s.Surplus)
			if len(free) == quorum {
				grace = time.AfterFunc(spaceGrace, cancel)
			}
		}
	}
	if grace == nil {
		return own
	}
	grace.Stop()
	slices.Sort(free)
	slices.Sort(surplus)
	// A swap needs only a majority (S1). Planning for the fullest voter would let one disk stop all packing.
	return Space{min(own.Free, free[len(free)-quorum]), min(own.Surplus, surplus[len(free)-quorum])}
}

// checkSpace returns an error unless this node can take all these files of a task.
func (p *Packer) checkSpace(files []manifest.File, isMerge bool) error {
	disk := p.Node.Disk()
	left := disk.Free
	// A merge need not free anything, so it must leave the reserve to the tasks that do.
	if isMerge {
		left = max(disk.Surplus, 0)
	}
	for _, f := range files {
		left -= f.Size
	}
	if left < 0 {
		return lackError(-left)
	}
	return nil
}

// lackError is the number of bytes that this node lacks for some packs.
type lackError uint64

func (e lackError) Error() string {
	return "the packs need " + syntax.CompactSize(uint64(e)) + " more free space in data_dir"
}

// sizeFlush fits a flush to scarce space: it shortens the flush to one segment, and sets its cost to the packed size of
// that whole segment. So a flush begins only if it can free the segment. Packing half of one would free nothing, and
// use space that a later deletion needs.
func (l *leader) sizeFlush(ctx context.Context, v *catalog.View, t *task, space Space) {
	var keys int64 // small records take less space than their rows
	keyed := l.Catalog.Keys.KeyedTopics()
	if len(keyed) > 0 {
		keys = pack.NewKeysCost(int64(t.to - v.LogFloor()))
	}
	if space.Surplus > (flushSegments+1)*l.SegmentBytes+keys+l.keyedGrowth(keyed, v.LogFloor(), t.to) {
		return
	}
	starts := l.unpackedStarts(v)
	if len(starts) > 0 {
		t.to = min(t.to, record.Position(l.Log.OffsetOfEntry(starts[0])))
	}
	t.isScarce = space.Free <= flushSegments*l.SegmentBytes
	if space.Free > 2*l.SegmentBytes+keys+l.keyedGrowth(keyed, v.LogFloor(), t.to) {
		return
	}
	last := &l.trial
	applied := l.Node.Applied()
	isOutdated := last.applied != applied && !time.Now().Before(last.expires)
	if last.from != v.LogFloor() || last.to != t.to || isOutdated {
		began := time.Now()
		*last = trial{from: v.LogFloor(), to: t.to, applied: applied}
		if l.try(ctx, v, last) != nil {
			*last = trial{} // the flush reports it
		}
		last.expires = time.Now().Add(10 * time.Since(began))
	}
	t.cost = last.bytes
	t.topic = last.topic
	for i := 0; i < len(v.Runs) && last.bytes > 0; i++ { // dropping a deleted pack needs a new index
		t.cost = max(t.cost, last.bytes+v.Runs[i].Index.Size)
	}
	if len(starts) == 0 && last.bytes > 0 { // the active segment can go only once there is another
		t.cost += l.SegmentBytes
	}
}

// keyedGrowth returns by how much the packs of the positions [from, to) may exceed their log. keyed has the sorted ids of
// the topics with keys. A flush cuts their compressed batches into small chunks, which may not compress at all. For
// example, 100 records with the same random 8 KiB take about 8 KiB in the log, and 800 KiB in a pack.
func (l *leader) keyedGrowth(keyed []uint64, from, to record.Position) (bytes int64) {
	if len(keyed) == 0 {
		return 0
	}
	var batches []commitlog.Applied
	for from < to {
		var err error
		batches, err = l.Log.Batches(batches[:0], uint64(from), indexStep)
		if err != nil || len(batches) == 0 {
			break // the flush reports it
		}
		for i := 0; i < len(batches) && from < to; i++ {
			a := &batches[i]
			from = record.Position(a.FirstOffset + uint64(a.Count))
			if a.Decoded <= a.Len {
				continue
			}
			if _, hasKeys := slices.BinarySearch(keyed, a.Link.Topic); hasKeys {
				bytes += int64(a.Decoded - a.Len)
			}
		}
	}
	return bytes
}

// trial is the result of a flush that compressed its records but wrote no file. That is the only way to learn how much
// space the real flush needs.
type trial struct {
	from, to record.Position
	applied  uint64
	expires  time.Time // later deletions count from then on
	bytes    int64
	topic    uint64 // the largest
}

func (l *leader) try(ctx context.Context, v *catalog.View, t *trial) error {
	store, err := pack.Open(nullFS{}, "")
	if err != nil {
		return err
	}
	var number manifest.Number
	work := l.newTask(ctx, v, true)
	topics := make(map[uint64]int)
	work.IsTrial = true
	work.NextNumber = func() manifest.Number {
		number.Counter++
		return number
	}
	for from := t.from; from < t.to; {
		var rows int64
		s, err := store.Flush(work, func(yield func(*pack.Batch, error) bool) {
			for b, err := range l.Catalog.Records.UnpackedAsStored(from, t.to, work.Rules) {
				if !yield(b, err) || err != nil {
					return
				}
				size := b.RecordBytes() // 0 for a hole
				if rule := work.Rules(b.Topic); rule.KeysSince > 0 && b.PositionAfter() > rule.Floor && size > 0 {
					rows += int64(b.Count)
				} else if rule.PinsSince > 0 && size > 0 {
					rows += int64(rule.CountPinned(manifest.Range{From: b.First, To: b.Next()}))
				}
				topics[b.Topic] += size
				if topics[b.Topic] > topics[t.topic] {
					t.topic = b.Topic
				}
			}
		}, from, t.to, pack.FlushBytes)
		if err != nil {
			return err
		}
		from = s.To
		t.bytes = t.bytes + s.Output.Size() + pack.NewKeysCost(rows)
	}
	return nil
}

// nullFS discards the files of a flush.
type nullFS struct{ vfs.FS }

func (nullFS) Create(string) (vfs.File, error) { return nullFile{}, nil }
func (nullFS) List(string) ([]string, error)   { return nil, nil }
func (nullFS) Stat(string) (vfs.Info, error)   { return vfs.Info{}, nil }
func (nullFS) MkdirAll(string) error           { return nil }
func (nullFS) Rename(string, string) error     { return nil }
func (nullFS) Remove(string) error             { return nil }
func (nullFS) SyncDir(string) error            { return nil }

type nullFile struct{ vfs.File }

func (nullFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
func (nullFile) Sync() error                            { return nil }
func (nullFile) Close() error                           { return nil }
