package kafka

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestTheTokenOfABearerMessage(t *testing.T) {
	for message, want := range map[string]string{
		"n,,\x01auth=Bearer abc\x01\x01":                          "abc",
		"n,a=ann,\x01host=h\x01auth=bearer  abc\n\x01k=v\x01\x01": "abc",
		"n,a=auth=Bearer abc,\x01\x01":                            "",
		"n,,\x01k=auth=Bearer abc\x01\x01":                        "",
		"n,,\x01auth=Basic abc\x01\x01":                           "",
		"\x01":                                                    "",
		"":                                                        "",
	} {
		require.Equal(t, want, tokenIn(saslBearer, message), "%q", message)
	}
}

func checkTokenIn(t *testing.T, message string) {
	for _, mechanism := range []string{saslPlain, saslBearer} {
		token := tokenIn(mechanism, message)
		require.Contains(t, message, token)
		require.Equal(t, strings.TrimSpace(token), token)
	}
	require.NotContains(t, tokenIn(saslBearer, message), "\x01", "an extension is no part of the token")
}

func TestATokenIsAPartOfItsMessage(t *testing.T) {
	pieces := []string{"\x00", "\x01", "n,,", "auth=", "Bearer ", " ", "abc", "\xff"}
	random := rand.New(rand.NewPCG(testutil.Seed(t, "SEED", 1), 0))
	for range 2000 {
		var message strings.Builder
		for range random.IntN(10) {
			message.WriteString(pieces[random.IntN(len(pieces))])
		}
		checkTokenIn(t, message.String())
	}
}

func FuzzTokenIn(f *testing.F) {
	f.Add("n,,\x01auth=Bearer abc\x01\x01")
	f.Add("\x00ann\x00abc")
	f.Fuzz(checkTokenIn)
}
