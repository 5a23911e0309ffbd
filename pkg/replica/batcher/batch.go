package batcher

import (
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Batch is one produce: Count records that are appended together, in order, or
// not at all.
type Batch struct {
	// Producer is the producer id; all zero means that the batch is not
	// deduplicated, and that it may be merged with its neighbours.
	Producer [16]byte
	// PrincipalHash identifies the principal and certificate name that the producer id
	// belongs to. The state machine refuses a batch that uses the id with another hash.
	PrincipalHash uint64
	Epoch         uint32
	FirstSeq      uint64
	Count         uint32
	// SentAt is set if the batch begins an epoch and an earlier attempt may have appended it already. It is the lowest
	// position at which that attempt can be in the log.
	SentAt *record.Position
	// CheckedIn is the term in which the caller began to check the request ids of the parts that have a Done mark (I32
	// in replica's DESIGN.md). 0 means the current term.
	CheckedIn uint64
	// Key is the request key, all zero for none. A keyed batch has one record.
	Key [16]byte
	// Records holds Count times {uvarint length, message}. The replica keeps a
	// reference until the batch is done; the caller must not change it.
	Records []byte
	// Parts take the place of Key and Records, which are for the default topic. Count is the sum of
	// their counts. Each group of parts is appended or refused by itself.
	Parts []record.Part
	// Marks are cursor commits and queue acknowledgements. A batch with marks has nothing else, and may use the disk's
	// reserve.
	Marks []record.Mark
	// Creator identifies the principal, for the limits on the topics that the parts create. 0 is an administrator, who
	// is exempt from the per-principal size limit and from the limit on creations per minute.
	Creator uint64
	// Timestamp is the leader's clock in unix ns. It is used to look up offsets by time.
	Timestamp int64
	// Commit, if set, receives the details of the batch's commit. The replica owns it until the batch is
	// done.
	Commit *Commit
}

// hasKeyedDone reports whether any part has both a request key and a Done mark, which finishes a consumed record.
func (b *Batch) hasKeyedDone() bool {
	return slices.ContainsFunc(b.Parts, func(p record.Part) bool { return p.Done != nil && p.Key != record.Key{} })
}

// Commit has the times and the entry of a batch that was applied, for traces.
type Commit struct {
	ProposedAt time.Time // when Raft was given its entry
	AppliedAt  time.Time // when the state machine had applied the entry, and readers saw it
	Index      uint64    // the index of the entry; 0: it was not applied
	Term       uint64
	Batches    int // the number of batches in the entry
}

// Result says where a batch is in the log. The offsets of a duplicate are those
// it got the first time.
type Result struct {
	FirstOffset record.Offset
	Count       uint32
	Duplicate   bool
	Position    record.Position   // the batch is readable on a node that has reached this position
	Parts       []PartResult      // replaces FirstOffset if the batch has parts
	Marks       []machine.Verdict // the verdicts on the batch's marks, if it has any
}

// PartResult says where a part is in its topic, or why it is not.
type PartResult struct {
	Offset    record.Offset
	Duplicate bool  // the batch's sequence or the part's request key was already known
	Resent    bool  // the sequence was known: an earlier attempt of this same batch appended the part
	Err       error // a *TopicError, *dispatch.RefusedError, *record.InvalidError or ErrOutcomeUnknown; the same for a whole group
}

// Check refuses a batch that nodes could not apply. It counts the records although the
// server has done so: a wrong count would shift every later offset, on all nodes and for good.
func (b *Batch) Check() error {
	if b.Marks != nil {
		return entry.CheckMarks(b.Marks...)
	}
	if err := entry.CheckBatchBytes(b.RecordBytes()); err != nil {
		return err
	}
	if b.Key != [16]byte{} && b.Count != 1 {
		return &record.InvalidError{Field: "request_key", Why: "a keyed batch holds one record"}
	}
	if b.FirstSeq+uint64(b.Count) < b.FirstSeq {
		return &record.InvalidError{Field: "first_sequence", Why: "sequences wrap around"}
	}
	if len(b.Parts) == 0 {
		b.Parts = nil
		return record.CheckBatch(b.Records, b.Count)
	}
	if len(b.Records) > 0 || b.Key != (record.Key{}) {
		return &record.InvalidError{Field: "parts", Why: "a batch with parts has neither records nor a request key of its own"}
	}
	for i := range b.Parts {
		if p := &b.Parts[i]; !p.Refused {
			if err := record.CheckBatch(p.Records, p.Count); err != nil {
				return err
			}
		}
	}
	return entry.CheckParts(b.Parts, b.Count)
}

// RecordBytes returns the size of all records that the batch brings into the log.
func (b *Batch) RecordBytes() int {
	size := len(b.Records)
	for i := range b.Parts {
		if !b.Parts[i].Refused {
			size += len(b.Parts[i].Records)
		}
	}
	return size
}
