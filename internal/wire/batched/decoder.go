package batched

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Decoder is like [Codec], but for one stream, which may have with_compressed. Its caller gets plain records in place of
// compressed ones. Only the goroutine that receives may use it.
type Decoder struct {
	WithTimes bool // as in the stream's request
	// Lends makes the records of a response valid only until Release. The bytes of a response always are.
	Lends bool

	hasBadFrames  bool
	expandedBytes int     // the size of the last response that had frames, once they were decompressed
	message       *[]byte // lent, and from the pool; may be nil
	records       *slab   // lent; may be nil
}

// Option returns the option for the stream's call.
func (d *Decoder) Option() grpc.CallOption { return grpc.ForceCodecV2(streamCodec{newCodec(), d}) }

// HasBadFrames returns whether the stream has ended because compressed records were corrupt or too large. The caller has got no
// record of that response, and should ask again without with_compressed. gRPC keeps only the text of a codec's error.
func (d *Decoder) HasBadFrames() bool { return d.hasBadFrames }

// Release takes back what the last response has lent. Call it before each receive, so that an idle stream holds no memory.
func (d *Decoder) Release() {
	if d.records != nil {
		d.records.release()
		d.records = nil
	}
	if d.message != nil {
		buffers.Pool.Put(d.message)
		d.message = nil
	}
}

// copyOf returns a received message in a buffer of the pool.
func copyOf(data mem.BufferSlice) *[]byte {
	message := buffers.Pool.Get(data.Len())
	data.CopyTo(*message)
	return message
}

// withoutFrames takes over a response in a buffer of the pool, and returns it with plain records in place of its frames.
func withoutFrames(message *[]byte, withTimes bool) (*[]byte, error) {
	expanded, err := expand(*message, withTimes)
	if err == nil && expanded == nil {
		return message, nil
	}
	buffers.Pool.Put(message)
	return expanded, err
}

// adopt makes a result of withoutFrames the current response, and returns its error.
func (d *Decoder) adopt(message *[]byte, err error) error {
	d.Release()
	d.message = message
	d.hasBadFrames = err != nil
	return err
}

type streamCodec struct {
	codec
	d *Decoder
}

func (c streamCodec) Unmarshal(data mem.BufferSlice, v any) error {
	received := copyOf(data)
	if ahead, ok := v.(*arrival); ok { // this is another goroutine, which must not use the Decoder
		ahead.message = received
		return nil
	}
	if err := c.d.adopt(withoutFrames(received, c.d.WithTimes)); err != nil {
		return err
	}
	if c.d.message != received {
		c.d.expandedBytes = len(*c.d.message)
	}
	return c.decode(v)
}

// decode fills v from the current response.
func (c streamCodec) decode(v any) error {
	d := c.d
	switch m := v.(type) {
	case *logv1.ConsumeResponse:
		if d.Lends {
			d.records = slabs.Get().(*slab)
			return d.records.decode(*d.message, m)
		}
		defer d.Release()
		return decodeResponse(*d.message, m)
	case *emptypb.Empty: // the caller wants the bytes
		if isWellFormed(*d.message) {
			m.ProtoReflect().SetUnknown(*d.message)
			return nil
		}
	}
	return c.CodecV2.Unmarshal(mem.BufferSlice{mem.SliceBuffer(*d.message)}, v)
}
