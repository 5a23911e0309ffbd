package raftnet

import (
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// minRetryPause and maxRetryPause are the shortest and the longest pause between two attempts to reach a peer.
	minRetryPause = 10 * time.Millisecond
	maxRetryPause = 250 * time.Millisecond
)

// retryWhileReplicating retries a call to an unreachable peer as long as this node has to replicate to it. If Raft saw
// each failure, it would back off for up to ten seconds, and a returning peer would stay behind that long.
// Heartbeats have their own short pause. A starting node asks the voters a question (Ask), so any new inbound
// connection ends the pause.
//
// Raft waits for its replication goroutines when it shuts down, which also ends t.ctx. It does not wait for
// them when it steps down.
func (t *Transport) retryWhileReplicating(id raft.ServerID, term uint64, isRetryable func(error) bool, call func() error) error {
	backoff := wait.Backoff{Min: minRetryPause, Max: maxRetryPause}
	for {
		err := t.retryOnClosedConn(call)
		if err == nil || !isRetryable(err) || !t.opt.HasToReplicate(string(id), term) {
			return err
		}
		t.mu.Lock()
		arrived := t.arrived.Next()
		t.mu.Unlock()
		timer := time.NewTimer(backoff.Next())
		select {
		case <-timer.C:
		case <-arrived:
			timer.Stop()
			backoff.Reset() // the peer may not accept connections yet
		case <-t.ctx.Done():
			timer.Stop()
			return err
		}
	}
}

// IsHeartbeat reports whether req only says that its sender leads.
func IsHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// dialError reports a failure to connect to a peer.
type dialError struct {
	to  string
	err error
}

func (e *dialError) Error() string { return fmt.Sprintf("dial %s: %v", e.to, e.err) }

func (e *dialError) Unwrap() error { return e.err }

func isDialError(err error) bool {
	var d *dialError
	return errors.As(err, &d)
}

// isUnreachable reports whether err comes from the network and not from the peer.
func isUnreachable(err error) bool {
	var timeout net.Error
	return isDialError(err) || isClosedConn(err) || errors.Is(err, os.ErrDeadlineExceeded) ||
		errors.As(err, &timeout) && timeout.Timeout()
}
