package standalone

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseTokensIgnoresLayout(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	layouts := []string{"%s\n", "%s\r\n", "\n \t%s \n", "%q\n"}
	for range 200 {
		var text []byte
		var want []string
		for i := range 1 + r.IntN(4) {
			want = append(want, fmt.Sprintf("%016x+/=", r.Uint64()))
			text = fmt.Appendf(text, layouts[r.IntN(len(layouts))], want[i])
		}
		got, err := parseTokens(text)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func FuzzParseTokens(f *testing.F) {
	for _, seed := range []string{"", "SECRET", "SECRET with spaces in it", "0123456789abcdef\r\n", strings.Repeat("SECRET", 200)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		tokens, err := parseTokens(text)
		if err != nil {
			require.NotContains(t, err.Error(), "SECRET")
			return
		}
		require.NotEmpty(t, tokens)
		for _, token := range tokens {
			require.Regexp(t, `^[!-~]{16,}$`, token)
		}
	})
}
