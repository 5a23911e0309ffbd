package admit

import (
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// errRedriveByAppend refuses the `done` token of a record.RedriveCursor. Clients up to v0.5.0 redrive a job by appending its dead letter
// with that token. Every other reader would get the record a second time, and it would undo later writes and erasures of its key (Q6).
var errRedriveByAppend = &record.InvalidError{Field: "done", Why: "it belongs to a redrive cursor, and a redrive no longer appends dead letters: " +
	"run logd queue redrive, or upgrade the client to v0.6.0 or later. To append a dead letter as a new record, read it with a cursor of another name"}

// resolveTokens checks the `done` token of each group against its cursor or queue, and completes it for the state machine. A token of a
// redrive, or one whose check has to wait for the bucket, refuses only its group, since the others may be from other clients. Any
// other failure refuses the batch.
func (s *Submitter) resolveTokens(b *batcher.Batch) error {
	for at, group := range record.Groups(b.Parts) {
		done := group[0].Done
		if done == nil {
			continue
		}
		if done.IsRedrive() {
			b.Refuse(at, len(group), errRedriveByAppend)
		} else if err := s.cfg.Consumers.ResolveOutput(done); pack.InBucket(err) != nil {
			b.Refuse(at, len(group), err)
		} else if err != nil {
			return err
		}
	}
	return nil
}
