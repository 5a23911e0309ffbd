package raftnet

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// isOutline reports whether raftstore.Store.GetOutline has left out the data of e. No other entry has extensions.
func isOutline(e *raft.Log) bool { return len(e.Extensions) > 0 }

// completeEntries reads the data of the outlines that the next requests need, and cuts req before any other outline.
func (t *Transport) completeEntries(req *raft.AppendEntriesRequest) error {
	bytesLeft := 2 * t.maxBytes() // a stream has two requests in flight
	for i, e := range req.Entries {
		if isOutline(e) && bytesLeft < 0 {
			req.Entries = req.Entries[:i]
			break
		}
		whole, err := t.complete(e)
		if err != nil {
			return fmt.Errorf("read entry %d: %w", e.Index, err)
		}
		req.Entries[i] = whole
		bytesLeft -= len(whole.Data)
		if len(whole.Data) > t.maxBytes()/2 {
			// The store does not cache entries of this size. Any that are read ahead would be read again.
			bytesLeft = -1
		}
	}
	return nil
}

// complete returns e with its data.
func (t *Transport) complete(e *raft.Log) (*raft.Log, error) {
	if !isOutline(e) {
		return e, nil
	}
	whole := new(raft.Log)
	if err := t.opt.GetLog(e.Index, whole); err != nil {
		return nil, err
	}
	if len(whole.Data) == 0 {
		// The log's start has moved to the entry, and the follower would store a no-op in place of its records.
		return nil, raft.ErrLogNotFound
	}
	return whole, nil
}
