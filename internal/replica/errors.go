package replica

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/pkg/apierr"
)

// The replica returns the kinds of package apierr wherever it knows all that the caller gets to see. The server
// completes or translates the errors of this file.

// TopicError is a verdict against a group of parts, or against a change of a topic.
type TopicError = batcher.TopicError

var (
	// ErrClosed refuses calls on a replica after Close.
	ErrClosed = errors.New("replica is closed")

	// ErrNotRunning refuses calls that need Raft before it has been started:
	// the node belongs to no cluster yet, or Run was not called.
	ErrNotRunning = errors.New("raft is not running on this node")

	// ErrHasState refuses a Bootstrap on a node that already has Raft state.
	ErrHasState = errors.New("node already has raft state")

	// ErrPeersChanged refuses a removal because the configuration has changed since the caller read it.
	ErrPeersChanged = errors.New("the configuration has changed")

	// ErrNoOtherVoter refuses Transfer on the only voter of its cluster.
	ErrNoOtherVoter = apierr.Precondition{Why: "no other voter can take over leadership from this node"}

	// ErrRaftStopped ends Run when Raft stopped by itself: this node was removed
	// from the configuration.
	ErrRaftStopped = errors.New("raft stopped: this node was removed from the cluster; move its data_dir aside to let it join as a new node")
)

// NotLeaderError reports that this node does not lead, so that nothing was
// appended. LeaderID is empty when no leader is known at Term.
type NotLeaderError struct {
	LeaderID string
	Term     uint64
}

func (e *NotLeaderError) Error() string {
	if e.LeaderID == "" {
		return fmt.Sprintf("not the leader; no leader known in term %d", e.Term)
	}
	return fmt.Sprintf("not the leader; leader of term %d is %s", e.Term, e.LeaderID)
}

// DiskLowError refuses a batch for lack of disk space. A batch needs free space above the reserve on a majority of the
// voters that includes the leader. Nothing was appended.
type DiskLowError struct {
	Low          []string // ids of voters below their reserve
	Silent       []string // ids of voters that do not respond
	Holder       string   // the topic to trim; "" unless one holds the missing bytes
	Missing      uint64   // the bytes to free on the leader
	PackingLacks uint64   // the bytes that packing lacks to free any space
	RetryAfter   time.Duration
}

func (e *DiskLowError) Error() string {
	msg := "disk below its reserve on " + strings.Join(e.Low, ", ")
	if len(e.Silent) > 0 {
		msg += ", and no response from " + strings.Join(e.Silent, ", ")
	}
	msg += ": enlarge the disk, free up space outside data_dir, or lower log.reserve"
	if e.Missing > 0 {
		msg += "; the leader lacks " + syntax.CompactSize(e.Missing)
	}
	if e.PackingLacks > 0 {
		msg += fmt.Sprintf("; packing needs %s more before it can free space", syntax.CompactSize(e.PackingLacks))
	}
	switch {
	case e.Holder == "":
	case e.PackingLacks > 0:
		msg += fmt.Sprintf("; otherwise trim or delete topic %q, which loses those records", e.Holder)
	default:
		msg += fmt.Sprintf("; topic %q holds most of the space: if you can lose its records, trim or delete it", e.Holder)
	}
	return msg
}

// FatalError ends Run after a fault that this process must not survive: a
// failed write or fsync, corruption, or divergence. Its stores are unusable.
type FatalError struct{ Err error }

func (e *FatalError) Error() string { return "fatal: " + e.Err.Error() }

// Unwrap returns the fault itself.
func (e *FatalError) Unwrap() error { return e.Err }

// FormatError refuses to switch to a format, because some members might be unable to read it.
type FormatError struct {
	Format      int
	Old, Silent []string
}

func (e *FormatError) Error() string {
	msg := fmt.Sprintf("the switch to format %d needs every node running a version that reads it", e.Format)
	if len(e.Old) > 0 {
		msg += "; upgrade " + strings.Join(e.Old, ", ")
	}
	if len(e.Silent) > 0 {
		msg += "; no response from " + strings.Join(e.Silent, ", ")
	}
	return msg
}
