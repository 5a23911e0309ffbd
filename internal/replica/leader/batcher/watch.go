package batcher

import (
	"slices"

	"github.com/logd-io/logd/internal/wire/record"
)

// The leader sometimes decides about a group by the records that its key has. A write of that key may be in flight meanwhile, and
// come between the decision and the group. A watch rules that out. Unlike a condition, it leaves no trace in the entry.

// KeyWatch refuses a group if its key may have got a record since the leader has looked.
type KeyWatch struct {
	At, Parts int    // the group's first part, and its number of parts
	Topic     string // the bare name
	Key       string
	Since     record.Position // the leader has seen the key's records below it
	Refusal   error           // as for Batch.Refuse
}

// Watch adds a watch for a group that has a Done mark.
func (b *Batch) Watch(w KeyWatch) { b.watches = append(b.watches, w) }

type topicKey struct{ topic, key string }

// checkWatches refuses the groups whose keys may have changed. The entry leads its round, so all earlier ones are applied. Its
// conditions have their newest lookups.
func (b *Batcher) checkWatches(pr *proposal) {
	var isWritten map[topicKey]bool // for each watched key: an earlier group of the entry may write it
	for _, p := range pr.waiting {
		for _, w := range p.batch.watches {
			if isWritten == nil {
				isWritten = make(map[topicKey]bool)
			}
			isWritten[topicKey{w.Topic, w.Key}] = false
		}
	}
	if isWritten == nil {
		return
	}
	m := b.cfg.State.LockMachine()
	// A node that has lost and regained its leadership may have yet to apply the writes of another leader.
	isCurrent := m.Term() == b.cfg.Term()
	next := m.Next
	b.cfg.State.UnlockMachine()
	for _, p := range pr.waiting {
		watches := p.batch.watches
		if watches != nil {
			// These slices are the caller's.
			p.batch.Parts = slices.Clone(p.batch.Parts)
			p.batch.refusals = slices.Clone(p.batch.refusals)
		}
		for i := range p.batch.Parts {
			for ; len(watches) > 0 && watches[0].At == i; watches = watches[1:] {
				w := &watches[0]
				holds := isCurrent && !isWritten[topicKey{w.Topic, w.Key}] && b.isUnchanged(w, next)
				if !holds && !p.batch.Parts[i].Refused {
					p.batch.Refuse(w.At, w.Parts, w.Refusal)
				}
			}
			noteWrites(isWritten, &p.batch.Parts[i])
		}
	}
}

// isUnchanged reports whether the log certainly has no record of a watched key between w.Since and the position next.
func (b *Batcher) isUnchanged(w *KeyWatch, next record.Position) bool {
	if w.Since >= next {
		return true
	}
	versions, end, err := b.cfg.Topics.Keys.VersionsOfKey(w.Topic, []byte(w.Key), w.Since)
	return err == nil && end >= next && len(versions) == 0
}

// noteWrites notes the watched keys that a part may write.
func noteWrites(isWritten map[topicKey]bool, p *record.Part) {
	if p.Refused {
		return
	}
	topic := record.BaseTopic(p.Topic)
	if p.If != nil && !p.If.Holds(p.If.Found) {
		// Producers may try to add a unique job all the time. Counting their conflicts would keep its worker from finishing.
		if wasWritten, isWatched := isWritten[topicKey{topic, string(p.FirstKey())}]; isWatched && !wasWritten {
			return
		}
	}
	for rest := p.Records; len(rest) > 0; {
		var rec []byte
		rec, rest, _ = record.Cut(rest)
		if _, isWatched := isWritten[topicKey{topic, string(record.KeyField(rec))}]; isWatched {
			isWritten[topicKey{topic, string(record.KeyField(rec))}] = true
		}
	}
}
