package catalog

import (
	"math"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// WithPins returns t as its queues see it. Lowest then lies at or below the pinned records, and Read and Locate find those.
// Ask only for pinned offsets below the floor: another one may give ErrRestoring. A read may also return unpinned records,
// and holes, which are batches without Records.
func (t Topic) WithPins() Topic {
	t.seesPins = true
	if t.HasPins() {
		t.Floor = t.Pins.Floor
	}
	return t
}

// SeenBy returns t as a cursor or a queue sees it.
func (t Topic) SeenBy(name record.Consumer) Topic {
	if name.Queue {
		return t.WithPins()
	}
	return t
}

// FloorVersion changes whenever a topic's Lowest does, so caches compare it. No topic has the zero value.
type FloorVersion struct {
	topic    uint64
	floor    record.Position
	firstPin record.Offset
}

// FloorVersion returns the version of t's floor.
func (t *Topic) FloorVersion() FloorVersion { return FloorVersion{t.ID, t.Floor, t.Pins.From} }

// Keeping returns the ids of the topics that spare jobs.
func (c *Catalog) Keeping() []uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.floors.Below(entry.Floor{Age: machine.KeepAge, Position: math.MaxUint64})
}

// QueuesOf returns the queues of a topic, sorted. They are immutable but for their Jobs.
func (cs *Consumers) QueuesOf(topic string) (queues []*machine.Consumer) {
	cs.c.mu.RLock()
	defer cs.c.mu.RUnlock()
	from := namedConsumer{name: record.Consumer{Topic: topic}}
	to := namedConsumer{name: record.Consumer{Topic: topic + "\x00"}}
	cs.queues.AscendRange(from, to, func(q namedConsumer) bool {
		queues = append(queues, q.state)
		return true
	})
	return queues
}

// JobSizer measures the records of one topic's unfinished and dead jobs, again and again. One goroutine uses it.
type JobSizer struct {
	// known has the sizes in chunks that also hold other records. An average would mislead: a small reminder often lies
	// beside a large finished job.
	known map[chunkShare]uint64
}

type chunkShare struct {
	first, next record.Offset
	jobs        uint64
}

// BytesBelow returns about how large the records of the jobs below an offset are, before compression.
func (z *JobSizer) BytesBelow(c *Catalog, t Topic, queues jobs.Tables, end record.Offset) (bytes uint64, _ error) {
	t = t.WithPins()
	lowest, err := c.Records.Lowest(t)
	if err != nil || !queues.Has(lowest, end) {
		return 0, err
	}
	err = c.withView(&t, func(v *View) error {
		unpacked, err := c.Records.seekIn(v, &t, max(t.Floor, v.LogFloor()), anyTime)
		if err != nil {
			return err
		}
		bytes, err = z.inPacks(c.Records.packsOf(&t), v, &t, queues, lowest, min(unpacked.offset, end))
		if err != nil {
			return err
		}
		for from, to := range queues.Ranges(max(lowest, unpacked.offset), end, jobs.Finished) {
			begin, after, err := c.Space.bytesAround(v, &t, from)
			if err == nil && to > from+1 {
				_, after, err = c.Space.bytesAround(v, &t, to-1)
			}
			if err != nil {
				return err
			}
			bytes += after - begin
		}
		return nil
	})
	return bytes, err
}

// bytesAround returns about which of the topic's Bytes a record in the log takes. It reads only the index.
func (sp *Space) bytesAround(v *View, t *Topic, offset record.Offset) (from, to uint64, _ error) {
	i := uint64(offset)
	if split := uint64(t.split); i < split {
		return t.splitBytes / split * i, t.splitBytes / split * (i + 1), nil
	}
	a, err := sp.c.log.FindInChain(t.chainAt(v, offset), i)
	if err != nil {
		return 0, 0, err
	}
	i -= a.Link.Offset
	size := uint64(a.Size())
	count := uint64(a.Count)
	return a.Link.Bytes + size*i/count, a.Link.Bytes + size*(i+1)/count, nil
}

func (z *JobSizer) inPacks(packs *pack.Store, v *View, t *Topic, queues jobs.Tables, from, to record.Offset) (bytes uint64, unread error) {
	if !queues.Has(from, to) {
		return 0, nil
	}
	var ranges []manifest.Range // of the chunk that count has seen last
	count := func(k *pack.Chunk) (n uint64) {
		ranges = ranges[:0]
		for begin, end := range queues.Ranges(max(from, k.First), min(to, k.Next), jobs.Finished) {
			ranges = append(ranges, manifest.Range{From: begin, To: end})
			n += uint64(end - begin)
		}
		return n
	}
	known := make(map[chunkShare]uint64)
	runs := v.Runs.Between(t.Floor, t.PositionAfter)
	for i := range runs {
		for k, err := range packs.Chunks(&runs[i], t.ID, t.Floor, func(k *pack.Chunk) bool { n := count(k); return n == 0 || n >= k.Count }) {
			if err != nil {
				return 0, err
			}
			switch share := (chunkShare{k.First, k.Next, count(k)}); {
			case share.jobs >= k.Count:
				bytes += uint64(k.Raw)
			case share.jobs > 0:
				size, ok := z.known[share]
				if !ok {
					size, err = sizeInPacks(packs, runs[i:i+1], t.ID, ranges)
					if pack.InBucket(err) != nil {
						unread = err
						continue // so the requests run in parallel, and the next call knows the other sizes
					} else if err != nil {
						return 0, err
					}
				}
				known[share] = size
				bytes += size
			}
		}
	}
	z.known = known
	return bytes, unread
}

// sizeInPacks reads the records of ascending ranges. It ignores those that the runs no longer have.
func sizeInPacks(packs *pack.Store, runs manifest.Runs, topic uint64, ranges []manifest.Range) (bytes uint64, _ error) {
	var b record.Batch // what is left of the current batch
	for _, r := range ranges {
		for b.First < r.To {
			if at := max(b.First, r.From); !b.Has(at) {
				batches, err := packs.Read(runs, topic, at, 0)
				if err != nil {
					return 0, err
				}
				if len(batches) == 0 || len(batches[0].Records) == 0 {
					break
				}
				b = batches[0]
			}
			_, rest, _ := record.Cut(b.Records)
			if b.First >= r.From {
				bytes += uint64(len(b.Records) - len(rest))
			}
			b.First++
			b.Count--
			b.Records = rest
		}
	}
	return bytes, nil
}
