package route

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/balance"
)

// Upstream is a node as the data path sees it.
type Upstream interface {
	balance.Candidate
	// Addr is host:port of its RPC listener.
	Addr() string
	// Conn returns the connection that all callers share. If it was closed because the node left or moved,
	// calls fail with code Canceled.
	Conn() grpc.ClientConnInterface
	// Acquire counts a call as in flight until release is called. release may be called twice.
	Acquire() (release func())
	// Answered records that the node has responded to a read, even if with an error.
	Answered()
	// Received returns how many bytes have come from the node.
	Received() int64
}

// LongRunningOption marks a unary call as possibly long-running. Upstream.Conn limits the number of such
// calls per connection, so that short calls still have capacity.
type LongRunningOption struct{ grpc.EmptyCallOption }

// ErrRenewed ends an endless stream once its node has a connection with a newer certificate. The caller opens it again. The
// error leaves open what the node has done with the stream's last messages.
var ErrRenewed = status.Error(codes.Canceled, "the proxy has moved to a connection with its renewed certificate")

// Spec holds the contents of a Table.
type Spec struct {
	// ClusterID is the uuid of the cluster that the table describes. It is empty while no cluster is known.
	ClusterID string
	// FormerID is the uuid of the cluster that the proxy served before its start, or empty.
	FormerID string
	// OtherID is set if only nodes of another cluster respond. It is the uuid of that cluster.
	OtherID string
	// TooOld is set if every node that has told its protocol is too old. The table then has no leader and no followers.
	TooOld error
	// Distrust is set if the table has no leader because the proxy and the nodes refuse each other's certificates. It says
	// which certificate is at fault, and how.
	Distrust string
	// Term is the highest Raft term heard of.
	Term uint64
	// Leader leads at Term. If it is nil, no leader is known or reachable, and produces are held.
	Leader Upstream
	// Followers may be read from now: ready, not draining, not too far behind, not
	// failed. The leader is not among them.
	Followers []Upstream
	// Local are those of Followers that are in the proxy's zone. Reads try them first.
	Local []Upstream
	// Denial is why the nodes would deny every call of the proxy's clients. Empty: they may allow some.
	Denial string
	// Nodes are all storage nodes by id, including nodes that cannot be read from.
	Nodes map[string]Upstream
	// Policy spreads reads over Followers; nil is policy "leader".
	Policy balance.Policy
}

// Table is an immutable snapshot of where requests go.
type Table struct {
	Spec
	picker      balance.Picker // over Followers
	localPicker balance.Picker // over Local
	superseded  chan struct{}  // closed by Holder when a newer Table is in place
	tenure      *tenure        // the tenure of the last known leader; set by Holder; nil: no leader was known yet
}

// tenure lasts from the first table with a given leader until a table has another leader.
type tenure struct {
	leader string
	ctx    context.Context //nolint:containedctx // only signals the end of the tenure
	end    context.CancelFunc
}

// New makes a Table. It keeps s's slice and map, which must not be changed
// afterwards.
func New(s Spec) *Table {
	if s.Policy == nil {
		s.Policy = balance.Leader{}
	}
	return &Table{Spec: s, picker: newPicker(s.Policy, s.Followers), localPicker: newPicker(s.Policy, s.Local), superseded: make(chan struct{})}
}

func newPicker(policy balance.Policy, nodes []Upstream) balance.Picker {
	cs := make([]balance.Candidate, len(nodes))
	for i, n := range nodes {
		cs[i] = n
	}
	return policy.Build(cs)
}

// Refusal returns the error that every call gets while waiting for a node cannot help, and otherwise nil. The nodes are
// then too old, or of another cluster, which only another proxy, or this one after a restart, can serve.
func (t *Table) Refusal() error {
	if t.OtherID != "" {
		return apierr.OtherCluster{Served: cmp.Or(t.ClusterID, t.FormerID), Found: t.OtherID}
	}
	return t.TooOld
}

// LeaderRefusal is Refusal for a call that needs the leader. It is also set while a certificate keeps the proxy from the
// leader, although followers may still serve reads. Its errors say that a call has had no effect, so they must not go to a
// call whose outcome is unknown.
func (t *Table) LeaderRefusal() error {
	if err := t.Refusal(); err != nil || t.Distrust == "" {
		return err
	}
	return apierr.NotSent{Why: t.Distrust}
}

// UnknownOutcome returns the error for a change that may have been made, with the cause if a certificate keeps the
// proxy from finding out.
func (t *Table) UnknownOutcome() error {
	if t.Distrust == "" {
		return apierr.OutcomeUnknown{}
	}
	return fmt.Errorf("%w; %s", apierr.OutcomeUnknown{}, t.Distrust)
}

// PickReader returns the node to read from: a local follower, or else any follower, or else the leader. It leaves out
// the nodes for which the skip function, which may be nil, returns true. ok is false if no node is left. The policy
// chooses among followers, and may send equal keys to the same node.
func (t *Table) PickReader(key string, skip func(id string) bool) (u Upstream, ok bool) {
	if i, ok := t.localPicker.Pick(key, skip); ok {
		return t.Local[i], true
	}
	if i, ok := t.picker.Pick(key, skip); ok {
		return t.Followers[i], true
	}
	if t.Leader != nil && (skip == nil || !skip(t.Leader.ID())) {
		return t.Leader, true
	}
	return nil, false
}

// Superseded returns a channel that is closed once a newer table is published. Load then returns that table
// or a later one.
func (t *Table) Superseded() <-chan struct{} { return t.superseded }

// Tenure returns a context that ends when a table with another leader is published. t must be
// published, and have a leader.
func (t *Table) Tenure() context.Context { return t.tenure.ctx }
