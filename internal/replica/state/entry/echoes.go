package entry

import (
	"encoding/binary"

	"github.com/logd-io/logd/internal/wire/record"
)

// Echo is the copy of a spread part's tombstone for another partition that has its key. Echoes follow all parts of their
// batch and are not in its count, so a resent batch may have other ones:
//
//	echo  0xff | part u8 | partition u32 | records length u32 | records
type Echo struct {
	Part      uint8 // the echo is appended only together with this part
	Partition uint32
	Records   []byte // one tombstone
	Pos       uint32 // where in the payload Records begins
}

const (
	echoTag        = 0xff // no part has these flags, since a refused one has no mark
	echoFixedBytes = 1 + 1 + 4 + 4
)

// PartOf returns an echo of h as a part for its partition.
func (h *Batch) PartOf(e *Echo) *record.Part {
	return &record.Part{Topic: record.RowName(h.Parts[e.Part].Topic, int(e.Partition)), Count: 1, Records: e.Records}
}

// EchoesSize returns the bytes that echoes take in an entry.
func EchoesSize(echoes []Echo) (size int) {
	for i := range echoes {
		size += echoFixedBytes + len(echoes[i].Records)
	}
	return size
}

func appendEchoes(dst []byte, echoes []Echo) []byte {
	le := binary.LittleEndian
	for _, e := range echoes {
		dst = le.AppendUint32(append(dst, echoTag, e.Part), e.Partition)
		dst = append(le.AppendUint32(dst, uint32(len(e.Records))), e.Records...)
	}
	return dst
}

func (f *Fields) isAtEcho() bool { return len(f.Rest) > 0 && f.Rest[0] == echoTag }

// decodeEchoes reads the rest of the body of h.
func (h *Batch) decodeEchoes(f *Fields) {
	for f.isAtEcho() && !f.Short {
		f.Take(1)
		e := Echo{Part: f.U8(), Partition: f.U32()}
		size := f.U32()
		e.Pos = h.Pos + h.Len - uint32(len(f.Rest))
		e.Records = f.Take(int(size))
		f.Short = f.Short || int(e.Part) >= len(h.Parts) || size == 0
		h.Echoes = append(h.Echoes, e)
	}
}
