package cluster

import (
	"context"
	"hash/crc32"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// extractBytes bounds the data in one FetchEntries message, unless an entry
	// alone is larger.
	extractBytes = 1 << 20
	// maxExtracts is how many peers are served entries or a checkpoint at a time:
	// each may hold a message of entries, or a small checkpoint, in memory.
	maxExtracts = 4
	// statePieceBytes bounds the state in one StreamCheckpoint message.
	statePieceBytes = 256 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Store is what Repairs needs of a replica.Replica.
type Store interface {
	Entries(first, last uint64, maxBytes int) (repair.Extract, error)
	NewestCheckpoint(max uint64) (repair.Checkpoint, error)
	CompareHash(name string, index, digest uint64) (known bool, own uint64, err error)
}

// Repairs gives peers the data with which they check and repair their own.
type Repairs struct {
	store        Store
	streams      *call.Supervisor
	extractSlots chan struct{} // a token for each peer being served
}

// NewRepairs returns a Repairs that serves from store.
func NewRepairs(store Store, streams *call.Supervisor) *Repairs {
	return &Repairs{store: store, streams: streams, extractSlots: make(chan struct{}, maxExtracts)}
}

// FetchEntries streams stored entries to a peer that lost its own. It needs neither a leader nor Raft. A node
// that is under repair itself also responds, as far as its log is intact.
func (r *Repairs) FetchEntries(req *nodev1.FetchEntriesRequest, stream grpc.ServerStream) error {
	if req.GetFirst() == 0 || req.GetFirst() > req.GetLast() {
		return apierr.Invalid{Field: "first", Why: "want 0 < first <= last"}
	}
	release, err := r.acquireExtractSlot()
	if err != nil {
		return err
	}
	defer release()
	return r.streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		for next, isFirst := req.GetFirst(), true; next <= req.GetLast() && next != 0; isFirst = false {
			x, err := r.store.Entries(next, req.GetLast(), extractBytes)
			if err != nil {
				return err
			}
			// The first message goes out even without entries, since it tells the peer the bounds of this log.
			if len(x.Entries) == 0 && !isFirst {
				return nil
			}
			resp := &nodev1.FetchEntriesResponse{CommitIndex: x.Commit, FirstIndex: x.First, LastIndex: x.Last}
			for _, e := range x.Entries {
				resp.Entries = append(resp.Entries, &nodev1.Entry{
					Index: e.Index, Term: e.Term, Type: uint32(e.Type), AppendedAt: e.AppendedAt,
					PayloadCrc: crc32.Checksum(e.Data, castagnoli), Data: e.Data,
				})
			}
			if err := snd.Send(resp); err != nil {
				return err
			}
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if len(x.Entries) == 0 {
				return nil
			}
			next += uint64(len(x.Entries))
		}
		return nil
	})
}

// StreamCheckpoint sends the newest checkpoint at or below an entry. Its index is 0 if there is none.
func (r *Repairs) StreamCheckpoint(req *nodev1.FetchCheckpointRequest, stream grpc.ServerStream) error {
	return r.streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		release, err := r.acquireExtractSlot()
		if err != nil {
			return err
		}
		defer release()
		c, err := r.store.NewestCheckpoint(req.GetMaxIndex())
		if err != nil {
			return err
		}
		if c.Index == 0 {
			return snd.Send(&nodev1.FetchCheckpointResponse{})
		}
		defer c.State.Close()
		resp := &nodev1.FetchCheckpointResponse{
			Index: c.Index, Term: c.Term, NextOffset: uint64(c.Next), LogBytes: c.Bytes, Configuration: c.Config, ConfigurationIndex: c.ConfigIndex,
		}
		for ctx.Err() == nil {
			if err := snd.Send(resp); err != nil {
				return err
			}
			piece, err := io.ReadAll(io.LimitReader(c.State, statePieceBytes))
			if err != nil || len(piece) == 0 {
				return err
			}
			resp = &nodev1.FetchCheckpointResponse{State: piece}
		}
		return context.Cause(ctx)
	})
}

// acquireExtractSlot takes one of the maxExtracts slots for peers under repair. The returned function frees the slot.
func (r *Repairs) acquireExtractSlot() (release func(), err error) {
	select {
	case r.extractSlots <- struct{}{}:
		return func() { <-r.extractSlots }, nil
	default:
		return nil, apierr.Overloaded{RetryAfter: 100 * time.Millisecond}
	}
}

// CompareHash responds to a peer with this node's hash of the state at an entry that was announced for comparison. If the
// peer's hash differs, this node also compares its own with those of the voters.
func (r *Repairs) CompareHash(ctx context.Context, req *nodev1.CompareHashRequest) (*nodev1.CompareHashResponse, error) {
	known, hash, err := r.store.CompareHash(call.CallerOf(ctx).Identity.Name, req.GetIndex(), req.GetHash())
	if err != nil {
		return nil, err
	}
	return &nodev1.CompareHashResponse{Known: known, Hash: hash}, nil
}
