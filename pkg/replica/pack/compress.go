package pack

import (
	"github.com/klauspost/compress/zstd"

	"github.com/logd-io/logd/pkg/replica/manifest"
)

// outputChunk is a chunk on its way into a run.
type outputChunk struct {
	Chunk
	raw    []byte         // nil: it needs no compression
	frame  []byte         // the result of compressing raw, or a copied frame
	reused *manifest.File // the pack in which it stays, or nil
}

// newEncoder returns an encoder whose frames do not depend on its earlier ones.
func newEncoder() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true),
		zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(256<<10), zstd.WithLowerEncoderMem(true))
}

// maxStored returns a size that the frame of that many bytes cannot exceed.
func maxStored(raw int64) int64 { return raw + raw>>8 + 64 }

// takeEncoder returns an encoder, which the caller puts back into w.encoders.
func (w *writer) takeEncoder() *zstd.Encoder {
	encoder, ok := w.encoders.Get().(*zstd.Encoder)
	if !ok {
		encoder, _ = newEncoder() // only wrong options fail, and newWriter has tried them
	}
	return encoder
}

// compress returns the frame of w.raw, which is valid until the next call.
func (w *writer) compress() ([]byte, Frame) {
	encoder := w.takeEncoder()
	defer w.encoders.Put(encoder)
	w.stored = encoder.EncodeAll(w.raw, w.stored[:0])
	return w.stored, Frame{Stored: int64(len(w.stored)), Raw: int64(len(w.raw))}
}

// compressGroup gives the sealed chunks their frames. It is safe for concurrent use.
func (w *writer) compressGroup(g *group[outputChunk]) {
	encoder := w.takeEncoder()
	defer w.encoders.Put(encoder)
	for i := range g.items {
		k := &g.items[i]
		if k.raw == nil {
			continue
		}
		if w.WithTimestamps {
			k.MaxTimestamp = maxTimestamp(k.raw[k.Headers:], k.Newest)
		}
		begin := len(g.out)
		g.out = encoder.EncodeAll(k.raw, g.out)
		k.frame = g.out[begin:]
		k.Stored = int64(len(k.frame))
	}
}

// seal empties the draft into a pipeline, and returns the chunk's size before compression.
func (d *draft) seal(p *pipeline[outputChunk]) int64 {
	k := outputChunk{Chunk: Chunk{Span: d.Span}}
	records := len(d.records)
	g := p.open
	begin := len(g.in)
	g.in = d.take(g.in)
	k.raw = g.in[begin:]
	k.Raw = int64(len(k.raw))
	k.Headers = k.Raw - int64(records)
	p.add(k, k.Raw)
	return k.Raw
}
