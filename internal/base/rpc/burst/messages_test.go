package burst_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/rpc/burst"
)

func add(b *burst.Builder, message []byte) {
	b.Add(len(message), func(to []byte) []byte { return append(to, message...) })
}

func contents(m burst.Messages) (messages []string) {
	for data := range m.All() {
		messages = append(messages, string(data.ReadOnlyData()))
		data.Free()
	}
	return messages
}

// Each pair of input bytes is the size of a message.
func FuzzBursts(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{0, 0, 0, 0, 0, 1})
	f.Add([]byte{0x3f, 0xfb, 0, 0, 0x3f, 0xf6, 0, 0}) // one message fills a burst, then three fill one together
	f.Add([]byte{0, 9, 0xff, 0xff, 0, 9})
	f.Add(bytes.Repeat([]byte{0, 100}, 400))
	f.Fuzz(func(t *testing.T, sizes []byte) {
		var b burst.Builder
		var want []string
		size := 0
		check := func() {
			m := b.Take()
			defer m.Free()
			require.Equal(t, want, contents(m))
			require.Equal(t, len(want), m.Count())
			require.Equal(t, size, m.Bytes())
			wire := size + 5*len(want)
			require.True(t, wire <= burst.MaxBytes || len(want) == 1)
			require.LessOrEqual(t, m.Memory(), 2*wire)
			if len(want) > 0 {
				rest := m.From(len(want) / 2)
				defer rest.Free()
				require.Equal(t, want[len(want)/2:], contents(rest))
			}
			want, size = nil, 0
		}
		for i := 0; i+1 < len(sizes); i += 2 {
			message := bytes.Repeat([]byte{byte(i)}, int(sizes[i])<<8|int(sizes[i+1]))
			if !b.HasRoomFor(len(message)) {
				check()
			}
			add(&b, message)
			want, size = append(want, string(message)), size+len(message)
		}
		check()
	})
}

func TestAMessageMayExceedItsAnnouncedSize(t *testing.T) {
	var b burst.Builder
	add(&b, []byte("first"))
	long := bytes.Repeat([]byte("x"), 3*burst.MaxBytes)
	b.Add(1, func(to []byte) []byte { return append(to, long...) })
	m := b.Take()
	defer m.Free()
	require.Equal(t, []string{"first", string(long)}, contents(m))
}

func TestASuffixStaysValidAfterItsBurstIsFreed(t *testing.T) {
	var b burst.Builder
	one, other := bytes.Repeat([]byte("1"), 6000), bytes.Repeat([]byte("2"), 6000)
	add(&b, one)
	add(&b, one)
	whole := b.Take()
	rest := whole.From(1)
	defer rest.Free()
	whole.Free()
	add(&b, other) // this would overwrite the remaining message if its memory had been freed
	add(&b, other)
	require.Equal(t, []string{string(one)}, contents(rest))
}
