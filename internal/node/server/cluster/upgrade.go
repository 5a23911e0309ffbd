package cluster

import (
	"context"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// Upgrade switches the cluster to the newest format, or only checks that it could.
func (m *Members) Upgrade(ctx context.Context, req *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	if err := m.checkLeader(); err != nil {
		return nil, err
	}
	resp := &nodev1.UpgradeResponse{PreviousFormat: uint32(m.Replica.Topics().Format()), Format: replica.Format}
	if !req.GetDryRun() {
		return resp, m.Replica.Upgrade(ctx)
	}
	if err := m.Replica.CheckUpgrade(ctx); err != nil || resp.PreviousFormat == resp.Format {
		return resp, err
	}
	resp.Effects = m.effectsOfSwitch(call.CallerOf(ctx))
	return resp, nil
}
