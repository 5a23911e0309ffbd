// Package nodes finds the nodes of a running cluster through any one of them, reads their state, and asks
// the leader to change the Raft configuration.
package nodes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/state/identity"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/client"
)

// Call is cli.Call for the RPCs that only a node has.
func Call[T any](ctx context.Context, connect *cli.Connect, call func(context.Context, nodev1.NodeClient) (T, error)) (T, error) {
	return cli.Call(ctx, connect, func(ctx context.Context, c *client.Client) (T, error) {
		return call(ctx, nodev1.NewNodeClient(c.Conn()))
	})
}

// View returns the cluster as a node sees it, with at least one peer.
func View(ctx context.Context, connect *cli.Connect) (*nodev1.ClusterView, error) {
	return Call(ctx, connect, func(ctx context.Context, node nodev1.NodeClient) (*nodev1.ClusterView, error) {
		return clusterView(ctx, connect, node)
	})
}

// clusterView is View on a connection.
func clusterView(ctx context.Context, connect *cli.Connect, node nodev1.NodeClient) (*nodev1.ClusterView, error) {
	view, err := FirstView(ctx, node)
	switch code := cli.Code(err); {
	case code == "Unimplemented", code == "PermissionDenied":
		return nil, fmt.Errorf("%w; this needs a certificate of role admin, and the -address of a node (port 8400), not of a sidecar", err)
	case err != nil:
		return nil, AddTLSAdvice(connect, err)
	case len(view.GetPeers()) == 0:
		return nil, errors.New("the node is in no cluster yet: run logd members -admin on its machine to see what it waits for")
	}
	return view, nil
}

// FirstView returns the first response of a node's watch, which comes at once.
func FirstView(ctx context.Context, node nodev1.NodeClient) (*nodev1.ClusterView, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watch, err := node.WatchCluster(ctx, &nodev1.WatchClusterRequest{})
	if err != nil {
		return nil, err
	}
	return watch.Recv()
}

// AddTLSAdvice adds advice about TLS to err if the command has no certificates, since that is the likely cause.
func AddTLSAdvice(connect *cli.Connect, err error) error {
	if err == nil || connect.CACert != "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, cli.NeedsTLS)
}

// Peer describes a storage node. The first fields come from the node that lists its peers.
type Peer struct {
	ID      string `json:"id"`
	Address string `json:"address,omitempty"`
	Voter   bool   `json:"voter"`
	Leader  bool   `json:"leader"`
	// The fields below come from the peer itself. If it does not respond, Error says why.
	State       string `json:"state"` // the peer's Raft state, or "unreachable"
	*SelfReport        // nil if it is unreachable; then JSON has none of the fields
	Error       string `json:"error,omitempty"`
	// NewID is set if the node at this address has the peer's name but another id, as after a restart with an empty
	// data directory.
	NewID string `json:"new_id,omitempty"`

	HasTopics bool `json:"-"` // positions differ from the offsets of "default"
}

// SelfReport is what a peer reports about itself.
type SelfReport struct {
	Ready       bool   `json:"ready"`
	Draining    bool   `json:"draining"`
	Lowest      uint64 `json:"lowest_offset"`
	Next        uint64 `json:"next_offset"` // Lowest and Next are of the topic "default"
	Position    uint64 `json:"position"`
	CommitIndex uint64 `json:"commit_index"`
	Version     string `json:"version,omitempty"`
	DiskLow     bool   `json:"disk_low"`
	ToFetch     uint64 `json:"missing_pack_bytes"`
	Format      uint32 `json:"-"` // the newest that its version reads
}

// Peers asks one node for the cluster, and then each peer for its state.
func Peers(ctx context.Context, connect *cli.Connect) ([]Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	view, err := View(ctx, connect)
	if err != nil {
		return nil, err
	}
	return askPeers(ctx, connect, view), nil
}

// askPeers asks each peer of the view for its state.
func askPeers(ctx context.Context, connect *cli.Connect, view *nodev1.ClusterView) []Peer {
	hasTopics := !view.GetOffsetsArePositions()
	out := make([]Peer, len(view.GetPeers()))
	var wg sync.WaitGroup
	for i, p := range view.GetPeers() {
		out[i] = Peer{ID: p.GetId(), Address: p.GetRpcAddr(), Voter: p.GetVoter(), Leader: p.GetId() == view.GetLeaderId(), HasTopics: hasTopics}
		wg.Go(func() {
			if err := out[i].fetchState(ctx, connect); err != nil {
				out[i].State = "unreachable"
				out[i].Error = cli.Explain(err).Error()
			}
		})
	}
	wg.Wait()
	return out
}

// peerTimeout is how long one peer may take to respond, so that a dead one does not delay the
// result for long.
const peerTimeout = 5 * time.Second

func (p *Peer) fetchState(ctx context.Context, entry *cli.Connect) error {
	if p.Address == "" {
		return errors.New("its address is not known")
	}
	connect := entry.At(p.ID, p.Address)
	connect.Timeout = min(connect.Timeout, peerTimeout)
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	stats, err := Call(ctx, connect, func(ctx context.Context, node nodev1.NodeClient) (*nodev1.StatsResponse, error) {
		return node.Stats(ctx, &nodev1.StatsRequest{})
	})
	if err != nil {
		return err
	}
	// Otherwise a lost node would look healthy, with the state of the node that has its address now.
	if stats.GetNodeId() != p.ID {
		if identity.NameOf(stats.GetNodeId()) == identity.NameOf(p.ID) {
			p.NewID = stats.GetNodeId()
		}
		return errors.New("another node responds there: " + stats.GetNodeId())
	}
	lowest := stats.GetLowest()
	next := stats.GetVisible()
	if p.HasTopics { // then Stats reports positions; the offsets of "default" are in the peer's cluster view
		view, err := Call(ctx, connect, FirstView)
		if err != nil {
			return err
		}
		lowest, next = view.GetLowest(), view.GetVisible()
	}
	p.State = stats.GetState()
	p.SelfReport = &SelfReport{
		Ready: stats.GetReady(), Draining: stats.GetDraining(), Lowest: lowest, Next: next, Position: stats.GetVisible(),
		CommitIndex: stats.GetCommitIndex(), Version: stats.GetVersion(), DiskLow: stats.GetDiskLow(), ToFetch: stats.GetMissingPackBytes(),
		Format: stats.GetFormat(),
	}
	return nil
}
