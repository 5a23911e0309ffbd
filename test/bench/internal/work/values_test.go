package work

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
)

func TestKindsShrinkAsDocumented(t *testing.T) {
	for kind, want := range map[Kind]float64{JSON: 0.14, Mixed: 0.41, Random: 1} {
		sample := NewValues(Shape{kind, 1024}).Data[:256<<10]
		require.InDelta(t, want, float64(len(compressed.Append(nil, sample)))/float64(len(sample)), 0.03, kind)
	}
}

func TestRereadComparesEachPassFromItsStart(t *testing.T) {
	abc := Values{Shape{Size: 1}, []byte("abc")}
	reread := func(passes ...string) (int, error) {
		return abc.Reread(func(more func([]byte) bool) error {
			letters := passes[0]
			passes = passes[1:]
			for _, letter := range []byte(letters) {
				if !more([]byte{letter}) {
					return nil
				}
			}
			return io.EOF
		}, 4, UpTo(10))
	}
	n, err := reread("abca", "abca", "ab")
	require.NoError(t, err)
	require.Equal(t, 10, n)
	_, err = reread("abca", "abxa")
	require.ErrorContains(t, err, "number 2 differs")
	_, err = reread("abca", "abc")
	require.ErrorIs(t, err, io.EOF)
}
