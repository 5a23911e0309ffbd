package server_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// pendingBatch is a submitted batch whose outcome the test decides.
type pendingBatch struct {
	batch    replica.Batch
	isStored bool // false: a real replica stores the batch
	done     chan struct{}
	res      replica.Result
	err      error
}

func (p *pendingBatch) Done() <-chan struct{}           { return p.done }
func (p *pendingBatch) Result() (replica.Result, error) { return p.res, p.err }

// node is a replica without Raft, whose log is in memory. It appends a batch at once or, if batches are held, when
// the test settles it.
type node struct {
	server.Replica // nil: this node has no named topics
	tb             testing.TB
	records        *commitlog.Log
	topics         *catalog.Catalog

	mu          sync.Mutex
	state       *machine.Machine
	view        replica.View
	changed     chan struct{}
	held        bool
	submitted   []*pendingBatch
	arrived     chan *pendingBatch // receives each held batch; large enough for every test
	refuse      func(replica.Batch) error
	extraPeers  []replica.Peer
	transferErr error // the error that Transfer returns, set before any call; nil: it succeeds
	added       []string
	removed     []string
	promises    [][]string
	grantErr    error
	extract     func(first, last uint64) (repair.Extract, error) // nil: no entries
	ckpt        repair.Checkpoint
	ckptState   []byte
	confirm     func(context.Context) (record.Position, error) // what ReadIndex does, if set
	waits       atomic.Int64                                   // how many calls are blocked in WaitPosition
	throttles   atomic.Int64                                   // calls of AwaitPacking
}

func newNode(t testing.TB) *node {
	// Without a cache, reads copy their batches into the server's pooled memory.
	log, err := commitlog.Open(commitlog.Options{FS: memfs.New(), Dir: "log", SegmentBytes: 256 << 10, CacheBytes: 1})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	n := &node{
		tb: t, records: log, topics: catalog.New(log), state: machine.New(),
		changed: make(chan struct{}), arrived: make(chan *pendingBatch, 1024),
		view: replica.View{
			ClusterID: cluster, Term: 4, LeaderID: selfID, Ready: true, IsLeader: true, State: replica.StateLeader,
			Peers: []replica.Peer{{ID: selfID, Voter: true}, {ID: otherID, Voter: true}},
		},
	}
	n.apply(entry.SetFormat(replica.Format, entry.Limits{}.InFormat(replica.Format)))
	return n
}

// apply commits an entry.
func (n *node) apply(data []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.applyLocked(data)
}

func (n *node) applyLocked(data []byte) {
	index := n.state.Applied + 1
	assert.NoError(n.tb, n.records.Append([]commitlog.Entry{{Index: index, Term: 1, Data: data}}))
	var result machine.Result
	_, err := n.state.Apply(index, 1, false, data, &result)
	assert.NoError(n.tb, err)
	n.topics.Stage(n.state, catalog.Update{Accepted: result.Accepted, All: entry.IsControl(data)})
	assert.NoError(n.tb, n.records.Publish(result.Accepted))
	n.topics.Consumers.Show(n.state, nil)
	n.topics.Wake()
}

func (n *node) Submit(b replica.Batch) (server.PendingBatch, error) { return n.submit(b, true) }

func (n *node) AwaitPacking(context.Context, int) { n.throttles.Add(1) }

func (n *node) submit(b replica.Batch, isStored bool) (server.PendingBatch, error) {
	b.Parts = slices.Clone(b.Parts)
	for i := range b.Parts {
		b.Parts[i].Records = bytes.Clone(b.Parts[i].Records) // they may be borrowed
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.refuse != nil {
		if err := n.refuse(b); err != nil {
			return nil, err
		}
	}
	p := &pendingBatch{batch: b, isStored: isStored, done: make(chan struct{})}
	n.submitted = append(n.submitted, p)
	if n.held {
		n.arrived <- p
		return p, nil
	}
	n.commitLocked(p)
	return p, nil
}

func (n *node) commitLocked(p *pendingBatch) {
	p.res.FirstOffset, p.res.Count = record.Offset(n.Visible()), p.batch.Count
	p.res.Parts = []replica.PartResult{{Offset: p.res.FirstOffset}}
	if b := p.batch; p.isStored && !b.Parts[0].Refused {
		part := record.Part{Topic: record.DefaultTopic, Count: b.Count, Records: b.Parts[0].Records}
		n.applyLocked(entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: b.Count, Timestamp: b.Timestamp, Parts: []record.Part{part}}))
	}
	close(p.done)
}

// settle commits a held batch, or ends it with err.
func (n *node) settle(p *pendingBatch, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err != nil {
		p.err = err
		close(p.done)
		return
	}
	n.commitLocked(p)
}

// put appends records with those values, as one batch.
func (n *node) put(values ...string) { n.putAt(0, values...) }

func (n *node) putAt(timestamp int64, values ...string) {
	recs := batch(0, values...).Parts[0].Records
	n.mu.Lock()
	defer n.mu.Unlock()
	n.commitLocked(&pendingBatch{batch: replica.LegacyBatch(uint32(len(values)), recs, timestamp), isStored: true, done: make(chan struct{})})
}

