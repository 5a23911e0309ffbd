package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestServers(t *testing.T) {
	_, addr := startLog(t)
	require.Equal(t, result{0, "ID           ADDRESS         LEADER\nn1.00000001  127.0.0.1:8400  true\nn2.00000002  127.0.0.2:8400  false\n", ""},
		logd(t, "", "servers", "-address", addr))
	require.JSONEq(t, `[{"id":"n1.00000001","address":"127.0.0.1:8400","leader":true},{"id":"n2.00000002","address":"127.0.0.2:8400","leader":false}]`,
		logd(t, "", "servers", "-address", addr, "-format", "json").stdout)
}

// fakeNode is a fake node that serves a fixed cluster view and fixed statistics.
type fakeNode struct {
	nodev1.UnimplementedNodeServer
	view  *nodev1.ClusterView
	stats *nodev1.StatsResponse
}

func (m *fakeNode) WatchCluster(_ *nodev1.WatchClusterRequest, stream nodev1.Node_WatchClusterServer) error {
	if err := stream.Send(m.view); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

func (m *fakeNode) Stats(context.Context, *nodev1.StatsRequest) (*nodev1.StatsResponse, error) {
	return m.stats, nil
}

func TestMembersAndPeers(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	view := &nodev1.ClusterView{LeaderId: "n1.00000001", OffsetsArePositions: true, Ready: true, Format: protocol.Oldest - 1} // too old to change, but not to show
	start := func(name, id, state string, commit uint64) string {
		conf := ca.Source(t, tlsconf.RoleStorage, name).Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleAdmin)
		m := &fakeNode{view: view, stats: &nodev1.StatsResponse{
			NodeId: id, State: state, CommitIndex: commit, Visible: commit * 10, Ready: true, Version: "1.2.3",
		}}
		return serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, m) }, grpc.Creds(credentials.NewTLS(conf)))
	}
	first := start("n1", "n1.00000001", "leader", 100)
	second := start("n2", "n2.00000002", "follower", 99)
	deadAddr := testutil.UnusedAddr(t)
	view.Peers = []*nodev1.Peer{
		{Id: "n1.00000001", RpcAddr: first, Voter: true},
		{Id: "n2.00000002", RpcAddr: second, Voter: true},
		{Id: "n3.00000003", RpcAddr: deadAddr},
		{Id: "n4.00000004"},
		{Id: "n5.00000005", RpcAddr: second},
	}
	admin := ca.Files(t, tlsconf.RoleAdmin, "ops")
	flags := []string{"-address", first, "-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key}

	rows := func(args ...string) [][]string {
		got := logd(t, "", append(args, flags...)...)
		require.Equal(t, 0, got.code, got.stderr)
		var out [][]string
		for l := range strings.Lines(got.stdout) {
			out = append(out, strings.Fields(l))
		}
		return out
	}
	require.Equal(t, [][]string{
		{"ID", "ADDRESS", "STATE", "VOTER", "READY", "NEXT", "OFFSET", "VERSION"},
		{"n1.00000001", first, "leader", "true", "true", "1000", "1.2.3"},
		{"n2.00000002", second, "follower", "true", "true", "990", "1.2.3"},
		{"n3.00000003", deadAddr, "unreachable", "false", "-", "-", "-"},
		{"n4.00000004", "-", "unreachable", "false", "-", "-", "-"},
		{"n5.00000005", second, "unreachable", "false", "-", "-", "-"},
	}, rows("members"))
	require.Equal(t, [][]string{
		{"n1.00000001", first, "leader", "true", "100", "-"},
		{"n2.00000002", second, "follower", "true", "99", "1", "commit"},
		{"n3.00000003", deadAddr, "unreachable", "false", "-", "-"},
	}, rows("operator", "raft", "list-peers")[1:4])

	got := logd(t, "", append([]string{"members", "-format=json"}, flags...)...)
	var members []map[string]any
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &members))
	require.Equal(t, true, members[0]["leader"])
	require.Equal(t, 1000., members[0]["next_offset"])
	require.Equal(t, 0., members[0]["lowest_offset"])
	for i, m := range members[2:] { // unknown values are absent, since a zero could be taken for a real value
		for _, key := range []string{"ready", "draining", "lowest_offset", "next_offset", "commit_index", "version"} {
			require.Contains(t, members[0], key)
			require.NotContains(t, m, key, "%d", i+2)
		}
	}
	require.NotContains(t, members[3], "address")
	require.Contains(t, members[4]["error"], "another node responds there: n2.00000002")
}

