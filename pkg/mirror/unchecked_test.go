package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPromotedCopyIsUncheckedOnceItDropsItsLastCopiedRecord(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("idle", 1) // a topic remembers the time of its last record
	_, err := a.Topic("empty").Create(ctx, 0)
	require.NoError(t, err)
	restore := copyThree(a, b, "orders")
	forcePromote(a, b)
	restore()
	a.produce("orders", 2) // the target never gets these
	b.produce("orders", 1)
	b.produce("empty", 1)
	b.expire("orders", "idle")

	check := func(s Status, err error) {
		t.Helper()
		require.NoError(t, err)
		require.False(t, s.IsComplete())
		require.Equal(t, []string{"orders"}, s.Unchecked)
		require.Empty(t, s.Problems, "an unchecked copy is not listed as a problem, which would change the exit code")
	}
	m := newMirror(a, b)
	check(m.Seal(ctx))
	check(m.Status(ctx, ""))
	check(m.Promote(ctx, "", false))
}

func TestACopyIsUncheckedWhileTheSourceLacksItsLastRecord(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	require.Empty(t, mirrorOnce(a, b).Unchecked)
	a.expire("orders")
	a.produce("orders", 1)
	s, err := newMirror(a, b).Status(ctx, "")
	require.NoError(t, err)
	require.Equal(t, []string{"orders"}, s.Unchecked)
	require.Empty(t, s.Problems)
}
