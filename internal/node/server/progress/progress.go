// Package progress tells how far this node has applied the log, and waits until it has caught up with a caller or with
// the leader.
package progress

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// DefaultWait is how long a read waits for this node to catch up, unless its request says otherwise.
	DefaultWait = 50 * time.Millisecond
	// MaxWait limits the wait that a request may ask for.
	MaxWait = 30 * time.Second
	// LinearizableTimeout limits a linearizable read, unless the caller's deadline is earlier. It covers the leader's
	// response and, on a follower, the wait to catch up with that response.
	LinearizableTimeout = 5 * time.Second
	// readIndexTimeout limits one ReadIndex request to the leader, which all waiting reads share.
	readIndexTimeout = 2 * time.Second
)

// WaitOf returns how long a request with that wait_ms may wait.
func WaitOf(ms uint32) time.Duration {
	if ms == 0 {
		return DefaultWait
	}
	return min(call.Millis(ms), MaxWait)
}

// Replica is what a Tracker needs of a replica.Replica.
type Replica interface {
	View() replica.View
	ReadIndex(ctx context.Context) (record.Position, error)
	WaitPosition(ctx context.Context, position record.Position, bound time.Duration) error
	Topics() *catalog.Catalog
}

// Log holds the records of all topics by position, in the half-open range [Lowest, Visible).
type Log interface {
	Visible() uint64
	Lowest() uint64
	// Wait blocks until the record at the given position is readable.
	Wait(ctx context.Context, off uint64) error
	// ReadInto returns complete batches, starting with the one that contains the given position. It calls the given
	// function to allocate memory for data that it reads from the disk.
	ReadInto(off uint64, maxBytes int, alloc func(n int) []byte) ([]commitlog.RecordBatch, error)
}

// ReadPoint is how far a node must have applied the log before it serves a linearizable read.
type ReadPoint struct {
	Position     record.Position
	TopicChanges uint64 // counts creations, changes and deletions of topics, which take no position
}

// Tracker reports the position that this node has reached, and waits for a later one. All calls share
// it. It knows no offsets: package read decides whether an offset may be read.
type Tracker struct {
	self    string // id of this node
	log     Log
	topics  *catalog.Catalog
	replica Replica
	logger  hclog.Logger
	// readIndex asks the node with that id for its ReadIndex. Nil: followers refuse linearizable reads.
	readIndex      func(ctx context.Context, leader string) (ReadPoint, error)
	readIndexCalls *wait.Rounds[ReadPoint] // ReadIndex requests to the leader, which concurrent reads share
}

// New returns the Tracker of the node with the id self. Close releases it.
func New(self string, rep Replica, log Log, readIndex func(context.Context, string) (ReadPoint, error), logger hclog.Logger) *Tracker {
	t := &Tracker{self: self, log: log, topics: rep.Topics(), replica: rep, logger: logger, readIndex: readIndex}
	t.readIndexCalls = wait.NewRounds(t.askLeader)
	return t
}

// Close ends the requests to the leader.
func (t *Tracker) Close() { t.readIndexCalls.Close() }

// ClusterID returns the cluster whose positions this node counts, or "" before it has joined one.
func (t *Tracker) ClusterID() string { return t.replica.View().ClusterID }

// NextPosition returns the position that the next record gets on this node.
func (t *Tracker) NextPosition() record.Position { return record.Position(t.log.Visible()) }

// SetTrailer sets the trailer from which a proxy advances its client's session.
func (t *Tracker) SetTrailer(ctx context.Context, position record.Position) {
	value := t.ClusterID() + ":" + strconv.FormatUint(uint64(position), 10)
	_ = grpc.SetTrailer(ctx, metadata.MD{record.MetadataPosition: {value}}) // fails only if the caller has gone
}

// BehindError returns the BEHIND error, which says that this node has not applied enough of the log.
func (t *Tracker) BehindError() error { return apierr.Behind{Visible: uint64(t.NextPosition())} }

// AwaitPosition waits until all records below position are readable on this node. It returns what remains of the time
// limit.
func (t *Tracker) AwaitPosition(ctx context.Context, position record.Position, timeout time.Duration) (time.Duration, error) {
	if position <= t.NextPosition() {
		return timeout, nil
	}
	began := time.Now()
	if err := t.replica.WaitPosition(ctx, position, timeout); err != nil {
		return 0, err
	}
	return max(0, timeout-time.Since(began)), nil
}

