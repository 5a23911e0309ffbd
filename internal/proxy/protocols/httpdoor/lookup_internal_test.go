package httpdoor

import (
	"encoding/json"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func FuzzLookupKeys(f *testing.F) {
	f.Add([]byte(`["a",1,null,[],{"base64":"AP8="}]`))
	random := rand.NewChaCha8([32]byte{})
	for n := range 20 {
		key := make([]byte, n)
		_, _ = random.Read(key)
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		if _, err := parseLookupKeys(input); err == nil {
			require.True(t, json.Valid(input))
		}
		list, err := json.Marshal([]any{bytesToJSON(input)})
		require.NoError(t, err)
		keys, err := parseLookupKeys(list)
		require.NoError(t, err)
		require.Equal(t, string(input), string(keys[0]), "a key from a response finds its record")
	})
}
