package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/agent"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// peer describes a storage node. The first fields come from the node at -address.
type peer struct {
	ID      string `json:"id"`
	Address string `json:"address,omitempty"`
	Voter   bool   `json:"voter"`
	Leader  bool   `json:"leader"`
	// The fields below come from the peer itself. If it does not answer, Error says why.
	State       string `json:"state"` // the peer's Raft state, or "unreachable"
	*selfReport        // nil if it is unreachable; then JSON has none of the fields
	Error       string `json:"error,omitempty"`
	// NewID is set if the node at this address has the peer's name but another id, as after a restart with an empty
	// data directory.
	NewID string `json:"new_id,omitempty"`

	hasTopics bool // the cluster has enabled topics
}

// selfReport is what a peer reports about itself.
type selfReport struct {
	Ready       bool   `json:"ready"`
	Draining    bool   `json:"draining"`
	Lowest      uint64 `json:"lowest_offset"`
	Next        uint64 `json:"next_offset"` // Lowest and Next are of the topic "default"
	Position    uint64 `json:"position"`
	CommitIndex uint64 `json:"commit_index"`
	Version     string `json:"version,omitempty"`
}

const unreachable = "unreachable"

// fetchPeers asks one node for the cluster, and then each peer for its state.
func fetchPeers(ctx context.Context, connect *cli.Connect) ([]peer, error) {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	view, err := clusterView(ctx, connect)
	if err != nil {
		return nil, err
	}
	out := make([]peer, len(view.GetPeers()))
	var wg sync.WaitGroup
	for i, p := range view.GetPeers() {
		out[i] = peer{ID: p.GetId(), Address: p.GetRpcAddr(), Voter: p.GetVoter(), Leader: p.GetId() == view.GetLeaderId(), hasTopics: view.GetTopics()}
		wg.Go(func() { out[i].fetchState(ctx, connect) })
	}
	wg.Wait()
	return out, nil
}

// clusterView returns the cluster as a node sees it, with at least one peer.
func clusterView(ctx context.Context, connect *cli.Connect) (*nodev1.ClusterView, error) {
	view, err := firstView(ctx, connect)
	if err == nil && len(view.GetPeers()) == 0 {
		return nil, errors.New("the node is in no cluster yet: run logd members -admin on its machine to see what it waits for")
	}
	return view, err
}

// firstView returns the first answer of a node's watch, which comes at once.
func firstView(ctx context.Context, connect *cli.Connect) (*nodev1.ClusterView, error) {
	c, err := connect.Dial()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	watch, err := nodev1.NewNodeClient(c.Conn()).WatchCluster(ctx, &nodev1.WatchClusterRequest{})
	if err != nil {
		return nil, addTLSAdvice(connect, err)
	}
	view, err := watch.Recv()
	switch cli.Code(err) {
	case "Unimplemented", "PermissionDenied":
		return nil, fmt.Errorf("%w; this needs a certificate of role admin, and the -address of a node (port 8400), not of a sidecar", err)
	}
	if err != nil {
		return nil, addTLSAdvice(connect, err)
	}
	return view, nil
}

// addTLSAdvice adds advice about TLS to err if the command has no certificates, since that is the likely cause.
func addTLSAdvice(connect *cli.Connect, err error) error {
	if connect.CACert != "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, cli.NeedsTLS)
}

// peerTimeout is how long one peer may take to answer, so that a dead one does not delay the
// result for long.
const peerTimeout = 3 * time.Second

func (p *peer) fetchState(ctx context.Context, connect *cli.Connect) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	stats, err := p.stats(ctx, connect)
	if err != nil {
		p.State, p.Error = unreachable, cli.Explain(err).Error()
		return
	}
	if stats.GetNodeId() != p.ID {
		p.State, p.Error = unreachable, "another node answers there: "+stats.GetNodeId()
		if identity.NameOf(stats.GetNodeId()) == identity.NameOf(p.ID) {
			p.NewID = stats.GetNodeId()
		}
		return
	}
	lowest, next := stats.GetLowest(), stats.GetVisible()
	if p.hasTopics { // then Stats reports positions; the offsets of "default" are in the peer's cluster view
		peerConnect := *connect
		peerConnect.Address = p.Address
		view, err := firstView(ctx, &peerConnect)
		if err != nil {
			p.State, p.Error = unreachable, cli.Explain(err).Error()
			return
		}
		lowest, next = view.GetLowest(), view.GetVisible()
	}
	p.State = stats.GetState()
	p.selfReport = &selfReport{
		Ready: stats.GetReady(), Draining: stats.GetDraining(), Lowest: lowest, Next: next, Position: stats.GetVisible(),
		CommitIndex: stats.GetCommitIndex(), Version: stats.GetVersion(),
	}
}

func (p *peer) stats(ctx context.Context, connect *cli.Connect) (*nodev1.StatsResponse, error) {
	if p.Address == "" {
		return nil, errors.New("its address is not known")
	}
	c, err := connect.DialTo(p.Address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return nodev1.NewNodeClient(c.Conn()).Stats(ctx, &nodev1.StatsRequest{})
}

// listPeers asks the peers for their state and prints it, with advice about peers that have a problem. The caller adds
// its own columns after the common ones: the columns callback returns their headings, and the cells callback returns
// their values for a peer that has answered.
func listPeers(ctx context.Context, env cli.Env, connect *cli.Connect, format cli.Format,
	columns func(all []peer) []string, cells func(all []peer, p peer) []any,
) error {
	found, err := fetchPeers(ctx, connect)
	if err != nil {
		return err
	}
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, found)
	}
	rows := cli.NewRows(append([]string{"ID", "ADDRESS", "STATE", "VOTER"}, columns(found)...)...)
	for _, p := range found {
		row := []any{p.ID, p.Address, p.State, p.Voter}
		if p.State != unreachable {
			row = append(row, cells(found, p)...)
		}
		rows.Add(row...)
	}
	if err := rows.Write(env.Stdout); err != nil {
		return err
	}
	for _, p := range found {
		if err := writeNewIDAdvice(env, p.ID, p.NewID, connect.Address); err != nil {
			return err
		}
	}
	return nil
}

