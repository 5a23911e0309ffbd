package pack

import (
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// ChunkAt returns the chunk that spans a topic's offset. It returns nil if there is none, or its index is unreadable.
func (s *Store) ChunkAt(runs manifest.Runs, topic uint64, offset record.Offset) *Chunk {
	run, _, _ := s.findRun(runs, topic, offset)
	if run == nil {
		return nil
	}
	k, _ := s.seek(run, bound{topic: topic, offset: offset})
	return k
}
