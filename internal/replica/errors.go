package replica

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// A batch can end with these errors of package batcher.
type (
	OverloadedError      = batcher.OverloadedError
	GapError             = batcher.GapError
	FencedError          = batcher.FencedError
	UnknownProducerError = batcher.UnknownProducerError
	TopicError           = batcher.TopicError
	ReusedError          = batcher.ReusedError
	PartialRetryError    = batcher.PartialRetryError
)

// The errors of a part with a condition on its key.
type (
	KeyConflictError = batcher.KeyConflictError
	LookupError      = batcher.LookupError
)

var (
	// ErrDraining refuses a call while the node transfers leadership or shuts down.
	ErrDraining = batcher.ErrDraining

	// ErrOutcomeUnknown ends a call whose entry may or may not be committed.
	ErrOutcomeUnknown = batcher.ErrOutcomeUnknown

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
	ErrNoOtherVoter = errors.New("no other voter can take over leadership from this node")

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

// GrowthError refuses a batch that would exceed its limit with the headers of an append-only topic.
type GrowthError struct {
	Topic     string
	PerRecord int // the bytes that each record gains
}

func (e *GrowthError) Error() string {
	return fmt.Sprintf("each record gains %d bytes in topic %q, so the batch exceeds the limit of %d bytes", e.PerRecord, e.Topic, entry.MaxBatchBytes)
}

// LeftOutError refuses the append of a dead letter. It wraps the verdict AlreadyDone, so that clients of every version
// go on with the next dead letter.
type LeftOutError struct {
	Cursor record.Consumer
	Why    string
}

func (e *LeftOutError) Error() string {
	return fmt.Sprintf("%s leaves a dead letter out: %s", e.Cursor, e.Why)
}

func (e *LeftOutError) Unwrap() error {
	return &dispatch.RefusedError{Consumer: e.Cursor, Verdict: machine.AlreadyDone}
}

// BehindError reports that this node's log is not readable up to the asked
// position yet. Next is the position that its next record gets.
type BehindError struct{ Next record.Position }

func (e *BehindError) Error() string {
	return fmt.Sprintf("this node is behind the requested position; its next position is %d", e.Next)
}

// PositionUnknownError is a leader's response to a position beyond every record of this cluster. Waiting for
// it would be pointless.
type PositionUnknownError struct{ Next record.Position }

func (e *PositionUnknownError) Error() string {
	return fmt.Sprintf("the requested position lies beyond the log; the next position is %d", e.Next)
}

// NameTakenError refuses a new node whose certificate name already has another
// id in the configuration; that id has to be removed first.
type NameTakenError struct{ Name, ID string }

func (e *NameTakenError) Error() string {
	return fmt.Sprintf("name %s already belongs to node %s, which must be removed first", e.Name, e.ID)
}

// TransferError reports that a leadership transfer failed and this node still leads. Another attempt may
// succeed.
type TransferError struct{ Err error }

func (e *TransferError) Error() string { return "leadership transfer failed: " + e.Err.Error() }

// Unwrap returns Raft's reason.
func (e *TransferError) Unwrap() error { return e.Err }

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

// TooOldError refuses to add a node whose version cannot read the cluster's format.
type TooOldError struct {
	ID     string
	Format int // the cluster's
}

func (e *TooOldError) Error() string {
	return fmt.Sprintf("this cluster uses format %d, and the version of %s cannot read it: upgrade that node to let it join", e.Format, e.ID)
}
