package jobs

import "github.com/logd-io/logd/internal/wire/record"

// Erase drops up to budget rows that lie within [from, to), since a row may quote its record in an error. Fresh jobs
// without such a row stay until the leader reads their placeholders. Only a mirror finishes the jobs of a copy, so they just lose their errors.
func (t *Table) Erase(from, to record.Offset, isCopy bool, budget int) (e Effect) {
	t.mu.Lock()
	defer t.mu.Unlock()
	// Blocked jobs go first, so that no key passes to a job that is about to be dropped.
	for _, s := range [...]State{Blocked, Fresh, Scheduled, Leased, Ready, Delayed, Dead} {
		for j := t.firstFrom(s, from); j != nil && j.End() <= to && e.Dropped < budget; j = t.firstFrom(s, j.End()) {
			if j.Offset < from || isCopy && j.LastError() == "" {
				continue
			}
			t.remove(j)
			e.Dropped++
			if isCopy {
				kept := *j
				kept.setLastError("")
				t.insert(kept)
				continue
			}
			t.passKeyOn(j)
			if s == Dead {
				e.Settled = append(e.Settled, j.Link)
			} else {
				e.Skipped += uint64(j.End() - j.Offset)
			}
		}
	}
	return e
}

// EraseErrors takes the errors from up to budget dead jobs whose dead letters are erased, and returns how many it has changed.
func (t *Table) EraseErrors(isErased func(letter record.Offset) bool, budget int) (changed int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for j := t.firstFrom(Dead, 0); j != nil && changed < budget; j = t.firstFrom(Dead, j.End()) {
		if j.LastError() != "" && isErased(j.Link) {
			t.remove(j)
			kept := *j
			kept.setLastError("")
			t.insert(kept)
			changed++
		}
	}
	return changed
}
