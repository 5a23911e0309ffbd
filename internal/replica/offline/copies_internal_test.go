package offline

import (
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A torn tail hides no earlier id, and adds only its own whole ids.
func FuzzCopyIDs(f *testing.F) {
	random := rand.NewChaCha8([32]byte{1})
	for size := range 2*sha256.Size + 2 {
		tail := make([]byte, size)
		_, _ = random.Read(tail) // it never fails
		f.Add(tail)
	}
	f.Fuzz(func(t *testing.T, tail []byte) {
		id := sha256.Sum256(tail)
		ids := parseCopyIDs(slices.Concat(id[:], tail))
		require.True(t, ids[id])
		require.LessOrEqual(t, len(ids), 1+len(tail)/sha256.Size)
	})
}
