package membership

import (
	"crypto/sha256"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// eachFlip calls check with a file that holds text with one flipped bit, for every bit.
func eachFlip(t *testing.T, text []byte, check func(path string)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	for bit := range 8 * len(text) {
		flipped := slices.Clone(text)
		flipped[bit/8] ^= 1 << (bit % 8)
		require.NoError(t, os.WriteFile(path, flipped, 0o600))
		check(path)
	}
}

func TestAFlippedBitInTheKeyringLosesNoConfiguredKey(t *testing.T) {
	first, second := sha256.Sum256([]byte("first")), sha256.Sum256([]byte("second"))
	keys := [][]byte{first[:], second[:]}
	text, err := json.Marshal(keys)
	require.NoError(t, err)
	eachFlip(t, text, func(path string) {
		ring, err := openKeyring(Config{Key: keys[0], OtherKeys: keys[1:], KeyringPath: path}, hclog.NewNullLogger())
		require.NoError(t, err)
		require.Equal(t, keys, ring.GetKeys())
	})
}

func TestAFlippedBitInTheSnapshotLosesAtMostTwoMembers(t *testing.T) {
	text := "alive: a 127.0.0.1:1000\nalive: b 127.0.0.1:2000\nalive: c 127.0.0.1:3000\nalive: d 127.0.0.1:4000\n"
	eachFlip(t, []byte(text), func(path string) {
		remembered, _, err := openSnapshot(path, "self", "127.0.0.1:9", "", hclog.NewNullLogger())
		require.NoError(t, err)
		require.GreaterOrEqual(t, len(remembered), 2) // a flipped line end joins two lines
	})
}
