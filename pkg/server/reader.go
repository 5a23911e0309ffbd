package server

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

const (
	defaultWait = 50 * time.Millisecond
	// confirmTimeout limits the check that this node still leads. The check takes a round of heartbeats, on a
	// path that is an error anyway.
	confirmTimeout = 2 * time.Second
	// maxWait limits the wait that a request may ask for.
	maxWait = 30 * time.Second
)

// nodeProgress reports the position that this node has reached, and waits for a later one. All calls share
// it. It knows no offsets: readCall decides whether an offset may be read.
type nodeProgress struct {
	self    string // id of this node
	log     Log
	topics  *catalog.Catalog
	replica Replica
	logger  hclog.Logger
	// readIndex asks the node with that id for its ReadIndex. Nil: followers refuse linearizable reads.
	readIndex      func(ctx context.Context, leader string) (ReadPoint, error)
	readIndexCalls *wait.Rounds[ReadPoint] // ReadIndex requests to the leader, which concurrent reads share
}

func newNodeProgress(cfg Config) *nodeProgress {
	r := &nodeProgress{self: cfg.NodeID, log: cfg.Log, topics: cfg.Replica.Topics(), replica: cfg.Replica, logger: cfg.Logger, readIndex: cfg.ReadIndex}
	r.readIndexCalls = wait.NewRounds(r.askLeader)
	return r
}

// nextPosition returns the position that the next record gets on this node.
func (r *nodeProgress) nextPosition() record.Position { return record.Position(r.log.Visible()) }

// behindError returns the BEHIND error, which says that this node has not applied enough of the log.
func (r *nodeProgress) behindError() error { return apierr.Behind{Visible: uint64(r.nextPosition())} }

// awaitPosition waits until all records below position are readable on this node. It returns what remains of the time
// limit.
func (r *nodeProgress) awaitPosition(ctx context.Context, position record.Position, timeout time.Duration) (time.Duration, error) {
	if position <= r.nextPosition() {
		return timeout, nil
	}
	began := time.Now()
	if err := r.replica.WaitPosition(ctx, position, timeout); err != nil {
		return 0, err
	}
	return max(0, timeout-time.Since(began)), nil
}

// waitOf returns how long a request with that wait_ms may wait.
func waitOf(ms uint32) time.Duration {
	if ms == 0 {
		return defaultWait
	}
	return min(millis(ms), maxWait)
}
