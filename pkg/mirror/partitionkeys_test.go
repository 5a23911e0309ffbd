package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/client"
)

// K4
func TestNoDeletedKeyComesBackInACopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.setKeys("k", client.KeysNewest)
	a.grow("k", 3)
	a.put("k:2", "early")
	a.put("k:1", "-early trimmed")
	a.put("k:0", "-trimmed up")
	a.put("k:1", "up down deleted")
	a.put("k:0", "down -deleted")
	must(a.Topic("k:0").Trim(ctx, 1))
	mirrorOnce(a, b)
	must(newMirror(a, b).Promote(ctx, "", false))
	b.restart()

	b.requireDeleted("k", "deleted")
	b.requireDeleted("k", "early")
	require.EqualValues(t, 1, *must(b.Topic("k").Key("up").Find(ctx)).Partition)
	require.EqualValues(t, 0, *must(b.Topic("k").Key("down").Find(ctx)).Partition)
	b.requireDeleted("k", "trimmed")
}
