package packer

import (
	"context"

	"github.com/logd-io/logd/internal/base/atrest"
)

// rounds counts the rounds of the loops that change files, or the figures about them.
type rounds struct{ tasks, files, usage, sizes, uploads, evictions atrest.Loop }

// Loops returns the loops that a test awaits until packing is at rest.
func (p *Packer) Loops() atrest.Loops {
	loops := atrest.Loops{
		"the leader's tasks":          &p.rounds.tasks,
		"fetching and removing packs": &p.rounds.files,
		"measuring the packs":         &p.rounds.usage,
		"measuring the topics":        &p.rounds.sizes,
	}
	if p.Bucket.Store != nil {
		loops["uploads"] = &p.rounds.uploads
		loops["evictions"] = &p.rounds.evictions
	}
	return loops
}

// counted returns step with its rounds counted in loop. A round is idle unless step asks for another, or hasWork says
// that something is left. hasWork runs on the loop's goroutine, and may be nil.
func counted(loop *atrest.Loop, step func(context.Context) (again bool), hasWork func() bool) func(context.Context) bool {
	return func(ctx context.Context) bool {
		loop.Begin()
		again := step(ctx)
		loop.End(!again && (hasWork == nil || !hasWork()))
		return again
	}
}

// hasWork reports whether the last step has put off a task, or an erasure awaits its round.
func (l *leader) hasWork() bool {
	if !l.Node.Cluster().IsLeader {
		return false
	}
	v := l.Catalog.View()
	return l.hasPutOffWork || l.needsSwap || max(l.purge.index, v.Urgent) > v.Purged
}

// hasWork reports whether this node lacks files, or has yet to confirm a purge.
func (k *keeper) hasWork() bool {
	v := k.Catalog.View()
	return len(k.packs.Missing(v.Runs)) > 0 || k.purged.Load() < v.Purged
}

// hasWork reports whether the topics' sizes rest on an old measurement.
func (r *reporter) hasWork() bool { return r.Usage() != r.measured }

// hasWork reports whether a restore point is being prepared.
func (u *uploader) hasWork() bool { return u.request != nil }
