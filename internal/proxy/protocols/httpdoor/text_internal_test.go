package httpdoor

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Splitting text removes nothing but line ends.
func FuzzTextLines(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 2))
	for size := range 50 {
		text := make([]byte, size)
		for i := range text {
			text[i] = "a \r\n\xff"[random.IntN(5)]
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var joined strings.Builder
		for line, err := range splitText(text) {
			require.NoError(t, err)
			require.NotContains(t, string(line), "\n")
			joined.WriteString(string(line) + "\n")
		}
		require.Equal(t, strings.ReplaceAll(strings.TrimSuffix(string(text), "\n")+"\n", "\r\n", "\n"), joined.String())
	})
}
