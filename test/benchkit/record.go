package benchkit

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
)

// Record is the value that a client writes. It is incompressible and differs for each write.
type Record []byte

// NewRecord returns a record of size bytes, which must be at least 8. Each client gets different bytes.
func NewRecord(client, size int) Record {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], uint64(client))
	r := make(Record, size)
	_, _ = rand.NewChaCha8(seed).Read(r) // never fails
	return r
}

// Next turns r into the client's next record.
func (r Record) Next() {
	binary.LittleEndian.PutUint64(r, binary.LittleEndian.Uint64(r)+1)
}

// Sizes are the sizes of records that commands measure with.
var Sizes = []int{100, 1024}

// SizeName formats a size for the name of a goal.
func SizeName(size int) string {
	if size >= 1<<10 {
		return fmt.Sprintf("%dKiB", size>>10)
	}
	return fmt.Sprintf("%dB", size)
}
