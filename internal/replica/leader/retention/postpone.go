package retention

import (
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// maxWaitingBytes is how many bytes of records, in all partitions together, may wait for reported starts beyond their
	// limits. Any client can ask for a start. A hold needs a transaction, and only the disk bounds it.
	maxWaitingBytes = 1 << 30
	// The waiting records may also take at most 1/spareShare of the spare disk space. The rest stays free, since
	// deleting them later may need space to rewrite a pack.
	spareShare = 4
)

// admitAll calls admit for each of a mechanism's cuts, and forgets that mechanism's decisions for all other partitions.
// It returns the cuts that may be proposed now, lowered where a reader needs that, and the ids of the partitions whose
// floors wait. The mechanism must decide on those partitions again in its next round.
func (s *starts) admitAll(by mechanism, limits Limits, cuts []entry.Cut) (admitted []entry.Cut, waiting []uint64) {
	highest := make(map[uint64]record.Position, len(cuts)) // dead letters may have a cut for their age and one for the cluster's size
	for _, cut := range cuts {
		highest[cut.Topic] = max(highest[cut.Topic], cut.Floor)
	}
	s.mu.Lock()
	maps.DeleteFunc(s.decided[by], func(id uint64, _ decision) bool { return highest[id] == 0 })
	s.mu.Unlock()
	for _, cut := range cuts {
		if cut.Floor < highest[cut.Topic] {
			continue
		}
		floor := s.admit(by, limits, cut)
		if floor < cut.Floor {
			waiting = append(waiting, cut.Topic)
		}
		if floor > 0 {
			cut.Floor = floor
			admitted = append(admitted, cut)
		}
	}
	return admitted, waiting
}

// admit notes the floor that a mechanism has decided for one partition under the cluster's limits, and returns how far the
// floor may rise now. It returns 0 if the floor must stay where it is.
//
// For example, the floor is 100, the cut asks for 150, and a reader was told to start at 120. The result is 120. But if
// the records from 120 to 150 exceed the partition's share of the waiting bytes, the floor rises until the rest fits.
//
// No floor passes an open record either (T6). The state machine would stop there too, but a checked cut must not go further
// than its check, and a transaction may end between the two.
func (s *starts) admit(by mechanism, limits Limits, cut entry.Cut) record.Position {
	t, err := s.catalog.FindID(cut.Topic)
	if err == nil && cut.Floor > t.StablePosition() {
		cut.Floor = t.StablePosition()
		if cut.Floor <= t.Floor {
			return 0
		}
	}
	s.mu.Lock()
	last := s.decided[by][cut.Topic]
	s.decided[by][cut.Topic] = decision{Cut: cut, limits: limits, admitted: cut.Floor}
	held := s.heldAt(t.Name)
	reported := min(s.reports[cut.Topic].lowest(), held)
	isHeld := held < cut.Floor
	share := s.share
	if isHeld {
		share = s.heldShare
	}
	s.mu.Unlock()
	if reported >= cut.Floor || share == 0 {
		return cut.Floor
	}
	t = t.WithOpen() // open and aborted records take space too
	d := decision{Cut: cut, limits: limits, admitted: last.admitted, waitsAt: max(reported, t.Floor), waitingBytes: last.waitingBytes, isHeld: isHeld}
	if err != nil || d.waitsAt >= min(cut.Floor, t.PositionAfter) {
		return cut.Floor
	}
	floor := d.waitsAt
	if d != last || d.waitingBytes > share { // an idle partition is measured once
		withWaiting, errWaiting := s.catalog.Space.MostBytesFrom(t, d.waitsAt)
		kept, errKept := s.catalog.Space.MostBytesFrom(t, cut.Floor)
		if errWaiting != nil || errKept != nil {
			return cut.Floor // records of unknown size could fill the disk
		}
		d.waitingBytes = withWaiting - min(kept, withWaiting)
		if d.waitingBytes > share {
			// Too many bytes would wait, so the floor passes the oldest reported starts after all. If the search fails,
			// the floor stays too low, and the next round tries again.
			within, _ := s.catalog.Space.FloorWithin(t, kept+share)
			floor = min(max(within, floor), cut.Floor)
		}
	}
	d.admitted = floor
	s.mu.Lock()
	s.decided[by][cut.Topic] = d
	s.mu.Unlock()
	if floor == t.Floor {
		return 0
	}
	return floor
}

// divide sets how many bytes may wait for readers in each partition, given the spare disk space. If too many bytes
// waited in the last round, the partitions with the most lose some. For example, with a budget of 100 MiB, partitions
// with 80, 60 and 10 MiB keep 45, 45 and 10.
func (s *starts) divide(spare uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all, unheld []uint64
	for _, decided := range s.decided {
		for _, d := range decided {
			if d.waitingBytes > 0 {
				all = append(all, d.waitingBytes)
			}
			if d.waitingBytes > 0 && !d.isHeld {
				unheld = append(unheld, d.waitingBytes)
			}
		}
	}
	s.heldShare = shareOf(all, spare/spareShare)
	s.share = min(s.heldShare, shareOf(unheld, maxWaitingBytes))
}

// shareOf returns the level to which the largest sizes must shrink to fit a budget, or the budget if all fit. It sorts sizes.
func shareOf(sizes []uint64, budget uint64) uint64 {
	slices.Sort(sizes)
	left := budget
	for i, size := range sizes {
		if share := left / uint64(len(sizes)-i); size > share {
			return share
		}
		left -= size
	}
	return budget
}
