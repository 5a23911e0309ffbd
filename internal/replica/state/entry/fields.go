package entry

import "encoding/binary"

// Fields reads little-endian fields, of entries and of checkpoints. A read past the end returns zeros
// and sets Short.
type Fields struct {
	Rest  []byte
	Short bool
}

// Take returns the next n bytes, without a copy.
func (f *Fields) Take(n int) []byte {
	if f.Short || n < 0 || n > len(f.Rest) {
		f.Short = true
		// Callers index the result before they look at Short, so it is as long as the longest fixed field.
		return make([]byte, requestIDBytes)
	}
	p := f.Rest[:n:n]
	f.Rest = f.Rest[n:]
	return p
}

// U8 returns the next byte.
func (f *Fields) U8() byte { return f.Take(1)[0] }

// U32 returns the next 4 bytes as a number.
func (f *Fields) U32() uint32 { return binary.LittleEndian.Uint32(f.Take(4)) }

// U64 returns the next 8 bytes as a number.
func (f *Fields) U64() uint64 { return binary.LittleEndian.Uint64(f.Take(8)) }

// ID returns the next 16 bytes.
func (f *Fields) ID() [16]byte { return [16]byte(f.Take(16)) }

// Name returns the text that AppendName wrote.
func (f *Fields) Name() string { return string(f.Take(int(f.U8()))) }

// IsDone reports whether the reads took exactly the bytes that were there.
func (f *Fields) IsDone() bool { return !f.Short && len(f.Rest) == 0 }

// AppendName appends a text of at most 255 bytes, prefixed with its length.
func AppendName(dst []byte, name string) []byte { return append(append(dst, byte(len(name))), name...) }

// AppendU64 appends 8 bytes for each value.
func AppendU64(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.LittleEndian.AppendUint64(dst, v)
	}
	return dst
}
