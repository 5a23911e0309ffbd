package packer

import (
	"maps"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// beginPurgePass gives the topics that the purge awaits a pass of their own. A pass ends for all its topics together, so in
// a shared one an erasure would wait for the largest of them.
func (l *leader) beginPurgePass(v *catalog.View, disk Disk) {
	w := &l.keys
	if w.isPurgePass() || len(l.purge.passes) == 0 || v.LogFloor() < l.purge.end {
		return
	}
	next := pass{from: v.Packed, to: v.Packed, began: time.Now()}
	outdated := l.Outdated()
	for _, id := range slices.Sorted(maps.Keys(l.purge.passes)) {
		t, err := l.Catalog.FindID(id)
		if err != nil || next.began.Before(w.stuck[id]) || !isIndexed(v, &t) {
			continue
		}
		if due, ok := l.planPass(v, &t, outdated, disk); ok {
			next.topics = append(next.topics, due)
			next.from = min(next.from, t.CompactionFloor())
		}
		if len(next.topics) == manifest.MaxCompacted {
			break
		}
	}
	if next.topics != nil {
		w.interruptWith(next)
	}
}

func isIndexed(v *catalog.View, t *catalog.Topic) bool {
	for range v.Unindexed(t) {
		return false
	}
	return true
}

// isPurgePass reports whether the current pass is that of a purge.
func (w *keyWork) isPurgePass() bool { return w.paused != nil }

// interruptWith pauses the current pass, if any, until next has ended. The topics of next leave it: it would take their
// progress back, which the state machine refuses.
func (w *keyWork) interruptWith(next pass) {
	isTaken := make(map[uint64]bool)
	for _, t := range next.topics {
		isTaken[t.id] = true
	}
	paused := w.pass
	paused.topics = slices.DeleteFunc(paused.topics, func(t passTopic) bool { return isTaken[t.id] })
	if len(paused.topics) == 0 {
		paused.topics = nil
	}
	w.paused = &paused
	w.pass = next
}
