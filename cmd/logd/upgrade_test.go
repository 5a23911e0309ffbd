package main

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/devcluster"
)

func TestUpgradeFindsADevCluster(t *testing.T) {
	t.Parallel()
	opt := devOptions(t)
	opt.Dir, opt.Nodes = t.TempDir(), 1
	c, err := devcluster.Start(opt)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	waitClusterReady(t, c)
	require.Equal(t, result{0, "==> The cluster already has format 5\n", ""}, logd(t, "", "operator", "upgrade", "-data-dir", opt.Dir))
	require.Contains(t, logd(t, "", "operator", "upgrade", "-address", c.Proxy()).stderr, "upgrade -data-dir")
	require.Regexp(t, `Format\W+5\n`, logd(t, "", "status", "-admin", c.Nodes()[0].Agent().AdminAddr()).stdout)
}

// olderLeader is the only node of a cluster of an older release.
type olderLeader struct {
	fakeNode
	canSwitch bool
	format    atomic.Uint32
}

func (l *olderLeader) Upgrade(ctx context.Context, req *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	if !l.canSwitch {
		return l.fakeNode.Upgrade(ctx, req)
	}
	previous := l.format.Load()
	if !req.GetDryRun() {
		l.format.Store(3)
	}
	return &nodev1.UpgradeResponse{PreviousFormat: previous, Format: 3}, nil
}

// start serves in format 2, and returns the command line that switches it.
func (l *olderLeader) start(t *testing.T) []string {
	l.format.Store(2)
	l.view = &nodev1.ClusterView{LeaderId: "n1.00000001"}
	addr := serve(t, func(s *grpc.Server) { nodev1.RegisterNodeServer(s, l) })
	l.view.Peers = []*nodev1.Peer{{Id: "n1.00000001", RpcAddr: addr, Voter: true}}
	return []string{"operator", "upgrade", "-address", addr}
}

func TestUpgradeSwitchesAnOlderClusterOnlyWhenConfirmed(t *testing.T) {
	leader := &olderLeader{canSwitch: true}
	command := leader.start(t)
	require.Contains(t, logd(t, "", append(command, "-dry-run")...).stdout, "can switch from format 2 to format 3")
	require.Equal(t, 1, logd(t, "no\n", command...).code)
	require.EqualValues(t, 2, leader.format.Load())

	require.Contains(t, logd(t, "upgrade\n", command...).stdout, "switched permanently to format 3")
	require.EqualValues(t, 3, leader.format.Load())
}

func TestUpgradeNamesBothWaysIfTheLeaderCannotSwitch(t *testing.T) {
	got := logd(t, "", new(olderLeader).start(t)...)
	require.Equal(t, 1, got.code)
	require.Regexp(t, "n1.00000001.*to v0.3.0.*or stop all nodes", got.stderr)
}

// changingLeader reports the next of its formats in each call, as if another version took over between the calls.
type changingLeader struct {
	fakeNode
	formats     chan uint32
	hasSwitched atomic.Bool
}

func (l *changingLeader) Upgrade(_ context.Context, req *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	if !req.GetDryRun() {
		l.hasSwitched.Store(true)
	}
	return &nodev1.UpgradeResponse{PreviousFormat: replica.OldestFormat, Format: <-l.formats}, nil
}

func TestUpgradeSwitchesOnlyToThePlannedFormat(t *testing.T) {
	const newest = replica.Format
	for name, c := range map[string]struct {
		formats     []uint32 // at the plan, after the confirmation, and at the switch
		want        string
		hasSwitched bool
	}{
		"an old leader":                         {formats: []uint32{newest - 1}, want: "upgrade n1.00000001 (the leader)"},
		"an old leader after the confirmation":  {formats: []uint32{newest, newest - 1}, want: "upgrade n1.00000001 (the leader)"},
		"a newer leader after the confirmation": {formats: []uint32{newest, newest + 1}, want: "nothing was changed"},
		"an old leader at the last moment":      {formats: []uint32{newest, newest, newest - 1}, want: "run this command again", hasSwitched: true},
	} {
		t.Run(name, func(t *testing.T) {
			leader := &changingLeader{formats: make(chan uint32, len(c.formats))}
			for _, format := range c.formats {
				leader.formats <- format
			}
			close(leader.formats)
			leader.view = &nodev1.ClusterView{LeaderId: "n1.00000001"}
			addr := serve(t, func(s *grpc.Server) { nodev1.RegisterNodeServer(s, leader) })
			leader.view.Peers = []*nodev1.Peer{{Id: "n1.00000001", RpcAddr: addr, Voter: true}}

			got := logd(t, "", "operator", "upgrade", "-address", addr, "-yes")
			require.Equal(t, 1, got.code)
			require.Empty(t, got.stdout)
			require.Contains(t, got.stderr, c.want)
			require.Equal(t, c.hasSwitched, leader.hasSwitched.Load())
		})
	}
}

// guardedLeader has topics with settings that begin to apply.
type guardedLeader struct{ fakeNode }

func (*guardedLeader) Upgrade(context.Context, *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	return &nodev1.UpgradeResponse{
		PreviousFormat: replica.Format - 1, Format: replica.Format, OmittedTopics: 2,
		AffectedTopics: []*nodev1.UpgradeResponse_Topic{{Name: "orders", Settings: []string{"max.message.bytes=1000"}}},
	}, nil
}

func TestUpgradeFirstNamesTheSettingsThatBeginToApply(t *testing.T) {
	leader := new(guardedLeader)
	leader.view = &nodev1.ClusterView{LeaderId: "n1.00000001"}
	addr := serve(t, func(s *grpc.Server) { nodev1.RegisterNodeServer(s, leader) })
	leader.view.Peers = []*nodev1.Peer{{Id: "n1.00000001", RpcAddr: addr, Voter: true}}
	upgrade := func(stdin string, flags ...string) string {
		return logd(t, stdin, append([]string{"operator", "upgrade", "-address", addr}, flags...)...).stdout
	}
	const list = `(?s)  orders: max.message.bytes=1000\n  and those of 2 more topics\n.*`
	const nulls = `deletes each key whose newest value is null.*`
	require.Regexp(t, list+nulls+"nothing was changed", upgrade("", "-dry-run"))
	require.Regexp(t, list+nulls+"Type upgrade", upgrade("no\n"))
	require.Regexp(t, list+"has switched", upgrade("", "-yes"))
	require.JSONEq(t, `{"previous_format": 4, "format": 5, "dry_run": true, "omitted_topics": 2,
		"affected_topics": [{"name": "orders", "settings": ["max.message.bytes=1000"]}]}`, upgrade("", "-dry-run", "-format", "json"))
}
