package record_test

import (
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestKeyBelongsToPrincipalAndID(t *testing.T) {
	key := func(principal, id string) record.Key {
		k, err := record.KeyOf(principal, []string{id})
		require.NoError(t, err)
		return k
	}
	sum := sha256.Sum256([]byte("3:app1")) // existing logs store these keys, so the formula must not change
	require.Equal(t, record.Key(sum[:16]), key("app", "1"))
	require.NotEqual(t, key("app", "1"), key("ap", "p1"))
	long := strings.Repeat("x", 512)
	sum = sha256.Sum256([]byte("512:" + long + long))
	require.Equal(t, record.Key(sum[:16]), key(long, long))

	none, err := record.KeyOf("app", nil)
	require.NoError(t, err)
	require.Zero(t, none)
	for _, ids := range [][]string{{""}, {"1", "2"}, {long + "x"}} {
		_, err := record.KeyOf("app", ids)
		require.EqualError(t, err, "logd-request-id: must be exactly one value of 1 to 512 bytes")
	}
}
