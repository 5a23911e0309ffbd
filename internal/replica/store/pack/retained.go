package pack

import (
	"iter"

	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// RetainedChunks yields the immutable chunks of a run that have retained records, and ends with the first error. It may join
// neighbours of one topic and one pack. It reads only the index.
func (s *Store) RetainedChunks(run *manifest.Run, rules manifest.Rules) iter.Seq2[*Chunk, error] {
	return func(yield func(*Chunk, error) bool) {
		for k, err := range s.walk(run, bound{}, func(*Chunk) bool { return true }) {
			if err != nil {
				yield(nil, err)
				return
			}
			if count, _ := k.retained(rules(k.Topic)); count > 0 && !yield(k, nil) {
				return
			}
		}
	}
}
