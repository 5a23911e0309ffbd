package burst_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/rpc/burst"
)

// checkParse requires that data is refused, or is exactly the encoding of the messages that it yields.
func checkParse(t *testing.T, data []byte) (ok bool) {
	parsed, ok := burst.Parse(nil, data)
	if !ok {
		return false
	}
	defer parsed.Free()
	var b burst.Builder
	for _, message := range contents(parsed) {
		add(&b, []byte(message))
	}
	require.Equal(t, parsed.Count(), b.Count())
	require.Equal(t, string(data), string(encoded(&b)))
	return true
}

func encoded(b *burst.Builder) []byte {
	m := b.Take()
	defer m.Free()
	data := m.Encode()
	defer data.Free()
	return data.Materialize()
}

func TestParseTakesOnlyWholeMessages(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		var b burst.Builder
		for range 1 + random.IntN(4) {
			add(&b, make([]byte, random.IntN(20)))
		}
		data := encoded(&b)
		require.True(t, checkParse(t, data))
		require.False(t, checkParse(t, data[:len(data)-1]))
		data[random.IntN(len(data))] = byte(random.IntN(256))
		checkParse(t, data)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 1, 'a', 0, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, data []byte) { checkParse(t, data) })
}
