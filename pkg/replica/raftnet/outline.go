package raftnet

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// isOutline reports whether raftstore.Store.GetOutline has left out the data of e. No other entry has extensions.
func isOutline(e *raft.Log) bool { return len(e.Extensions) > 0 }

// completeEntries reads the data of the first entry if that is an outline, and cuts req before the next outline.
func (t *Transport) completeEntries(req *raft.AppendEntriesRequest) error {
	if len(req.Entries) > 0 && isOutline(req.Entries[0]) {
		index := req.Entries[0].Index
		whole := new(raft.Log)
		if err := t.opt.GetLog(index, whole); err != nil {
			return fmt.Errorf("read entry %d: %w", index, err)
		}
		if len(whole.Data) == 0 {
			// The log's start has moved to the entry, and the follower would store a no-op in place of its records.
			return fmt.Errorf("read entry %d: %w", index, raft.ErrLogNotFound)
		}
		req.Entries[0] = whole
	}
	if i := slices.IndexFunc(req.Entries, isOutline); i >= 0 {
		req.Entries = req.Entries[:i]
	}
	return nil
}
