package commitlog

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzCorrectOneByte(f *testing.F) {
	random := rand.NewChaCha8([32]byte{})
	for size := 1; size < 1<<16; size += size/2 + 1 {
		data := make([]byte, size)
		_, _ = random.Read(data)
		f.Add(data, uint16(random.Uint64()), byte(random.Uint64()))
	}
	f.Fuzz(func(t *testing.T, data []byte, at uint16, change byte) {
		require.Nil(t, correctOneByte(data, crc(data)))
		if len(data) == 0 || len(data) > 1<<16 || change == 0 { // larger payloads may have two solutions
			return
		}
		corrupt := bytes.Clone(data)
		corrupt[int(at)%len(data)] ^= change
		require.Equal(t, data, correctOneByte(corrupt, crc(data)))
	})
}
