package peer

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// transferTimeout is how long a peer may take to send the next part of a checkpoint or of its entries. That is enough
	// for 4 MiB on the slowest link (I33 of replica). Keepalives notice a dead peer sooner.
	transferTimeout = 80 * time.Second
	// maxEntriesMessage admits the largest entry. With gRPC's default, no node could repair a large Kafka batch.
	maxEntriesMessage = commitlog.MaxEntryBytes + 1<<20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// RepairSource asks other nodes for data that this node's replica has lost. It trusts a node if its
// certificate has the name in the id, and if the node reports that id and this cluster.
type RepairSource struct {
	Client  *Client
	Replica interface{ View() replica.View }
}

// Known implements repair.Source.
func (s *RepairSource) Known() []string { return s.Client.Book.IDs() }

// PeerState implements repair.Source.
func (s *RepairSource) PeerState(ctx context.Context, id string) (st repair.PeerState, err error) {
	err = s.ask(ctx, id, callTimeout, func(_ context.Context, _ func(), _ nodev1.NodeClient, stats *nodev1.StatsResponse) error {
		st.Newest.Index = stats.GetLastIndex()
		st.Newest.Term = stats.GetLastTerm()
		st.Term = stats.GetTerm()
		st.Frontiers = stats.GetFrontiers()
		st.Running = stats.GetState() != string(replica.StateIdle) && stats.GetState() != string(replica.StateShutdown)
		st.Leads = stats.GetState() == string(replica.StateLeader)
		for _, p := range stats.GetPeers() {
			if p.GetVoter() {
				st.Voters = append(st.Voters, p.GetId())
			}
		}
		return nil
	})
	return st, err
}

// Entries implements repair.Source.
func (s *RepairSource) Entries(ctx context.Context, id string, first, last uint64, take func(repair.Extract) error) error {
	return s.ask(ctx, id, transferTimeout, func(ctx context.Context, onProgress func(), node nodev1.NodeClient, _ *nodev1.StatsResponse) error {
		stream, err := node.FetchEntries(ctx, &nodev1.FetchEntriesRequest{First: first, Last: last}, grpc.MaxCallRecvMsgSize(maxEntriesMessage))
		if err != nil {
			return err
		}
		for next := first; ; {
			resp, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			onProgress()
			x := repair.Extract{Commit: resp.GetCommitIndex(), First: resp.GetFirstIndex(), Last: resp.GetLastIndex()}
			for _, e := range resp.GetEntries() {
				// The log would store a wrong entry under a fresh checksum, and no later check would find it.
				if e.GetIndex() != next || next > last || crc32.Checksum(e.GetData(), castagnoli) != e.GetPayloadCrc() {
					return fmt.Errorf("%s sent entry %d of term %d, which is out of sequence or has a wrong checksum; the next entry is %d", id, e.GetIndex(), e.GetTerm(), next)
				}
				x.Entries = append(x.Entries, commitlog.Entry{
					Index: e.GetIndex(), Term: e.GetTerm(), Type: uint8(e.GetType()), AppendedAt: e.GetAppendedAt(), Data: e.GetData(),
				})
				next++
			}
			if err := take(x); err != nil {
				return err
			}
		}
	})
}

// Checkpoint implements repair.Source.
func (s *RepairSource) Checkpoint(ctx context.Context, id string, max uint64, take func(repair.Checkpoint) error) error {
	return s.ask(ctx, id, transferTimeout, func(ctx context.Context, onProgress func(), node nodev1.NodeClient, _ *nodev1.StatsResponse) error {
		c, err := openCheckpoint(ctx, node, max, onProgress)
		if err != nil {
			return err
		}
		return take(c)
	})
}

// openCheckpoint begins the transfer of a checkpoint. Its state is readable until ctx ends.
func openCheckpoint(ctx context.Context, node nodev1.NodeClient, max uint64, onProgress func()) (repair.Checkpoint, error) {
	req := &nodev1.FetchCheckpointRequest{MaxIndex: max}
	stream, err := node.StreamCheckpoint(ctx, req)
	if err != nil {
		return repair.Checkpoint{}, err
	}
	head, err := stream.Recv()
	if err != nil {
		return repair.Checkpoint{}, err
	}
	state := &stateReader{stream: stream, onProgress: onProgress}
	return repair.Checkpoint{
		Index: head.GetIndex(), Term: head.GetTerm(), Next: record.Position(head.GetNextOffset()), Bytes: head.GetLogBytes(),
		Config: head.GetConfiguration(), ConfigIndex: head.GetConfigurationIndex(), State: io.NopCloser(state),
	}, nil
}

// stateReader joins the pieces of a streamed state.
type stateReader struct {
	stream     nodev1.Node_StreamCheckpointClient
	onProgress func()
	rest       []byte
}

// Read implements io.Reader.
func (r *stateReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		resp, err := r.stream.Recv()
		if err != nil {
			return 0, err
		}
		r.onProgress()
		r.rest = resp.GetState()
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// ask connects to a node, verifies its id and cluster, and calls f with its stats. It cancels the call if the stats
// take longer than callTimeout. From then on, it cancels the call if f goes for idleTimeout without calling onProgress.
func (s *RepairSource) ask(ctx context.Context, id string, idleTimeout time.Duration,
	f func(ctx context.Context, onProgress func(), node nodev1.NodeClient, stats *nodev1.StatsResponse) error) error {
	addr := s.Client.Book.Address(id)
	if addr == "" {
		return fmt.Errorf("no address of %s is known", id)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idleTimer := time.AfterFunc(callTimeout, func() { cancel(fmt.Errorf("%s has not responded in time", id)) })
	defer idleTimer.Stop()
	onProgress := func() { idleTimer.Reset(idleTimeout) }
	conn, err := s.Client.connect(id, addr)
	if err != nil {
		return err
	}
	err = func(node nodev1.NodeClient) error {
		stats, err := node.Stats(ctx, &nodev1.StatsRequest{})
		if err != nil {
			return err
		}
		onProgress()
		if cluster := s.Replica.View().ClusterID; stats.GetNodeId() != id || stats.GetClusterId() != cluster {
			// Another cluster has other entries at the same indexes, and a wiped node knows nothing of the old id's log.
			return fmt.Errorf("the node at %s is %s of cluster %q, not %s of %q", addr, stats.GetNodeId(), stats.GetClusterId(), id, cluster)
		}
		return f(ctx, onProgress, node, stats)
	}(nodev1.NewNodeClient(conn))
	err = errors.Join(err, conn.Close())
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}