// writeNewIDAdvice prints what to do about a node that has come back with a new id. address is a
// node that knows the cluster. If an id is empty, it prints nothing.
func writeNewIDAdvice(env cli.Env, oldID, newID, address string) error {
	if oldID == "" || newID == "" {
		return nil
	}
	_, err := fmt.Fprintf(env.Stdout, `
%s is back with an empty data directory or that of another node, as %s. If its data still exists, stop the node and put the data back.
If it is lost, remove the old id, and the node joins:
    logd operator raft remove-peer %s -address %s
`, identity.NameOf(oldID), newID, oldID, address)
	return err
}

func membersCommand() cli.Command {
	return cli.Command{
		Name:     "members",
		Synopsis: "List the members of the cluster and their state",
		Long: `Asks a node for the storage nodes of the cluster, and then each of them for its state. This
needs a certificate of role admin and the address of a node, not of a sidecar.

With -admin, the command asks a node on this machine what gossip knows, including proxies,
and why that node is not ready, if so. This needs no certificate. It is the default if there
is neither a certificate nor an address.`,
		Examples: `members
members -address node1:8400
members -admin 127.0.0.1:8402`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			admin := fs.String("admin", "", "`host:port` of a node's admin server, like 127.0.0.1:8402: on this machine or, with TLS and role admin, on any.\nYou can also set LOGD_ADMIN_ADDR. Default: 127.0.0.1:8402 if there is neither a certificate nor an -address")
			return func(ctx context.Context, _ []string) error {
				if *admin == "" && connect.IsPlaintext() && connect.Address == cli.Node {
					*admin = cmp.Or(env.Getenv("LOGD_ADMIN_ADDR"), defaultAdminAddr)
				}
				if *admin != "" {
					return gossipMembers(ctx, env, cli.AdminConnect{Certs: connect.Certs, Address: *admin, Program: "logd", Command: "members"}, *format)
				}
				return listPeers(ctx, env, connect, *format,
					func(all []peer) []string { return []string{"READY", nextColumn(all[0].hasTopics), "VERSION"} },
					func(_ []peer, p peer) []any { return []any{p.Ready, p.Position, p.Version} })
			}
		},
	}
}

// gossipMembers asks a node's admin server for the gossip members that the node knows, and prints them.
func gossipMembers(ctx context.Context, env cli.Env, admin cli.AdminConnect, format cli.Format) error {
	st, err := cli.ReadStatus[agent.Status](ctx, &admin)
	if err != nil {
		return err
	}
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, st.Members)
	}
	for _, why := range st.Reasons {
		if _, err := fmt.Fprintf(env.Stdout, "This node, %s, is not ready: %s\n\n", st.ID, why); err != nil {
			return err
		}
	}
	rows := cli.NewRows("ID", "ROLE", "GOSSIP", "ADDRESS", "VOTER", "LEADER", "VERSION")
	for _, m := range st.Members {
		rows.Add(m.ID, m.Role, m.State, m.Address, m.Voter, m.ID == st.LeaderID, m.Version)
	}
	return writeMembers(env, rows, st)
}

// writeMembers prints rows, which describe the members in st, and advice about members with a
// problem.
func writeMembers(env cli.Env, rows *cli.Rows, st agent.Status) error {
	if err := rows.Write(env.Stdout); err != nil {
		return err
	}
	address := st.Addrs.RPC
	for _, m := range st.Members {
		if m.ID == st.ID && m.Address != "" {
			address = m.Address // as others reach it
		}
	}
	for _, m := range st.Members {
		if err := writeNewIDAdvice(env, m.OldID, m.ID, address); err != nil {
			return err
		}
	}
	return nil
}

func listPeersCommand() cli.Command {
	return cli.Command{
		Name:     "operator raft list-peers",
		Synopsis: "List the Raft configuration",
		Long: `Asks a node for the Raft configuration, and each peer for its commit index, which shows how
far it is behind the leader. This needs a certificate of role admin and the address of a node.`,
		Examples: "operator raft list-peers -address node1:8400",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, _ []string) error {
				return listPeers(ctx, env, connect, *format,
					func([]peer) []string { return []string{"COMMIT INDEX", "TRAILS LEADER BY"} },
					func(all []peer, p peer) []any { return []any{p.CommitIndex, commitLag(all, p)} })
			}
		},
	}
}

// commitLag returns how many entries p is behind the leader, if both have answered.
func commitLag(all []peer, p peer) string {
	for _, l := range all {
		if !l.Leader || l.State == unreachable {
			continue
		}
		if p.Leader {
			return ""
		}
		behind := l.CommitIndex - min(p.CommitIndex, l.CommitIndex)
		if behind == 1 {
			return "1 commit"
		}
		return fmt.Sprintf("%d commits", behind)
	}
	return ""
}
