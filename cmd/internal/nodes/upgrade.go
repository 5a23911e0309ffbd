package nodes

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/apierr"
)

// A request to upgrade names no format: a leader checks for, and switches to, the newest one of its own version. During a
// rolling upgrade the leader may be older than this command. So the command finds out what the leader would do, and asks for
// the switch only if that is what the user wants.

// PlanUpgrade returns the cluster's format and the one to which Upgrade can switch it. It changes nothing. If a member is too
// old for this version's format or does not respond, the error names it.
func PlanUpgrade(ctx context.Context, connect *cli.Connect) (plan *nodev1.UpgradeResponse, err error) {
	err = onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		plan, err = planUpgrade(ctx, connect, view, leader)
		return err
	})
	return plan, err
}

// Upgrade switches the cluster to the format that PlanUpgrade has returned.
func Upgrade(ctx context.Context, connect *cli.Connect, format uint32) error {
	return onLeader(ctx, connect, func(ctx context.Context, view *nodev1.ClusterView, leader nodev1.NodeClient) error {
		// Another version may lead by now, since the user can take any time to confirm the plan.
		plan, err := planUpgrade(ctx, connect, view, leader)
		if err != nil {
			return err
		}
		if plan.GetFormat() != format {
			return fmt.Errorf("%s leads now, and would switch to format %d instead of %d; nothing was changed: run this command again",
				view.GetLeaderId(), plan.GetFormat(), format)
		}
		done, err := leader.Upgrade(ctx, &nodev1.UpgradeRequest{ShowsEffects: true})
		if err == nil && done.GetFormat() != format {
			return fmt.Errorf("the cluster has format %d instead of %d, since %s has just restarted with another version: run this command again",
				done.GetFormat(), format, view.GetLeaderId())
		}
		return err
	})
}

func planUpgrade(ctx context.Context, connect *cli.Connect, view *nodev1.ClusterView, leader nodev1.NodeClient) (*nodev1.UpgradeResponse, error) {
	plan, err := leader.Upgrade(ctx, &nodev1.UpgradeRequest{DryRun: true})
	switch {
	case err != nil, plan.GetFormat() >= protocol.Current:
		return plan, err
	case plan.GetPreviousFormat() < protocol.Oldest: // a rolling restart would leave no node that serves this format
		return nil, apierr.Failed{Why: fmt.Sprintf("the cluster has format %d, and a rolling upgrade begins in format %d: "+
			"first run logd operator upgrade with the logd of its leader's release", plan.GetPreviousFormat(), protocol.Oldest)}
	}
	return nil, refusalUnderOldLeader(ctx, connect, view)
}

// refusalUnderOldLeader asks the members for their formats, and returns the error that a leader of this version would.
func refusalUnderOldLeader(ctx context.Context, connect *cli.Connect, view *nodev1.ClusterView) error {
	refusal := &replica.FormatError{Format: protocol.Current}
	for _, p := range askPeers(ctx, connect, view) {
		switch {
		case p.Leader:
			refusal.Old = append(refusal.Old, p.ID+" (the leader)")
		case p.SelfReport == nil:
			refusal.Silent = append(refusal.Silent, p.ID)
		case p.Format < protocol.Current:
			refusal.Old = append(refusal.Old, p.ID)
		}
	}
	return apierr.Failed{Why: refusal.Error()}
}
