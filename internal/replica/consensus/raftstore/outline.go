package raftstore

import (
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// outlineBytes is the size above which Raft gets only the outline of an entry from the disk. Raft reads 64 entries for each
	// request to a follower, however few the transport then sends. That would be 64 MiB of a proxy's batches, or a gigabyte of Kafka's.
	outlineBytes = 320 << 10
	// largeBytes is the size above which an entry from the disk does not stay in memory.
	largeBytes = 2 << 20
)

// GetOutline is GetLog for an entry that Raft reads only to replicate it. It may leave out the data of a large one. It then
// sets Extensions, so that no store accepts the entry in that form.
func (s *Store) GetOutline(index uint64, out *raft.Log) error {
	e, ok := s.outline(index)
	if !ok {
		if err := s.getLog(index, out, outlineBytes); err != nil || len(out.Data) <= outlineBytes {
			return err
		}
		e, ok = s.outline(index) // getLog has noted it, unless the entry is in memory anyway
	}
	if ok {
		*out = raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Extensions: []byte("outline")}
	}
	return nil
}

func (s *Store) outline(index uint64) (commitlog.Entry, bool) {
	e, ok := s.outlines.get(index)
	// The cache is not told when the start moves, and must not return an entry that has left the log.
	return e, ok && index > s.log.Start().Index
}

// keep caches an applied entry from the disk, or its outline if it has more than keepBytes.
func (s *Store) keep(e commitlog.Entry, keepBytes int) {
	if len(e.Data) <= keepBytes {
		s.cold.put(e)
		return
	}
	e.Data = nil
	s.outlines.put(e)
}