// A node that lost its data has another id, and the cluster waits for the old one. Every command that
// shows nodes reports this, with the command to type.
func TestANodeThatIsBackWithoutItsData(t *testing.T) {
	const oldID, newID, advice = "n2.00000002", "n2.aaaaaaaa", "logd operator raft remove-peer n2.00000002 -address "
	ca := tlstest.NewCA(t, "test")
	view := &nodev1.ClusterView{LeaderId: "n1.00000001"}
	conf := ca.Source(t, tlsconf.RoleStorage, "n2").Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleAdmin)
	addr := serve(t, func(srv *grpc.Server) {
		nodev1.RegisterNodeServer(srv, &fakeNode{view: view, stats: &nodev1.StatsResponse{NodeId: newID, State: "idle"}})
	}, grpc.Creds(credentials.NewTLS(conf)))
	view.Peers = []*nodev1.Peer{{Id: oldID, RpcAddr: addr, Voter: true}}
	admin := ca.Files(t, tlsconf.RoleAdmin, "ops")
	flags := []string{"-address", addr, "-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key}
	for _, command := range [][]string{{"members"}, {"operator", "raft", "list-peers"}} {
		got := logd(t, "", append(command, flags...)...)
		require.Equal(t, 0, got.code, got.stderr)
		require.Contains(t, got.stdout, newID)
		require.Contains(t, got.stdout, advice+addr+"\n")
	}
	require.Contains(t, logd(t, "", append([]string{"members", "-format", "json"}, flags...)...).stdout, `"new_id": "`+newID+`"`)

	st := agent.Status{ID: "n1.00000001", Addrs: agent.Addrs{RPC: "0.0.0.0:8400"}, Members: []agent.Member{
		{ID: "n1.00000001", Address: "node1:8400"}, {ID: newID, OldID: oldID},
	}}
	var out bytes.Buffer
	require.NoError(t, writeStatus(cli.Env{Stdout: &out}, st))
	require.Contains(t, out.String(), advice+"node1:8400\n")
}

// A user who runs the command only to see what it does loses no node.
func TestLeaveAnnouncesTheNodeBeforeRemovingIt(t *testing.T) {
	t.Parallel()
	const id = "n1.00000001"
	ca := tlstest.NewCA(t, "test")
	conf := ca.Source(t, tlsconf.RoleStorage, "n1").Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleAdmin)
	view := &nodev1.ClusterView{NodeId: id, LeaderId: id, Protocol: protocol.Current, Format: protocol.Current, Peers: []*nodev1.Peer{{Id: id, Voter: true}}}
	addr := serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, &fakeNode{view: view}) }, grpc.Creds(credentials.NewTLS(conf)))
	view.Peers[0].RpcAddr = addr
	admin := ca.Files(t, tlsconf.RoleAdmin, "ops")
	interrupted, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	leave := func(ctx context.Context, terminal bool, args ...string) (output string) {
		out := writerFunc(func(text string) error { output += text; interrupt(); return nil })
		env := cli.Env{Stdin: strings.NewReader(""), Stdout: out, Stderr: out, Interactive: terminal, Environ: []string{
			"LOGD_ADDR=" + addr, "LOGD_CACERT=" + admin.CA, "LOGD_CERT=" + admin.Cert, "LOGD_KEY=" + admin.Key,
		}}
		code := runMain(ctx, env, append([]string{"leave"}, args...))
		require.Equal(t, 1, code, "there is no other node")
		return output
	}
	const leaveAttempted, warning = "is the only voter", id + ", at "
	output := leave(interrupted, true) // interrupted at its first line
	require.Contains(t, output, warning)
	require.Contains(t, output, "nothing was changed")
	require.NotContains(t, output, leaveAttempted)
	output = leave(t.Context(), true)
	require.Contains(t, output, warning)
	require.Contains(t, output, leaveAttempted, "the command continues without a confirmation")
	for _, output := range []string{leave(t.Context(), true, "-yes"), leave(t.Context(), true, "-address", addr), leave(t.Context(), false)} {
		require.Contains(t, output, leaveAttempted)
		require.NotContains(t, output, warning)
	}
}

func TestMembersExplainsThatItNeedsANode(t *testing.T) {
	_, addr := startLog(t)
	got := logd(t, "", "members", "-address", addr)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "not of a sidecar")
}

func TestMembersOfANodeWithoutCertificates(t *testing.T) {
	lis := testutil.Listen(t)
	go func() { // ends with the listener
		for {
			c, err := lis.Accept()
			if err != nil {
				return
			}
			_ = c.Close() // as a node does to a client without TLS
		}
	}()
	defer lis.Close()
	got := logd(t, "", "members", "-address", lis.Addr().String())
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "-ca-cert, -cert and -key")
}

func TestWaitUntilTheNodeIsAVoter(t *testing.T) {
	var requests atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RequestURI() == "/readyz?voter" && requests.Add(1) <= 3 {
			http.Error(w, "does not vote yet", http.StatusServiceUnavailable)
		}
	}))
	defer node.Close()
	admin := node.Listener.Addr().String()

	require.Equal(t, result{}, logd(t, "", "wait", "-admin", admin, "-timeout", "0"))
	got := logd(t, "", "wait", "-admin", admin, "-timeout", "0", "-voter")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "does not vote yet")
	require.Equal(t, result{}, logd(t, "", "wait", "-admin", admin, "-voter"))
	require.EqualValues(t, 4, requests.Load())
}
