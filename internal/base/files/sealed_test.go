package files_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/files"
)

// The standard test vector of CRC-32C: the checksum of "123456789" is e3069283.
const line, file = "123456789", "123456789\ne3069283\n"

func TestAFileOpensAsItIsWrittenAndAsAnEditorSavesIt(t *testing.T) {
	require.Equal(t, file, string(files.Seal([]byte(line))))
	for _, saved := range []string{file, "\ufeff" + file, "\ufeff123456789\r\ne3069283\r\n"} {
		got, ok := files.Unseal([]byte(saved))
		require.True(t, ok, "%q", saved)
		require.Equal(t, line, string(got))
	}
}

func TestACorruptFileDoesNotOpen(t *testing.T) {
	damaged := [][]byte{[]byte(file + "\n"), []byte(file + file)}
	for i := range len(file) {
		damaged = append(damaged, []byte(file[:i]))
		for bit := range 8 {
			flipped := bytes.Clone([]byte(file))
			flipped[i] ^= 1 << bit
			damaged = append(damaged, flipped)
		}
	}
	for _, b := range damaged {
		_, ok := files.Unseal(b)
		require.False(t, ok, "%q", b)
	}
}
