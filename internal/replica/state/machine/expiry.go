package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
)

// Expiry says by which entries a partition's tombstones had taken effect. A reader that began later has never got the records
// that they delete, so it may miss them. A bookmark has no space for each partition's clean offset, and has one index instead.
//
// Both are 0 for what happened before format 5, which is earlier than any reader that relies on them.
type Expiry struct {
	AgingIndex   uint64 // for the tombstones below Compaction.Aging
	HorizonIndex uint64 // for those below Compaction.Horizon
}

func (e *Expiry) fields(c *row.Codec) {
	row.Int(c, 1, &e.AgingIndex)
	row.Int(c, 2, &e.HorizonIndex)
}

// noteExpiry follows a change of k's compaction, which was old before.
func (m *Machine) noteExpiry(k *Keys, old manifest.Compaction) {
	if m.Format() < entry.Format5 {
		return
	}
	switch e := &k.Expiry; {
	case k.Horizon <= old.Horizon:
	case k.Horizon <= old.Aging:
		e.HorizonIndex = max(e.HorizonIndex, e.AgingIndex)
	default: // as in a mirror's copy, which takes the horizon from its source
		e.HorizonIndex = m.Applied
	}
	if k.Aging > old.Aging {
		k.Expiry.AgingIndex = m.Applied
	}
}
