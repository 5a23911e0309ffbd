// Package zkwiretest reads the frames of ZooKeeper's protocol for fake servers. It is not part of zktest, because the
// exported names of that package are public API.
package zkwiretest

import (
	"encoding/binary"
	"io"
)

// Read returns the body of the next frame, or nil at the end.
func Read(r io.Reader) []byte {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil
	}
	body := make([]byte, min(binary.BigEndian.Uint32(head[:]), 1<<20))
	if _, err := io.ReadFull(r, body); err != nil {
		return nil
	}
	return body
}