// encoded returns a record as the log has it: value and timestamp.
func encoded(value string) []byte {
	b := protowire.AppendTag(nil, 1, protowire.BytesType)
	b = protowire.AppendString(b, value)
	b = protowire.AppendTag(b, 7, protowire.VarintType)
	return protowire.AppendVarint(b, 1)
}

func (n *node) updateView(change func(*replica.View)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := n.view
	change(&v)
	n.view = v
	close(n.changed)
	n.changed = make(chan struct{})
}

func (n *node) becomeFollower() {
	n.updateView(func(v *replica.View) { v.LeaderID, v.IsLeader, v.State = otherID, false, replica.StateFollower })
}

func (n *node) hold() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.held = true
}

func (n *node) refuseWith(f func(replica.Batch) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refuse = f
}

func (n *node) last() replica.Batch {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.submitted[len(n.submitted)-1].batch
}

func (n *node) count() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.submitted)
}

func (n *node) WaitPosition(ctx context.Context, pos record.Position, bound time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	if v := n.View(); v.IsLeader && pos > record.Position(n.Visible()) {
		return apierr.PositionUnknown{Visible: n.Visible()}
	}
	n.waits.Add(1)
	defer n.waits.Add(-1)
	if pos > 0 && n.records.Wait(ctx, uint64(pos-1)) != nil {
		return apierr.Behind{Visible: n.Visible()}
	}
	return nil
}

func (n *node) View() replica.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.view
}

func (n *node) Changes() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

func (n *node) Upgrade(context.Context) error { return nil }

func (n *node) CheckUpgrade(context.Context) ([]string, error) { return nil, nil }

func (n *node) ForceVote(context.Context) (replica.ForcedVote, error) {
	return replica.ForcedVote{}, &replica.ForceVoteError{Why: "it has a leader"}
}

func (n *node) Stats() replica.Stats {
	v := n.View()
	return replica.Stats{State: v.State, Term: v.Term, LeaderID: v.LeaderID, Next: record.Position(n.Visible()), LastContact: -1}
}

// Peers returns the peers of View, and the peers that the test has added but View does not show yet.
func (n *node) Peers() []replica.Peer {
	v := n.View()
	n.mu.Lock()
	defer n.mu.Unlock()
	return append(v.Peers[:len(v.Peers):len(v.Peers)], n.extraPeers...)
}

func (n *node) AddNonvoter(_ context.Context, id string) error {
	n.mu.Lock()
	n.added = append(n.added, id)
	n.mu.Unlock()
	n.updateView(func(v *replica.View) {
		v.Peers = append(v.Peers[:len(v.Peers):len(v.Peers)], replica.Peer{ID: id})
	})
	return nil
}

func (n *node) IsDiskLow() bool { return false }

func (n *node) ForceRemovePeerFrom(ctx context.Context, id string, peers []replica.Peer) error {
	return n.RemovePeerFrom(ctx, id, peers)
}

func (n *node) RemovePeerFrom(_ context.Context, id string, _ []replica.Peer) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.removed = append(n.removed, id)
	return nil
}

func (n *node) Transfer(_ context.Context, target string) error {
	if n.transferErr != nil {
		return n.transferErr
	}
	n.updateView(func(v *replica.View) { v.LeaderID, v.IsLeader = otherID, false })
	return nil
}

func (n *node) PassTransfer(_ context.Context, target string) (string, error) {
	if n.transferErr != nil {
		return "", n.transferErr
	}
	return target, nil
}

func (n *node) Entries(first, last uint64, _ int) (repair.Extract, error) {
	n.mu.Lock()
	f := n.extract
	n.mu.Unlock()
	if f == nil {
		return repair.Extract{}, nil
	}
	return f(first, last)
}

func (n *node) NewestCheckpoint(max uint64) (repair.Checkpoint, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ckpt.Index > max {
		return repair.Checkpoint{}, nil
	}
	c := n.ckpt
	c.State = io.NopCloser(bytes.NewReader(n.ckptState))
	return c, nil
}

func (n *node) Grant(_ context.Context, _, _ string, servers []string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.promises = append(n.promises, servers)
	return n.grantErr
}

// ReadIndex confirms the leadership of a node that leads, unless the test overrides it.
func (n *node) ReadIndex(ctx context.Context) (record.Position, error) {
	n.mu.Lock()
	confirm := n.confirm
	n.mu.Unlock()
	if confirm != nil {
		return confirm(ctx)
	}
	if v := n.View(); !v.IsLeader {
		return 0, &replica.NotLeaderError{LeaderID: v.LeaderID, Term: v.Term}
	}
	return record.Position(n.Visible()), nil
}

func (n *node) confirmWith(f func(context.Context) (record.Position, error)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.confirm = f
}

func (*node) Copy(context.Context, string, []entry.CopiedBatch) error { return errors.ErrUnsupported }

func (*node) StartTopic(context.Context, string, record.Offset) error { return errors.ErrUnsupported }

func (n *node) Topics() *catalog.Catalog { return n.topics }

func (n *node) Visible() uint64 { return n.records.Visible() }

func (n *node) waiting() int64 { return n.waits.Load() }

func (*node) Erase(context.Context, string, manifest.Erase) (uint64, error) { return 1, nil }
func (*node) Unpurged(context.Context, uint64) (map[string]string, error)   { return nil, nil }

// ReadState reports that the state is being loaded, since this node has no machine.
func (n *node) ReadState(func(*machine.Machine)) bool { return false }
