package server

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/internal/rounds"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

const (
	defaultWait = 50 * time.Millisecond
	// confirmTime limits the check that this node still leads. The check takes a round of heartbeats, on a
	// path that is an error anyway.
	confirmTime = 2 * time.Second
	// maxWait limits the wait that a request may ask for.
	maxWait = 30 * time.Second
)

// reader knows how far this node has come, and waits for it to come further. All reads share it.
type reader struct {
	self    string // id of this node
	log     Log
	topics  *catalog.Catalog
	replica Replica
	logger  hclog.Logger
	// readIndex asks the node with that id for its ReadIndex. Nil: followers refuse linearizable reads.
	readIndex func(ctx context.Context, leader string) (ReadPoint, error)
	asks      *rounds.Group[ReadPoint] // questions to the leader, which reads share
}

func newReader(cfg Config) *reader {
	r := &reader{self: cfg.NodeID, log: cfg.Log, topics: cfg.Replica.Topics(), replica: cfg.Replica, logger: cfg.Logger, readIndex: cfg.ReadIndex}
	r.asks = rounds.New(r.askLeader)
	return r
}

// visible returns how much of the log this node shows.
func (r *reader) visible() record.Position { return record.Position(r.log.Visible()) }

// behind returns the error of a node that has not come far enough.
func (r *reader) behind() error { return apierr.Behind{Visible: uint64(r.visible())} }

// reach waits until this node shows everything below position. It returns what is left of the bound.
func (r *reader) reach(ctx context.Context, position record.Position, bound time.Duration) (time.Duration, error) {
	if position <= r.visible() {
		return bound, nil
	}
	began := time.Now()
	if err := r.replica.WaitPosition(ctx, position, bound); err != nil {
		return 0, err
	}
	return max(0, bound-time.Since(began)), nil
}

// waitOf returns how long a request with that wait_ms may wait.
func waitOf(ms uint32) time.Duration {
	if ms == 0 {
		return defaultWait
	}
	return min(time.Duration(ms)*time.Millisecond, maxWait)
}
