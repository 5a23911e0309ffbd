package deletions

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the backups from which restores_test.go restores.

// savedTopic is a backup of the cluster, and what the model then knew of one topic.
type savedTopic struct {
	name       string
	file       []byte
	madeAt     time.Time
	partitions []*topic // of the topic and of its dead letters; immutable

	ends map[string]uint64 // by partition: the highest next offset since then

	// What was erased under that name since, as the operator must list it.
	erasedKeys    []string
	erasedRecords map[*item]bool // by their identities
}

// sourceOf returns "red" for each partition of red, and of its dead letters.
func sourceOf(name string) string {
	source, _, _ := strings.Cut(record.BaseTopic(name), ".dead")
	return source
}

// withLetters returns the partitions of a topic and of its dead letters.
func (m *model) withLetters(name string) []*topic {
	return filter(sorted(m.topics), func(t *topic) bool { return sourceOf(t.name) == name })
}

// backUp replaces the topic's earlier backup.
func (w *world) backUp(t *topic) {
	var file bytes.Buffer
	began := time.Now()
	w.call("back up", t.base(), func(ctx context.Context, cl *client.Client) error {
		_, err := backup.Write(ctx, cl, &file, backup.Options{To: math.MaxUint64, Timeout: callTimeout, Progress: func(uint64) {}})
		return err
	}, func() {
		if time.Since(w.checkedAt) > 0 {
			return // the backup has waited, so the model cannot tell which records were gone by then
		}
		w.backups[t.base()] = &savedTopic{
			name: t.base(), file: file.Bytes(), madeAt: began, partitions: cloneTopics(w.withLetters(t.base())), erasedRecords: map[*item]bool{},
			ends: map[string]uint64{},
		}
		for _, p := range w.backups[t.base()].partitions {
			p.forgetTransactions()
		}
	})
}

// identity returns the same for a record, and for its clones in backups and restored topics.
func (r *item) identity() *item { return cmp.Or(r.cloneOf, r) }

// listErasedKey notes an erasure for the restores of the topic's backup.
func (m *model) listErasedKey(t *topic, key string) {
	if t.name != t.base() { // the list has no line for a key in one partition
		m.listErasedRecords(t, func(r *item) bool { return r.key == key })
	} else if saved := m.backups[t.name]; saved != nil && !slices.Contains(saved.erasedKeys, key) {
		saved.erasedKeys = append(saved.erasedKeys, key)
	}
}

// listErasedRecords is listErasedKey for an erasure by offsets.
func (m *model) listErasedRecords(source *topic, matches func(*item) bool) {
	saved := m.backups[source.base()]
	if saved == nil {
		return
	}
	for _, t := range m.erasedWith(source) {
		for _, r := range filter(t.records, matches) {
			saved.erasedRecords[r.identity()] = true
		}
	}
}

// cloneTopics returns topics that share nothing mutable with the given ones.
func cloneTopics(topics []*topic) (clones []*topic) {
	c := cloner{map[*item]*item{}, map[*letter]*letter{}, map[*queue]*queue{}}
	for _, t := range topics {
		clone := new(*t)
		clone.records = nil
		for _, r := range t.records {
			clone.records = append(clone.records, c.item(r))
		}
		clone.queues = cloneValues(t.queues, c.queue)
		clone.cursors = cloneValues(t.cursors, func(old *cursor) *cursor {
			clone := new(*old)
			clone.keys = cloneValues(old.keys, c.item)
			return clone
		})
		clones = append(clones, clone)
	}
	return clones
}

// cloner remembers the clones of all that has several references.
type cloner struct {
	items   map[*item]*item
	letters map[*letter]*letter
	queues  map[*queue]*queue
}

// cloneOnce returns the clone of old. For a new one, it calls cloneReferences.
func cloneOnce[T any](clones map[*T]*T, old *T, cloneReferences func(*T)) *T {
	if old != nil && clones[old] == nil {
		clones[old] = new(*old)
		cloneReferences(clones[old])
	}
	return clones[old]
}

func cloneValues[K comparable, V any](old map[K]V, clone func(V) V) map[K]V {
	m := maps.Clone(old)
	for k, v := range m {
		m[k] = clone(v)
	}
	return m
}

func (c cloner) item(old *item) *item {
	return cloneOnce(c.items, old, func(r *item) {
		r.fate = fate{history: slices.Clone(r.history)}
		r.cloneOf = old.identity()
		r.copyOf = c.item(r.copyOf)
		r.replacedBy = c.item(r.replacedBy)
		r.deletedBy = c.item(r.deletedBy)
		r.letter = c.letter(r.letter)
	})
}

func (c cloner) letter(old *letter) *letter {
	return cloneOnce(c.letters, old, func(l *letter) {
		l.original = c.item(l.original)
	})
}

func (c cloner) queue(old *queue) *queue {
	return cloneOnce(c.queues, old, func(q *queue) {
		q.leasedAt = nil
		q.jobs = cloneValues(q.jobs, func(old *job) *job {
			j := new(*old)
			j.fate = fate{history: slices.Clone(j.history)}
			j.record = c.item(j.record)
			j.letter = c.letter(j.letter)
			return j
		})
	})
}
