package zktest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/discovery/zk"
)

// MemberJSON returns the data of the serverset member for addr.
func MemberJSON(t testing.TB, addr string) string {
	t.Helper()
	m, err := zk.NewMember(addr)
	require.NoError(t, err)
	data, err := m.Data()
	require.NoError(t, err)
	return string(data)
}
