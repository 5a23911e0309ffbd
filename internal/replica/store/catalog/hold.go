package catalog

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// MaxErasureDelay is how long a backup may keep files that an erasure is to remove.
const MaxErasureDelay = 2 * time.Hour

// Holds lists the views whose files this node must keep for now.
type Holds struct {
	c   *Catalog
	all []*Hold // guarded by c.mu
}

// Hold keeps this node from removing the packs and segments of a view. A low disk or an erasure may end it early.
type Hold struct {
	*View
	c        *Catalog
	backup   string // describes it for people; "": the hold is no backup's
	hasEnded atomic.Bool

	delaysSince atomic.Pointer[time.Time]               // nil: no erasure waits for it
	purged      atomic.Pointer[manifest.PurgedErasures] // written under Catalog.mu
	aborted     atomic.Pointer[manifest.Aborted]        // see KeepAborted; nil: those of View

	// nulls is nil unless the hold is a backup's. That has the settings of its first moment, so it must not get the tombstones
	// that a later change of them makes. It is a pointer because a released type must stay comparable.
	nulls *map[uint64]manifest.Nulls
}

// Hold holds the current view, for work that can begin again. The caller must release it.
func (hs *Holds) Hold() *Hold { return hs.HoldForBackup("") }

// HoldForBackup is like Hold, but erasures wait for it, and give the description as their reason.
func (hs *Holds) HoldForBackup(description string) *Hold {
	hs.c.mu.Lock()
	defer hs.c.mu.Unlock()
	h := &Hold{View: hs.c.View(), c: hs.c, backup: description}
	h.purged.Store(new(manifest.PurgedErasures))
	if description != "" {
		h.nulls = new(hs.c.Keys.allNulls())
	}
	hs.all = append(hs.all, h)
	return h
}

// KeepAborted makes the hold's scanners hide all records that are aborted by now, even once a purge has forgotten them. A
// backup calls it after it has listed the open transactions, so that each abort is in one of the two. It returns ErrRestoring
// if a purge has already come between the hold and the call.
func (h *Hold) KeepAborted() error {
	v := h.c.View()
	if !v.CanShow(&h.Manifest) && h.c.Outcomes().PositionAfter > 0 {
		return ErrRestoring
	}
	h.aborted.Store(&v.Aborted)
	return nil
}

// Release ends the hold. Calling it again is harmless.
func (h *Hold) Release() {
	h.c.mu.Lock()
	defer h.c.mu.Unlock()
	h.hasEnded.Store(true)
	h.c.Holds.all = slices.DeleteFunc(h.c.Holds.all, func(o *Hold) bool { return o == h })
}

// HasEnded reports whether the hold is released.
func (h *Hold) HasEnded() bool { return h.hasEnded.Load() }

// YieldToErasure tells the hold that an erasure must remove some of its files. That ends a backup's hold only if
// MaxErasureDelay has passed since the first call, and any other hold at once.
func (h *Hold) YieldToErasure() {
	h.delaysSince.CompareAndSwap(nil, new(time.Now()))
	if h.backup == "" || time.Since(*h.delaysSince.Load()) >= MaxErasureDelay {
		h.Release()
	}
}

// List returns the current view and all holds. Later holds have that view or a newer one.
func (hs *Holds) List() (*View, []*Hold) {
	hs.c.mu.RLock()
	defer hs.c.mu.RUnlock()
	return hs.c.View(), slices.Clone(hs.all)
}

// AwaitedBackup describes the oldest backup for which an erasure waits, or returns "".
func (hs *Holds) AwaitedBackup() string {
	_, holds := hs.List()
	for _, h := range holds {
		if h.backup != "" && h.delaysSince.Load() != nil {
			return h.backup
		}
	}
	return ""
}

// keepErasures gives the backups the erasures that a purge takes out of the view, since their files still have the records.
// It must precede the new view, or a scanner could find an erasure in neither place; mu is held.
func (hs *Holds) keepErasures(purged uint64) {
	v := hs.c.View()
	if purged <= v.Purged || len(v.Erasures) == 0 {
		return
	}
	for _, h := range hs.all {
		if h.backup != "" {
			h.purged.Store(h.purged.Load().With(v.Erasures))
		}
	}
}

// purgedErasures returns the erasures that were purged after the hold began. It returns nil for a nil hold.
func (h *Hold) purgedErasures() *manifest.PurgedErasures {
	if h == nil {
		return nil
	}
	return h.purged.Load()
}

func (h *Hold) keptAborted() manifest.Aborted {
	if kept := h.aborted.Load(); kept != nil {
		return *kept
	}
	return h.Aborted
}
