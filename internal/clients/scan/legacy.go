package scan

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
)

// Before format 5, nodes stream only single partitions, so the client has to merge them.

// mergeMemory is what all partitions of a merge read ahead. Each may exceed its share by one record of up to 1 MiB.
const mergeMemory = 64 << 20

// ReadAll delivers the rest of the walk, or limit records unless that is 0. It merges the partitions of a topic with keys by append
// time, since a key may be in several. So the sources must send times, and stay usable side by side. The walk cannot be resumed.
func (w *Walk) ReadAll(ctx context.Context, limit uint64, each func(partition uint32, response []byte) error) error {
	page := Page{Records: limit}
	left := page.budget().Records
	err := w.Read(ctx, page, func(partition uint32, response []byte) error {
		if w.hasKeys {
			return ErrStop
		}
		left--
		return each(partition, response)
	})
	if err != nil || !w.hasKeys {
		return err
	}
	share := mergeMemory / int(w.Count)
	m := merge{left: left, share: min(share, windowMemory), largeBytes: max(share, record.MaxProduceBatch)}
	if err := m.open(ctx, w); err != nil {
		return err
	}
	return m.deliver(ctx, each)
}

// merge reads partitions by append time. It has one stream at a time, so their number meets no limit of a server.
type merge struct {
	inputs []*mergeInput // those with records, in the order of delivery
	left   uint64        // records to deliver
	share  int           // bytes for each input
	// A response above largeBytes is not read ahead, since 1,000 partitions could each hold 8 MiB. The merge notes its time,
	// and reads it again in its turn.
	largeBytes int
}

// mergeInput is one partition of a merge.
type mergeInput struct {
	partition uint32
	scan      *Scan
	ahead     [][]byte
	large     *uint64 // the append time of the record after those in ahead, if that is known to be large
	appended  uint64  // of the next record
}

func (in *mergeInput) compare(other *mergeInput) int {
	order := cmp.Or(cmp.Compare(in.appended, other.appended), cmp.Compare(in.partition, other.partition))
	if in.scan.query.Newest {
		return -order
	}
	return order
}

// open adds the partitions that w has not finished.
func (m *merge) open(ctx context.Context, w *Walk) error {
	for at := w.At; at.Partition < w.Count; at = (Bookmark{Partition: at.Partition + 1}) {
		s, err := Open(ctx, w.SourceOf(record.PartitionName(w.Topic, int(at.Partition))), at.narrow(w.Query))
		if at.Rest == nil && IsMissingLetterRow(w.Topic, at.Partition, err) {
			continue
		}
		if err != nil {
			return err
		}
		if err := m.enqueue(ctx, &mergeInput{partition: at.Partition, scan: s}); err != nil {
			return err
		}
	}
	return w.recount(ctx) // fails if another topic has taken the name meanwhile
}

// enqueue sorts a partition into m.inputs, unless it has ended.
func (m *merge) enqueue(ctx context.Context, in *mergeInput) error {
	if len(in.ahead) == 0 && in.large == nil {
		if err := m.fill(ctx, in); err != nil {
			return err
		}
	}
	switch {
	case len(in.ahead) > 0:
		in.appended = appendTime(in.ahead[0])
	case in.large != nil:
		in.appended = *in.large
	default:
		return nil
	}
	i, _ := slices.BinarySearchFunc(m.inputs, in, (*mergeInput).compare)
	m.inputs = slices.Insert(m.inputs, i, in)
	return nil
}

func appendTime(response []byte) uint64 {
	appended, _ := varint(content(response, responseRecord), recordAppended)
	return appended
}

// fill reads the next records of a partition that has none ahead. It keeps a large one only if an earlier call has noted it.
func (m *merge) fill(ctx context.Context, in *mergeInput) error {
	isItsTurn := in.large != nil
	in.large = nil
	size := 0
	return in.scan.Read(ctx, Page{Records: min(m.left, uint64(m.share/recordOverhead))}, func(response []byte) error {
		mayBeLarge := isItsTurn && size == 0
		if len(response) > m.largeBytes && !mayBeLarge {
			in.large = new(appendTime(response))
			return ErrStop
		}
		if size >= m.share {
			return ErrStop
		}
		size += len(response) + recordOverhead
		in.ahead = append(in.ahead, bytes.Clone(response))
		return nil
	})
}

func (m *merge) deliver(ctx context.Context, each func(uint32, []byte) error) error {
	for len(m.inputs) > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}
		in := m.inputs[0]
		m.inputs = slices.Delete(m.inputs, 0, 1)
		if err := m.takeTurn(ctx, in, each); err != nil || m.left == 0 {
			return err
		}
		if err := m.enqueue(ctx, in); err != nil {
			return err
		}
	}
	return nil
}

// takeTurn delivers the next record of a partition. A large one it only reads: compaction may have removed that since, so
// the partition has to be sorted again.
func (m *merge) takeTurn(ctx context.Context, in *mergeInput, each func(uint32, []byte) error) error {
	if len(in.ahead) == 0 {
		return m.fill(ctx, in)
	}
	response := in.ahead[0]
	in.ahead[0] = nil
	in.ahead = in.ahead[1:]
	m.left--
	return each(in.partition, response)
}
