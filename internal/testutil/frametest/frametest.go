// Package frametest lets tests search files and entries for records that may be compressed.
package frametest

import (
	"bytes"
	"slices"

	"github.com/klauspost/compress/zstd"
)

// magic begins each Zstandard frame.
var magic = []byte{0x28, 0xb5, 0x2f, 0xfd}

// Expand returns data, followed by the contents of each Zstandard frame in it. It knows nothing of logd's formats, so it also
// finds a frame that no index lists any more.
func Expand(data []byte) []byte {
	if !bytes.Contains(data, magic) {
		return data
	}
	decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(64<<20)) // only a wrong option fails
	defer decoder.Close()
	all := slices.Clone(data)
	for rest := data; ; rest = rest[len(magic):] {
		at := bytes.Index(rest, magic)
		if at < 0 {
			return all
		}
		rest = rest[at:]
		contents, _ := decoder.DecodeAll(rest, nil) // it fails at whatever follows the frame
		all = append(all, contents...)
	}
}