// ConfirmLeader returns nil once a majority has confirmed that this node leads. The catalog then reflects everything
// that the cluster acknowledged before the call.
func (t *Tracker) ConfirmLeader(ctx context.Context) error {
	_, err := t.confirm(ctx)
	if errors.As(err, new(apierr.Behind)) {
		// No majority has confirmed this node in time. It may be deposed, so the caller must look for the leader.
		return apierr.NotLeader{Term: t.replica.View().Term}
	}
	return err
}

// errUnconfirmed ends a linearizable read that no majority has confirmed in time. It never reaches
// a caller.
var errUnconfirmed = errors.New("no majority confirmed the leader in time")

// withLinearizableTimeout returns a context that limits a linearizable read. It ends a little before the caller's
// deadline, so that the caller gets a reason instead of a plain timeout.
func withLinearizableTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	left := LinearizableTimeout
	if d, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(d)*9/10)
	}
	return context.WithTimeoutCause(ctx, left, errUnconfirmed)
}

// confirm has a majority confirm that this node leads, and then returns this node's ReadPoint.
func (t *Tracker) confirm(ctx context.Context) (ReadPoint, error) {
	ctx, cancel := withLinearizableTimeout(ctx)
	defer cancel()
	position, err := t.replica.ReadIndex(ctx)
	if errors.Is(err, errUnconfirmed) || errors.Is(err, context.DeadlineExceeded) {
		err = t.BehindError()
	}
	// Count the changes after the confirmation. An earlier count could miss an acknowledged change.
	return ReadPoint{position, t.topics.Changes()}, err
}

// CatchUp waits until this node has applied everything that the cluster acknowledged before the call. The time limit
// applies only to the wait after the leader has responded.
func (t *Tracker) CatchUp(ctx context.Context, timeout time.Duration) error {
	point, err := t.linearize(ctx)
	if err != nil {
		return err
	}
	timeout, err = t.AwaitPosition(ctx, point.Position, timeout)
	if err != nil || t.topics.Changes() >= point.TopicChanges {
		return err
	}
	// A change of a topic takes no position. Without this wait, a read could miss a new topic, or find a deleted one.
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err = t.topics.WaitChanges(bounded, point.TopicChanges); err != nil && ctx.Err() == nil {
		return t.BehindError()
	}
	return err
}

// linearize returns the point that a read which begins now has to see. A follower asks the leader, and concurrent
// reads share one request.
func (t *Tracker) linearize(ctx context.Context) (point ReadPoint, err error) {
	if t.replica.View().LeaderID == t.self {
		return t.confirm(ctx)
	}
	ctx, cancel := withLinearizableTimeout(ctx)
	defer cancel()
	// Do waits for a request that begins after this call. An earlier request could miss an acknowledged record.
	point, err = t.readIndexCalls.Do(ctx)
	switch {
	case err == nil:
		return point, nil
	case errors.Is(err, wait.ErrClosed):
		return point, apierr.Draining{}
	case errors.Is(err, errUnconfirmed), errors.Is(err, context.DeadlineExceeded):
		return point, t.BehindError()
	}
	return point, err
}

// askLeader asks the leader once for its ReadPoint. If the leader cannot be reached, the caller gets BEHIND,
// because all it can do is ask another node.
func (t *Tracker) askLeader(ctx context.Context, _ int) (point ReadPoint, err error) {
	v := t.replica.View()
	if v.LeaderID == "" || v.LeaderID == t.self || t.readIndex == nil {
		return point, &replica.NotLeaderError{LeaderID: v.LeaderID, Term: v.Term}
	}
	callCtx, cancel := context.WithTimeout(ctx, readIndexTimeout)
	defer cancel()
	point, err = t.readIndex(callCtx, v.LeaderID)
	switch {
	case err == nil:
		return point, nil
	case ctx.Err() != nil:
		return point, context.Cause(ctx)
	case apierr.ReasonOf(err) == apierr.ReasonNotLeader:
		return point, fmt.Errorf("ask %s: %w", v.LeaderID, err)
	}
	t.logger.Debug("the leader did not report the position for a linearizable read", "leader", v.LeaderID, "err", err)
	return point, t.BehindError()
}

// ReadIndex runs on the leader. It returns the point that a follower must reach before it serves a linearizable read.
func (t *Tracker) ReadIndex(ctx context.Context, _ *nodev1.ReadIndexRequest) (*nodev1.ReadIndexResponse, error) {
	point, err := t.confirm(ctx)
	if err != nil {
		return nil, err
	}
	return &nodev1.ReadIndexResponse{Term: t.replica.View().Term, Position: uint64(point.Position), TopicChanges: point.TopicChanges}, nil
}
