package entry

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/row"
)

// Format 3 adds a field to the header of a batch with request ids, and a control entry:
//
//	digests  principal u64 | parts u8 | parts × digest u32
//	tick     type 11 | the message of Tick.fields
const controlTick = 11

// Digest returns the digest of part i, or 0 if it has none.
func (h *Batch) Digest(i int) uint32 {
	if h.Digests == nil {
		return 0
	}
	return h.Digests[i]
}

func (h *Batch) digestsSize() int {
	if h.Digests == nil {
		return 0
	}
	return 8 + 1 + 4*len(h.Digests)
}

func (h *Batch) appendDigests(dst []byte) []byte {
	dst = append(AppendU64(dst, h.Principal), byte(len(h.Digests)))
	for _, d := range h.Digests {
		dst = binary.LittleEndian.AppendUint32(dst, d)
	}
	return dst
}

// decodeDigests reads the output of appendDigests. It reuses the given memory, which is not nil.
func (h *Batch) decodeDigests(f *Fields, memory []uint32) {
	h.Principal = f.U64()
	h.Digests = memory[:0]
	for range f.U8() {
		h.Digests = append(h.Digests, f.U32())
	}
}

// Tick tells the state machine that time has passed.
type Tick struct {
	Number  uint32        // one more than that of the last tick that the leader has applied
	Elapsed time.Duration // since then, by the leader's monotonic clock
}

func (t *Tick) fields(c *row.Codec) {
	row.Int(c, 1, &t.Number)
	row.Int(c, 2, &t.Elapsed)
}

// AdvanceTime returns the control entry of a tick.
func AdvanceTime(t Tick) []byte {
	return row.Append([]byte{kindControl, controlTick}, &t, (*Tick).fields)
}

func decodeTick(body []byte) (Control, error) {
	t := new(Tick)
	if err := row.Read(body, t, (*Tick).fields); err != nil || t.Number == 0 || t.Elapsed < 0 {
		return Control{}, fmt.Errorf("%w: tick", ErrMalformed)
	}
	return Control{Tick: t}, nil
}
