package machine

import (
	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
)

// rehashedRuns is how many unchanged runs a fingerprint hashes again. They take turns, so corrupt memory still shows.
const rehashedRuns = 1024

// runSums has the hashes from the last fingerprint. With a bucket, hashing all runs would stall the state machine. Its slices are immutable.
type runSums struct {
	runs manifest.Runs
	sums []uint64
	turn int
}

// runRows has the same sum as its listSection.
type runRows struct {
	listSection[manifest.Runs, manifest.Run]
	known *runSums
}

func (s *topics) runSection(number uint8) section {
	x := newListSection(number, "runs", &s.packs.Runs, (*manifest.Run).Fields)
	if len(s.packs.Runs) > rehashedRuns {
		x.rows = runRows{listSection[manifest.Runs, manifest.Run]{&s.packs.Runs, (*manifest.Run).Fields}, &s.runSums}
	}
	return x
}

func (x runRows) Sum() (sum uint64) {
	runs := *x.list
	old := *x.known
	at := 0
	sums := make([]uint64, len(runs))
	turn := (old.turn + 1) % (len(runs)/rehashedRuns + 1)
	var b []byte
	for i := range runs {
		for at < len(old.runs) && old.runs[at].From < runs[i].From {
			at++
		}
		if at < len(old.runs) && i/rehashedRuns != turn && isCopy(&old.runs[at], &runs[i]) {
			sums[i] = old.sums[at]
		} else {
			b = row.Append(b[:0], &runs[i], x.fields)
			sums[i] = xxhash.Sum64(b)
		}
		sum = mix(sum, sums[i])
	}
	*x.known = runSums{runs, sums, turn}
	return sum
}

func isCopy(a, b *manifest.Run) bool {
	sharesPacks := len(a.Packs) == len(b.Packs) && len(a.Packs) > 0 && &a.Packs[0] == &b.Packs[0]
	hasSameFiles := sharesPacks && a.Index == b.Index && a.Keys == b.Keys
	return hasSameFiles && a.From == b.From && a.To == b.To
}
