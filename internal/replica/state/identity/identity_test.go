package identity_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestNodeIDs(t *testing.T) {
	long := strings.Repeat("n", identity.MaxNodeID-1-identity.SuffixLen)
	for id, name := range map[string]string{
		"node-1.0123abcd":           "node-1",
		"a.b.0123abcd":              "a.b",
		long + ".0123abcd":          long,
		long + "n.0123abcd":         "",
		".0123abcd":                 "",
		"node-1":                    "",
		"node-1.0123ABCD":           "",
		"node-1.0123abcg":           "",
		"node-1.0123abc":            "",
		"node-1-0123abcd":           "",
		"node-1.0123abcd\n":         "",
		"":                          "",
		"node-1.0123abcd.":          "",
		"node-1.0123abcd.0123abcd ": "",
	} {
		require.Equal(t, name, identity.NameOf(id), "%q", id)
		var invalid *record.InvalidError
		if err := identity.CheckNode(id); name == "" {
			require.ErrorAs(t, err, &invalid, "%q", id)
		} else {
			require.NoError(t, err, "%q", id)
		}
	}
}

func TestClusterIDs(t *testing.T) {
	const uuid = "01234567-89ab-cdef-0123-456789abcdef"
	require.NoError(t, identity.CheckCluster(uuid))
	for _, other := range []string{"", strings.ToUpper(uuid), "{" + uuid + "}", uuid[:35], uuid + "0", strings.ReplaceAll(uuid, "-", "0"), uuid[:35] + "g"} {
		var invalid *record.InvalidError
		require.ErrorAs(t, identity.CheckCluster(other), &invalid, "%q", other)
	}
}
