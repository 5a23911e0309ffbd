package groupview

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

func TestTextsAndAssignmentsAreBounded(t *testing.T) {
	require.Equal(t, "007 <b>é\uFFFD", asText("007 <b>é\xff"))
	long := asText("a" + strings.Repeat("é", 500) + "z")
	require.Regexp(t, "^aé+…é+z$", long)
	require.True(t, utf8.ValidString(long) && len(long) <= maxTextBytes)

	topics := byTopic([]partition{{"a", 0}, {"a", 2}, {"b", 1}}, 1)
	require.Len(t, topics, 1)
	require.Equal(t, []uint32{0, 2}, topics[0].Partitions)
}
