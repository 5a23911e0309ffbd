package admit

import (
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Each record of an append-only topic gets two headers: the principal that wrote it, and a random salt. The leader adds
// them here, so that no client can forge them, and marks the part. The state machine refuses a part without that mark.

// earlyWriters lists the topics that are about to become append-only. Their records get the headers already. The state machine
// would otherwise refuse those in flight, and a stream cannot resend a record once later ones are appended.
type earlyWriters struct {
	// Submit holds mu for reading until its batch is queued. So after add, each batch is queued or sees the topic.
	mu     sync.RWMutex
	topics []string // once for each change in flight; guarded by mu
}

func (w *earlyWriters) add(topic string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.topics = append(w.topics, topic)
}

func (w *earlyWriters) remove(topic string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(w.topics, topic)
	w.topics = slices.Delete(w.topics, i, i+1)
}

// AddWritersEarly gives a topic's records the headers of an append-only topic, until stop is called. Call it before
// proposing the change that makes the topic append-only. When it returns, every batch without the headers is queued, so
// the caller can wait for those.
func (s *Submitter) AddWritersEarly(topic string) (stop func()) {
	s.earlyWriters.add(topic)
	return func() { s.earlyWriters.remove(topic) }
}

// needsWriter reports whether a topic is append-only, or about to be. earlyWriters.mu is held.
func (s *Submitter) needsWriter(topic string) bool {
	if slices.Contains(s.earlyWriters.topics, topic) {
		return true
	}
	t, _ := s.cfg.Catalog.Find(topic)
	return t.Config.AppendOnly
}

// addWriters adds the headers to the parts for append-only topics, or refuses the batch. earlyWriters.mu is held.
func (s *Submitter) addWriters(b *batcher.Batch) error {
	if b.IsKafka() {
		return nil // prepareKafka has added them
	}
	selected := make([]int, 0, record.MaxParts)
	records := 0
	for i := range b.Parts {
		p := &b.Parts[i]
		if p.Refused || p.IsExempt {
			continue
		}
		if s.needsWriter(p.Topic) {
			selected = append(selected, i)
			records += int(p.Count)
		}
	}
	if len(selected) == 0 {
		return nil
	}
	// The check precedes the allocation, since tiny records grow to many times their size.
	if growth := record.WriterBytes(b.Principal); b.RecordBytes()+records*growth > b.MaxBytes() {
		// A part may have the records of many clients, and later batches would overtake it. If the whole batch is refused,
		// a proxy resends its requests one by one, in order.
		return apierr.BatchGrowth{Topic: b.Parts[selected[0]].Topic, PerRecord: uint64(growth)}
	}
	// The digests of request ids must cover the records as the client sent them. A retry gets another salt, or none if the
	// topic has changed, and would look like other records with the same id.
	b.AddDigests()
	b.Parts = slices.Clone(b.Parts) // the caller's parts must not change
	for _, i := range selected {
		b.Parts[i].AddWriter(b.Principal)
	}
	return nil
}
