package cluster

import (
	"context"

	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// Upgrade switches the cluster to the newest format, or only checks that it could.
func (m *Members) Upgrade(ctx context.Context, req *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	// While a migration waits, no node counts as the leader. The replica then decides whether this one may switch.
	if err := m.checkLeader(); err != nil && m.Replica.View().Migration == "" {
		return nil, err
	}
	resp := &nodev1.UpgradeResponse{PreviousFormat: uint32(m.Replica.Topics().Format()), Format: replica.Format}
	if !req.GetDryRun() {
		return resp, m.Replica.Upgrade(ctx)
	}
	effects, err := m.Replica.CheckUpgrade(ctx)
	resp.Effects = effects
	return resp, err
}
