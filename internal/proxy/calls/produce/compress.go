package produce

import (
	"sync"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/buffers"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// There is one leader and there are many proxies, so the proxy compresses large parts. The log and the packs keep its frames.

const (
	// minFrameBytes is the smallest part that is compressed. Packing would decode a smaller frame, and compress its records again.
	minFrameBytes = 16 << 10
	// A part must shrink by at least one in minSaving bytes. For less, decoding would cost its readers more than it saves.
	minSaving = 8
	// pauseParts is how many large parts of a topic stay plain after one that has not shrunk, or whose frame was not kept.
	pauseParts = 32
	// maxPauses bounds the topics that an appender remembers. One that it forgets is tried again.
	maxPauses = 1024
)

// pauses says for each topic how many more of its large parts stay plain. It has 0 while the leader keeps the topic's frames.
//
// Only the leader knows whether it changes or divides a topic's records. So the proxy learns that from the responses.
type pauses map[string]int

// allow reports whether a topic's next large part is compressed, and counts that part. A trial begins a pause, which its
// response may end. Otherwise a whole window of parts would be compressed before the first response.
func (ps pauses) allow(topic string) bool {
	left, isKnown := ps[topic]
	switch {
	case !isKnown:
		ps.set(topic, pauseParts)
	case left == 1:
		delete(ps, topic)
	case left > 1:
		ps[topic]--
	}
	return left == 0
}

func (ps pauses) set(topic string, left int) {
	if _, isKnown := ps[topic]; !isKnown && len(ps) >= maxPauses {
		clear(ps)
	}
	ps[topic] = left
}

// chooseFrames marks the parts of a new batch that are to be compressed, and returns their size. mu is held.
func (a *appender) chooseFrames(b *batch) (size int) {
	// The writer of a single record waits for it, and compressing would only add to that time.
	isSingleWrite := b.count == 1 && len(a.inflight) == 1 && a.queue.n == 0
	if b.bytes < minFrameBytes || isSingleWrite || !a.svc.cfg.Compresses {
		return 0
	}
	for i := range b.parts {
		p := &b.parts[i]
		// The leader would add a due time to each record, and stores the others plain.
		mayBeKept := p.When == record.When{} && p.If == nil && !p.Delete && p.size <= record.MaxProduceBatch
		if p.size >= minFrameBytes && mayBeKept && a.pauses.allow(p.Topic) {
			p.isTried = true
			size += p.size
		}
	}
	return size
}

// noteKept pauses the topics of b whose frames have not reached the log, and lets the others go on. mu is held.
func (a *appender) noteKept(b *batch, r *nodev1.AppendResponse) {
	for i := range b.parts {
		switch p := &b.parts[i]; {
		case !p.isTried:
		case r.GetParts()[i].GetKeptFrame():
			a.pauses.set(p.Topic, 0)
		default:
			a.pauses.set(p.Topic, pauseParts)
		}
	}
}

// compress gives a batch that is built the form in which it is sent, if any of its marked parts shrinks. size is the result of
// chooseFrames. A proxy that is short of memory sends the batch as it is.
func (b *batch) compress(account *membudget.Account, size int) {
	memory := account.Reserve(membudget.Encoding)
	if !memory.Try(size) {
		for i := range b.parts {
			b.parts[i].isTried = false
		}
		return
	}
	frames := make([]*[]byte, len(b.parts))
	var wg sync.WaitGroup // one core would limit a principal to less than a leader takes
	for i := range b.parts {
		if b.parts[i].isTried {
			wg.Go(func() { frames[i] = frameOf(b.recordsOf(i)) })
		}
	}
	wg.Wait()
	used := 0
	for _, frame := range frames {
		if frame != nil {
			used += cap(*frame)
		}
	}
	memory.Set(used)
	if used > 0 {
		b.frameMemory = memory
		b.compressed = b.encodeWith(frames)
	}
}

// recordsOf returns the records of part i of a batch that is built. The caller frees them.
func (b *batch) recordsOf(i int) mem.Buffer {
	p := &b.parts[i]
	if b.ops[0].kafka != nil {
		return b.records[2*i+1].Slice(0, p.size) // after its head
	}
	return b.records[0].Slice(p.start, p.start+p.size)
}

// frameOf returns the frame of some records in pooled memory, or nil if they hardly shrink. It frees the records.
func frameOf(records mem.Buffer) *[]byte {
	defer records.Free()
	size := records.Len()
	scratch := buffers.Pool.Get(compressed.MaxBytes(size))
	defer buffers.Pool.Put(scratch)
	data := compressed.Append((*scratch)[:0], records.ReadOnlyData())
	if len(data) > size-size/minSaving {
		return nil
	}
	// The batch holds its frames until it has an outcome, and most are far smaller than the scratch.
	frame := buffers.Pool.Get(len(data))
	copy(*frame, data)
	return frame
}

// encodeWith encodes the parts of b with a frame in place of the records, wherever there is one. The result owns the frames.
func (b *batch) encodeWith(frames []*[]byte) mem.BufferSlice {
	encoded := make(mem.BufferSlice, 0, 2*len(b.parts))
	for i, frame := range frames {
		head := b.parts[i].Part
		var body mem.Buffer
		if frame == nil {
			body = b.recordsOf(i)
		} else {
			head.Offer = &record.Offer{Size: b.parts[i].size}
			body = mem.NewBuffer(frame, &buffers.Pool)
		}
		encoded = append(encoded, mem.SliceBuffer(record.AppendPartHead(nil, &head, body.Len())), body)
	}
	return encoded
}
