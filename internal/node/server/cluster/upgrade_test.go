package cluster_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server/cluster"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// waitingLeader leads a cluster whose migration waits for an operator.
type waitingLeader struct {
	cluster.Raft

	effects     []string
	hasSwitched bool
}

func (l *waitingLeader) View() replica.View       { return replica.View{Migration: "it waits"} }
func (l *waitingLeader) Topics() *catalog.Catalog { return catalog.New(nil) }

func (l *waitingLeader) CheckUpgrade(context.Context) ([]string, error) { return l.effects, nil }

func (l *waitingLeader) Upgrade(context.Context) error {
	l.hasSwitched = true
	return nil
}

func TestOnlyACommandThatShowsTheEffectsConfirmsThem(t *testing.T) {
	widens := []string{`The policy's lines for "shop-*" will give access`}
	for name, c := range map[string]struct {
		effects             []string
		req                 *nodev1.UpgradeRequest
		isRefused, switches bool
	}{
		"an old command":                  {effects: widens, req: &nodev1.UpgradeRequest{}, isRefused: true},
		"an old command, without effects": {req: &nodev1.UpgradeRequest{}, switches: true},
		"a dry run":                       {effects: widens, req: &nodev1.UpgradeRequest{DryRun: true}},
		"this release's command":          {effects: widens, req: &nodev1.UpgradeRequest{ShowsEffects: true}, switches: true},
	} {
		leader := &waitingLeader{effects: c.effects}
		_, err := (&cluster.Members{Replica: leader}).Upgrade(t.Context(), c.req)
		if c.isRefused {
			require.ErrorContains(t, err, "a logd of the nodes' version", name)
		} else {
			require.NoError(t, err, name)
		}
		require.Equal(t, c.switches, leader.hasSwitched, name)
	}
}
