package dispatch

import (
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// queueWindow says up to which offsets the partitions of a by_key queue may take fresh jobs. No key of those jobs is in two
// partitions, so a key's jobs reach the tables in the log's order.
type queueWindow struct {
	finder  window
	ends    windowEnds
	covered []*epochState // the partitions for which the ends were found. A rewind, a pause or a resumption changes the list
}

// current returns the window. It looks at the topic only once the window's jobs are taken, which matters with many partitions.
func (w *queueWindow) current(rc *receiver) (_ windowEnds, err error) {
	covered := make([]*epochState, 0, len(rc.keys.partitions))
	hasJobs := false
	for _, part := range rc.keys.partitions {
		if part != nil && part.keepsOrder() {
			covered = append(covered, part.state)
			hasJobs = hasJobs || part.firstUntaken < w.ends.of(part.number)
		}
	}
	if !hasJobs || !slices.Equal(covered, w.covered) {
		w.covered = covered
		w.ends, err = w.find(rc)
	}
	return w.ends, err
}

// find returns no ends after an error.
func (w *queueWindow) find(rc *receiver) (windowEnds, error) {
	rows, err := rc.t.topics.Rows(rc.name.Topic)
	if err != nil {
		return windowEnds{}, err
	}
	// The window begins at the first fresh job in each table, although its mark may be in flight. The state machine may refuse
	// that mark, and a later job of its key must not have passed it by then.
	from := slices.Repeat([]record.Offset{math.MaxUint64}, max(partitionOf(rows[len(rows)-1].Name)+1, len(rc.keys.partitions)))
	for _, part := range rc.keys.partitions {
		if part != nil && part.keepsOrder() {
			from[part.number] = part.firstFresh
		}
	}
	if slices.ContainsFunc(rows, func(t catalog.Topic) bool { return offsetIn(from, partitionOf(t.Name)) < t.Pins.To }) {
		// A scan does not see the pinned records below a floor. Only a rewind or a restore makes fresh jobs of those.
		return rc.windowOfOldest(rows)
	}
	ends, err := w.finder.update(rc.t.topics, rows, from)
	if err != nil || !rc.keys.awaitsCommit(rows, ends) {
		return ends, err
	}
	// A new scan may reach further. Otherwise a job that has just been appended would wait for the commit of unrelated leases.
	w.finder.forget()
	return w.finder.update(rc.t.topics, rows, from)
}

// windowOfOldest returns a window that has only the oldest fresh job.
func (rc *receiver) windowOfOldest(rows []catalog.Topic) (windowEnds, error) {
	var oldest *partitionJobs
	var oldestPosition record.Position
	for i := range rows {
		part := rc.keys.partition(partitionOf(rows[i].Name))
		if part == nil || !part.keepsOrder() || part.firstFresh >= rows[i].ReadEnd() {
			continue
		}
		part.q.mu.Lock()
		position, err := rc.t.positionOf(part, part.firstFresh)
		part.q.mu.Unlock()
		if err != nil {
			return windowEnds{}, err
		}
		if oldest == nil || position < oldestPosition {
			oldest, oldestPosition = part, position
		}
	}
	ends := make([]record.Offset, len(rc.keys.partitions))
	if oldest != nil && oldestPosition < catalog.StablePosition(rows) { // an earlier job of its key may be open
		ends[oldest.number] = oldest.firstFresh + 1
	}
	return windowEnds{offsets: ends}, nil
}

// awaitsCommit reports whether only marks in flight keep a window from ending, while further jobs lie beyond it.
func (s *sharedKeys) awaitsCommit(rows []catalog.Topic, ends windowEnds) bool {
	hasMore := false
	for i := range rows {
		part := s.partition(partitionOf(rows[i].Name))
		if part == nil || !part.keepsOrder() {
			continue
		}
		if part.firstUntaken < ends.of(part.number) {
			return false
		}
		hasMore = hasMore || part.firstUntaken < rows[i].ReadEnd()
	}
	return hasMore
}

// isInWindow reports whether a fresh job may be taken now. A receiver that names its partition takes them all, since the others may
// have no receivers.
func (p *pick) isInWindow(offset record.Offset) bool {
	if p.keys == nil || p.rc.whole == nil {
		return true
	}
	if p.keys.windowErr == nil && offset < p.keys.window.of(partitionOf(p.Topic.Name)) {
		return true
	}
	p.waitElsewhere(p.keys.windowErr)
	return false
}
