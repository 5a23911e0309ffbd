package main

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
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
	require.Equal(t, result{0, "==> The cluster already has format 7\n", ""}, logd(t, "", "operator", "upgrade", "-data-dir", opt.Dir))
	require.Contains(t, logd(t, "", "operator", "upgrade", "-address", c.Proxy()).stderr, "upgrade -data-dir")
	require.Regexp(t, `Format\W+7\n`, logd(t, "", "status", "-admin", c.Nodes()[0].Agent().AdminAddr()).stdout)
}

// serveLeader serves the only node of a cluster in that format, and returns the command line that switches it.
func serveLeader(t *testing.T, leader nodev1.NodeServer, view *nodev1.ClusterView, format uint32) []string {
	const id = "n1.00000001"
	addr := serve(t, func(s *grpc.Server) { nodev1.RegisterNodeServer(s, leader) })
	proto.Merge(view, &nodev1.ClusterView{NodeId: id, LeaderId: id, Ready: true, Format: format, Protocol: protocol.Oldest, Peers: []*nodev1.Peer{{Id: id, RpcAddr: addr, Voter: true}}})
	return []string{"operator", "upgrade", "-address", addr}
}

func TestUpgradeSwitchesOnlyWhenConfirmed(t *testing.T) {
	leader := newChangingLeader(slices.Repeat([]uint32{protocol.Current}, 6))
	command := serveLeader(t, leader, leader.view, protocol.Oldest)
	require.Equal(t, "==> The cluster can switch from format 6 to format 7; nothing was changed\n", logd(t, "", append(command, "-dry-run")...).stdout)
	require.JSONEq(t, `{"previous_format": 6, "format": 7, "dry_run": true}`, logd(t, "", append(command, "-dry-run", "-format", "json")...).stdout)
	require.Equal(t, 1, logd(t, "no\n", command...).code)
	require.False(t, leader.hasSwitched.Load())

	require.Contains(t, logd(t, "upgrade\n", command...).stdout, "switched permanently to format 7")
	require.True(t, leader.hasSwitched.Load())
}

func TestUpgradeNamesWhatTheSwitchAffects(t *testing.T) {
	leader := newChangingLeader(slices.Repeat([]uint32{protocol.Current}, 6))
	leader.effects = []string{"One.", "Two."}
	command := serveLeader(t, leader, leader.view, protocol.Oldest)
	const list = "What the switch affects:\n  - One.\n  - Two.\n"
	require.Contains(t, logd(t, "", append(command, "-dry-run")...).stdout, list)
	require.Contains(t, logd(t, "", append(command, "-dry-run", "-format", "json")...).stdout, `"Two."`)
	declined := logd(t, "no\n", command...)
	require.Contains(t, declined.stdout+declined.stderr, list)
	require.Contains(t, logd(t, "", append(command, "-yes")...).stdout, list)
}

// The usual advice, to upgrade the leader, would leave no node that serves the cluster.
func TestUpgradeLeavesAnOlderFormatToTheLastRelease(t *testing.T) {
	leader := newChangingLeader([]uint32{protocol.Oldest})
	got := logd(t, "", append(serveLeader(t, leader, leader.view, protocol.Oldest-1), "-yes")...)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "the cluster has format 5, and a rolling upgrade begins in format 6")
	require.False(t, leader.hasSwitched.Load())
}

// changingLeader reports the next of its formats in each call, as if another version took over between the calls.
type changingLeader struct {
	fakeNode
	formats     chan uint32
	hasSwitched atomic.Bool
	effects     []string
}

func newChangingLeader(formats []uint32) *changingLeader {
	l := &changingLeader{fakeNode: fakeNode{view: new(nodev1.ClusterView)}, formats: make(chan uint32, len(formats))}
	for _, format := range formats {
		l.formats <- format
	}
	close(l.formats)
	return l
}

func (l *changingLeader) Upgrade(_ context.Context, req *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	if !req.GetDryRun() {
		l.hasSwitched.Store(true)
	}
	return &nodev1.UpgradeResponse{PreviousFormat: l.view.GetFormat(), Format: <-l.formats, Effects: l.effects}, nil
}

func TestUpgradeSwitchesOnlyToThePlannedFormat(t *testing.T) {
	const newest = protocol.Current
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
			leader := newChangingLeader(c.formats)
			got := logd(t, "", append(serveLeader(t, leader, leader.view, protocol.Oldest), "-yes")...)
			require.Equal(t, 1, got.code)
			require.Empty(t, got.stdout)
			require.Contains(t, got.stderr, c.want)
			require.Equal(t, c.hasSwitched, leader.hasSwitched.Load())
		})
	}
}
