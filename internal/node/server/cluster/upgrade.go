package cluster

import (
	"context"

	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Upgrade switches the cluster to the newest format, or only checks that it could.
func (m *Members) Upgrade(ctx context.Context, req *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	// While a migration waits, no node counts as the leader. The replica then decides whether this one may switch.
	if m.Replica.View().Migration == "" {
		if err := m.checkLeader(); err != nil {
			return nil, err
		}
	}
	resp := &nodev1.UpgradeResponse{PreviousFormat: uint32(m.Replica.Topics().Format()), Format: replica.Format}
	effects, err := m.Replica.CheckUpgrade(ctx)
	switch {
	case err != nil:
		return nil, err
	case req.GetDryRun():
		resp.Effects = effects
		return resp, nil
	case len(effects) > 0 && !req.GetShowsEffects():
		// The switch may widen a permission permanently, and the command of v0.5.0 would confirm that unseen.
		return nil, apierr.Failed{Why: "nothing was changed: the switch changes rules that this cluster uses, and this command may be too old " +
			"to show them; run logd operator upgrade with a logd of the nodes' version"}
	}
	return resp, m.Replica.Upgrade(ctx)
}
