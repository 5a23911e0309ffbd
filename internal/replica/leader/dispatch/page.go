package dispatch

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
	"sort"
	"strings"
	"sync"
	"weak"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// pageBytes is how much a reader reads ahead.
const pageBytes = 16 << 10

// readBytes returns what a call reserves while it reads records: a page, and the largest response. It holds nothing while it
// waits for records, and the transport counts the response.
func (t *term) readBytes(topic string) int {
	// A large record is in memory twice: in its page, and as a copy in the response.
	return 3*maxResponseBytes + 2*t.topics.LargestPart(topic)
}

// page holds consecutive records of a topic, and the holes among them.
type page struct {
	version manifest.Version
	first   record.Offset
	records []stored // at least one
}

// find returns the record or the hole at an offset.
func (p *page) find(offset record.Offset) (stored, bool) {
	if offset < p.first || offset >= p.records[len(p.records)-1].next {
		return stored{}, false
	}
	return p.records[sort.Search(len(p.records), func(i int) bool { return p.records[i].next > offset })], true
}

// lostToRetention returns the topic's lowest offset if err reports that retention has removed the record to read.
func lostToRetention(err error) (lowest record.Offset, gone bool) {
	if e, ok := errors.AsType[*commitlog.OutOfRangeError](err); ok && e.Offset < e.Lowest {
		return record.Offset(e.Lowest), true
	}
	return 0, false
}

// stored is a record or a hole in a page.
type stored struct {
	position record.Position
	data     []byte        // shared
	due      record.Millis // 0: it was not scheduled
	appended int64         // Unix nanoseconds
	next     record.Offset // the offset after it
	isHole   bool
}

// isNoJob reports whether queues pass it.
func (s stored) isNoJob() bool { return s.isHole || record.IsTombstone(s.data) }

// reader reads single records. The log reads and verifies whole batches, so a reader caches its last pages: a queue reads at
// several offsets at a time. The garbage collector may free them, so an idle consumer keeps no records in memory.
type reader struct {
	mu    sync.Mutex
	pages [8]weak.Pointer[page] // the most recently used first; guarded by mu
}

// read returns the record or the hole at offset. Its errors are those of catalog.Read. It does not wait for the bucket.
func (r *reader) read(topics *catalog.Catalog, t catalog.Topic, offset record.Offset) (stored, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The version is taken before the read. A later one could make a page with an erased record look current.
	version := topics.Visibility(&t).Version()
	for i, cached := range r.pages {
		if p := cached.Value(); p != nil && p.version == version {
			if rec, ok := p.find(offset); ok {
				copy(r.pages[1:], r.pages[:i])
				r.pages[0] = cached
				return rec, nil
			}
		}
	}
	p, err := readPage(topics, t, offset)
	if err != nil {
		return stored{}, err
	}
	copy(r.pages[1:], r.pages[:])
	p.version = version
	r.pages[0] = weak.Make(p)
	rec, _ := p.find(offset)
	return rec, nil
}

func readPage(topics *catalog.Catalog, t catalog.Topic, offset record.Offset) (*page, error) {
	// The caller may have a queue's lock. Waiting for the bucket here would stop all acks of that queue.
	batches, err := topics.Records.Read(t.NoWait(), offset, pageBytes, func(n int) []byte { return make([]byte, n) })
	if err != nil || len(batches) == 0 {
		return nil, cmp.Or(err, catalog.ErrRestoring)
	}
	p := &page{first: offset}
	switch hole := slices.IndexFunc(batches, record.Batch.IsHole); {
	case hole < 0 || topics.Visibility(&t).AllowsHoles():
	case hole == 0: // a mirror was promoted before it had copied the queue's newest state
		p.records = []stored{{data: record.Placeholder, next: offset + 1}}
		return p, nil
	default:
		batches = batches[:hole]
	}
	if batches[0].Position >= t.Floor { // else retention has deleted the beginning of the batch
		p.first = max(batches[0].First, t.Pins.From)
	}
	for _, b := range batches {
		if b.IsHole() {
			p.records = append(p.records, stored{next: b.Next(), isHole: true})
			continue
		}
		p.records = slices.Grow(p.records, int(b.Count))
		for at, rest := b.First, b.Records; at < b.Next(); at++ {
			var rec []byte
			rec, rest, err = record.Cut(rest)
			if err != nil {
				return nil, err
			}
			if due, data := record.CutDue(rec); at >= p.first {
				p.records = append(p.records, stored{data: data, due: due, appended: b.Timestamp, position: b.PositionOf(at), next: at + 1})
			}
		}
	}
	return p, nil
}

// isErased compares the whole record, since a user's may have the placeholder's header too.
func (s stored) isErased() bool { return record.IsPlaceholder(s.data) }

// forWorker returns a copy without HeaderOnlyQueue, since a worker may copy its input's headers to its output.
func (s stored) forWorker() []byte {
	if record.Header(s.data, record.HeaderOnlyQueue) != nil {
		return record.WithoutHeaders(s.data, record.HeaderOnlyQueue)
	}
	return bytes.Clone(s.data)
}

// isForeign reports whether a record is meant only for another queue of its topic.
func isForeign(rec []byte, name record.Consumer) bool {
	topic, queue, _ := strings.Cut(string(record.Header(rec, record.HeaderOnlyQueue)), "/")
	return queue != "" && queue != name.Name && record.BaseTopic(topic) == record.BaseTopic(name.Topic)
}

// keyOf returns the hash of a record's key, or 0 if it has none.
func keyOf(rec []byte) uint64 { return hashOf(record.KeyField(rec)) }

// hashOf returns a hash that is the same on every leader. Its lower half is 0 only for no bytes.
func hashOf(b []byte) uint64 {
	if len(b) == 0 {
		return 0
	}
	sum := sha256.Sum256(b)
	return binary.LittleEndian.Uint64(sum[:]) | 1
}
