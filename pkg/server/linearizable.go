package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
)

const (
	// linearizableTimeout limits a linearizable read, unless the caller's deadline is earlier. It covers the leader's
	// answer and, on a follower, the wait to catch up with that answer.
	linearizableTimeout = 5 * time.Second
	// readIndexTimeout limits one ReadIndex request to the leader, which all waiting reads share.
	readIndexTimeout = 2 * time.Second
)

// errUnconfirmed ends a linearizable read that no majority has confirmed in time. It never reaches
// a caller.
var errUnconfirmed = errors.New("no majority confirmed the leader in time")

// withLinearizableTimeout returns a context that limits a linearizable read. It ends a little before the caller's
// deadline, so that the caller gets a reason instead of a plain timeout.
func withLinearizableTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	left := linearizableTimeout
	if d, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(d)*9/10)
	}
	return context.WithTimeoutCause(ctx, left, errUnconfirmed)
}

// ReadPoint is how far a node must have applied the log before it answers a linearizable read.
type ReadPoint struct {
	Position     record.Position
	TopicChanges uint64 // counts creations, changes and deletions of topics, which take no position
}

// confirm has a majority confirm that this node leads, and then returns this node's ReadPoint.
func (r *nodeProgress) confirm(ctx context.Context) (ReadPoint, error) {
	ctx, cancel := withLinearizableTimeout(ctx)
	defer cancel()
	position, err := r.replica.ReadIndex(ctx)
	if errors.Is(err, errUnconfirmed) || errors.Is(err, context.DeadlineExceeded) {
		err = r.behindError()
	}
	return ReadPoint{position, r.topics.Changes()}, err
}

// catchUp waits until this node has applied everything that the cluster acknowledged before the call. The time limit
// applies only to the wait after the leader has answered.
func (r *nodeProgress) catchUp(ctx context.Context, timeout time.Duration) error {
	point, err := r.linearize(ctx)
	if err != nil {
		return err
	}
	if timeout, err = r.awaitPosition(ctx, point.Position, timeout); err != nil || r.topics.Changes() >= point.TopicChanges {
		return err
	}
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err = r.topics.WaitChanges(bounded, point.TopicChanges); err != nil && ctx.Err() == nil {
		return r.behindError()
	}
	return err
}

// linearize returns the point that a read which begins now has to see. A follower asks the leader, and concurrent
// reads share one request.
func (r *nodeProgress) linearize(ctx context.Context) (point ReadPoint, err error) {
	if r.replica.View().LeaderID == r.self {
		return r.confirm(ctx)
	}
	ctx, cancel := withLinearizableTimeout(ctx)
	defer cancel()
	point, err = r.readIndexCalls.Do(ctx)
	switch {
	case err == nil:
		return point, nil
	case errors.Is(err, wait.ErrClosed):
		return point, apierr.Draining{}
	case errors.Is(err, errUnconfirmed), errors.Is(err, context.DeadlineExceeded):
		return point, r.behindError()
	}
	return point, err
}

// askLeader asks the leader once for its ReadPoint. If the leader cannot be reached, the caller gets BEHIND,
// because all it can do is ask another node.
func (r *nodeProgress) askLeader(ctx context.Context, _ int) (point ReadPoint, err error) {
	v := r.replica.View()
	if v.LeaderID == "" || v.LeaderID == r.self || r.readIndex == nil {
		return point, &replica.NotLeaderError{LeaderID: v.LeaderID, Term: v.Term}
	}
	callCtx, cancel := context.WithTimeout(ctx, readIndexTimeout)
	defer cancel()
	point, err = r.readIndex(callCtx, v.LeaderID)
	switch {
	case err == nil:
		return point, nil
	case ctx.Err() != nil:
		return point, context.Cause(ctx)
	case apierr.ReasonOf(err) == apierr.ReasonNotLeader:
		return point, fmt.Errorf("ask %s: %w", v.LeaderID, err)
	}
	r.logger.Debug("the leader did not report the position for a linearizable read", "leader", v.LeaderID, "err", err)
	return point, r.behindError()
}

// ReadIndex runs on the leader. It returns the point that a follower must reach before it serves a linearizable read.
func (s *Server) ReadIndex(ctx context.Context, _ *nodev1.ReadIndexRequest) (*nodev1.ReadIndexResponse, error) {
	point, err := s.progress.confirm(ctx)
	if err != nil {
		return nil, err
	}
	return &nodev1.ReadIndexResponse{Term: s.replica.View().Term, Position: uint64(point.Position), TopicChanges: point.TopicChanges}, nil
}
