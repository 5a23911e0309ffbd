package admit

import (
	"bytes"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// A part must shrink by at least one in minSaving bytes. For less, decoding would cost its readers more than it saves.
	minSaving = 8
	// pauseParts is how many large parts of a topic stay plain after one that has not shrunk.
	pauseParts = 32
	// maxPauses bounds the topics that are paused. A deleted topic never ends its pause.
	maxPauses = 4096
	// maxCompressions is the most parts that are compressed at once. Each takes about 3 MiB: the encoder, and scratch.
	maxCompressions = 8
	// maxSavings bounds compressor.savings, so that a quiet time does not pay for a later burst.
	maxSavings = 16 << 20
)

// compressor makes the frames of large parts, on the goroutines that submit them.
type compressor struct {
	turns         chan struct{} // holds a token for each compression that runs
	savings       atomic.Int64  // see Submitter.LessSavings
	input, output prometheus.Counter
	kept          prometheus.Counter
	logger        hclog.Logger

	mu     sync.Mutex
	pauses map[uint64]int // by topic id: how many more parts stay plain; guarded by mu
}

// scratch is the memory of one compression.
type scratch struct{ frame, decoded []byte }

var scratchPool = sync.Pool{New: func() any { return new(scratch) }}

func newCompressor(reg prometheus.Registerer, logger hclog.Logger) *compressor {
	counter := func(name, help string) prometheus.Counter {
		return promauto.With(reg).NewCounter(prometheus.CounterOpts{Namespace: "logd", Subsystem: "replica", Name: name, Help: help})
	}
	return &compressor{
		turns:  make(chan struct{}, min(runtime.GOMAXPROCS(0), maxCompressions)),
		input:  counter("compression_input_bytes_total", "Size of the records that this node compressed as the leader, before compression."),
		output: counter("compression_output_bytes_total", "Size of the records that this node compressed as the leader, after compression."),
		kept:   counter("kept_frames_bytes_total", "Size, before compression, of the records that this node stored as the leader in the frames of a proxy."),
		logger: logger,
		pauses: make(map[uint64]int),
	}
}

// framesOf returns the frames of a large part, or nil if it stays plain.
func (s *Submitter) framesOf(p record.Part) []record.Frame {
	t, err := s.cfg.Catalog.Find(p.Topic)
	if p.Offer != nil && mayKeepFrames(&t) {
		if frames := s.compressor.keep(&p); frames != nil {
			return frames
		}
	}
	if err != nil || t.Config.Compression != record.Zstd {
		return nil
	}
	return s.compressor.compress(t.ID, &p)
}

// CompressCopies returns a mirror's batches with frames, where their topics ask for that.
func (s *Submitter) CompressCopies(batches []entry.CopiedBatch) []entry.CopiedBatch {
	batches = slices.Clone(batches) // they are the caller's
	for i := range batches {
		b := &batches[i]
		b.Frames = nil // nothing proves that a caller's frames have the records
		p := record.Part{Topic: b.Topic, Count: b.Count, Records: b.Records}
		if len(p.Records) >= entry.MinCompressedBytes && entry.CanCompress(&p) {
			b.Frames = s.framesOf(p)
		}
	}
	return batches
}

// LessSavings returns the size of a batch, less the bytes that compression has saved since earlier calls. The results add
// up to the growth of the log, although a batch's own savings are not known before Submit.
func (s *Submitter) LessSavings(size int) int {
	savings := &s.compressor.savings
	for {
		have := savings.Load()
		taken := min(have, int64(size))
		if taken == 0 || savings.CompareAndSwap(have, have-taken) {
			return size - int(taken)
		}
	}
}

// compress returns a frame for each piece of p, or nil if that does not pay.
func (c *compressor) compress(topic uint64, p *record.Part) []record.Frame {
	if c.isPaused(topic) {
		return nil
	}
	pieces := largePieces(p)
	if pieces == nil {
		return nil
	}
	c.turns <- struct{}{}
	defer func() { <-c.turns }()
	memory := scratchPool.Get().(*scratch)
	defer scratchPool.Put(memory)

	size := len(p.Records)
	allowed := size - size/minSaving
	stored := 0
	frames := make([]record.Frame, len(pieces))
	for i := range pieces {
		piece := &pieces[i]
		memory.frame = compressed.Append(slices.Grow(memory.frame[:0], compressed.MaxBytes(len(piece.Records))), piece.Records)
		stored += len(memory.frame)
		if stored > allowed || !c.verify(memory, piece) {
			c.pause(topic)
			return nil
		}
		frames[i] = frameOf(p, piece, bytes.Clone(memory.frame))
	}
	c.input.Add(float64(size))
	c.output.Add(float64(stored))
	c.noteSavings(size - stored)
	return frames
}

func (c *compressor) noteSavings(saved int) {
	if c.savings.Load() < maxSavings {
		c.savings.Add(int64(saved))
	}
}

// largePieces returns the pieces of p, or nil if they are too small on average.
func largePieces(p *record.Part) (pieces []record.Part) {
	for _, piece := range p.Pieces {
		pieces = append(pieces, piece)
		if len(pieces)*entry.MinCompressedBytes > len(p.Records) {
			return nil
		}
	}
	return pieces
}

// verify reports whether the new frame decodes to the records of p. It becomes their only copy, on all nodes, and no node
// may decode it before the acknowledgement. So a bug in the encoder would lose acknowledged records.
func (c *compressor) verify(memory *scratch, p *record.Part) bool {
	memory.decoded = slices.Grow(memory.decoded[:0], len(p.Records)+compressed.Slack)[:len(p.Records)]
	err := compressed.Decode(memory.decoded, memory.frame)
	if err == nil && bytes.Equal(memory.decoded, p.Records) {
		return true
	}
	c.logger.Error("compressed records do not decode to what was written, so they are stored uncompressed; check this machine's memory, and report a bug",
		"topic", p.Topic, "err", err)
	return false
}

// frameOf describes the data that has the records of a piece of p.
func frameOf(p, piece *record.Part, data []byte) record.Frame {
	first, _, _ := record.Cut(piece.Records)
	due, _ := record.CutDue(first)
	summary := pack.Summarize(piece.Records)
	frame := record.Frame{
		Data: data, Count: piece.Count, Size: uint32(len(piece.Records)),
		HasTombstone: record.TombstoneEnd(piece.Records) > 0, HasDueTime: due != 0,
		Sum: summary.Sum, MaxTimestamp: summary.MaxTimestamp, HasUntimed: summary.HasUntimed,
	}
	if p.IsSpread() {
		_, partition, _ := record.SplitPartition(piece.Topic)
		frame.Partition = uint16(partition)
	}
	return frame
}

// isPaused reports whether a topic's next part stays plain, and counts that part.
func (c *compressor) isPaused(topic uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	left := c.pauses[topic]
	if left > 1 {
		c.pauses[topic]--
	} else {
		delete(c.pauses, topic)
	}
	return left > 0
}

func (c *compressor) pause(topic uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pauses) >= maxPauses {
		clear(c.pauses)
	}
	c.pauses[topic] = pauseParts
}
