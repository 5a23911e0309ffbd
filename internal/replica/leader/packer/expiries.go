package packer

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

const (
	// maxSamplePause is the longest time between two looks for a changed lifecycle rule.
	maxSamplePause = 5 * time.Minute
	// surveyFiles is how many objects a node asks about between two rounds of evictions and downloads.
	surveyFiles = 512
)

// expiries caches when the store's lifecycle rules will delete each pack's object. The store tells that for one object
// at a time. While no rule is known, expiries only samples a few packs now and then. Once one is known, it asks about
// every pack, and does so again whenever a response has changed. One goroutine uses it.
type expiries struct {
	store       bucket.Expirer // nil: the store has no rules
	samplePause time.Duration

	known     map[manifest.Number]knownExpiry // empty while no rule is known
	survey    int                             // counts the changes of the rules
	samples   int
	sampledAt time.Time
}

// knownExpiry is an object's expiry, with the value of expiries.survey when it was asked for. After the rules have
// changed, it is due to be asked for again, but is used until then.
type knownExpiry struct {
	bucket.Expiry
	survey int
}

func newExpiries(c bucket.Config) expiries {
	store, _ := c.Store.(bucket.Expirer)
	return expiries{store: store, samplePause: min(c.PointInterval, maxSamplePause), known: make(map[manifest.Number]knownExpiry)}
}

func (x *expiries) of(f manifest.File) bucket.Expiry { return x.known[f.Number].Expiry }

func (x *expiries) expires(f manifest.File) bool { return x.of(f).IsSet() }

func (x *expiries) isCurrent(f manifest.File) bool {
	known, ok := x.known[f.Number]
	return ok && known.survey == x.survey
}

// uploadedPacks are the packs of some runs that are in the bucket: those whose numbers are at most last.
type uploadedPacks struct {
	runs manifest.Runs
	last manifest.Number
}

// all yields the oldest records first.
func (u uploadedPacks) all(yield func(manifest.File) bool) {
	for i := range u.runs {
		for _, f := range u.runs[i].Packs {
			if f.Compare(u.last) <= 0 && !yield(f) {
				return
			}
		}
	}
}

// sample returns the smallest and the largest pack, since a rule can select by size, and the pack whose turn it is.
func (u uploadedPacks) sample(turn int) []manifest.File {
	var smallest, largest, next manifest.File
	count := 0
	for f := range u.all {
		if count == 0 || f.Size < smallest.Size {
			smallest = f
		}
		if f.Size > largest.Size {
			largest = f
		}
		count++
	}
	if count == 0 {
		return nil
	}
	turn %= count
	for next = range u.all {
		if turn == 0 {
			break
		}
		turn--
	}
	return slices.Compact([]manifest.File{smallest, next, largest})
}

// refresh makes the requests that are due, and reports whether more are.
func (x *expiries) refresh(ctx context.Context, packs uploadedPacks) (hasMore bool, _ error) {
	if x.store == nil {
		return false, nil
	}
	if time.Since(x.sampledAt) >= x.samplePause {
		x.forgetOthers(packs)
		sample := packs.sample(x.samples)
		if err := x.ask(ctx, sample); err != nil || sample == nil {
			return false, err
		}
		x.samples++
		x.sampledAt = time.Now()
	}
	if len(x.known) == 0 {
		return false, nil
	}
	var due []manifest.File
	for f := range packs.all {
		if !x.isCurrent(f) {
			due = append(due, f)
		}
		if len(due) == surveyFiles {
			break
		}
	}
	return len(due) == surveyFiles, x.ask(ctx, due)
}

// forgetOthers forgets obsolete packs, and all packs once it is certain that none expires.
func (x *expiries) forgetOthers(packs uploadedPacks) {
	if len(x.known) == 0 {
		return
	}
	kept := make(map[manifest.Number]knownExpiry)
	mayExpire := false
	for f := range packs.all {
		if known, ok := x.known[f.Number]; ok {
			kept[f.Number] = known
		}
		mayExpire = mayExpire || x.expires(f) || !x.isCurrent(f)
	}
	if !mayExpire {
		clear(kept)
	}
	x.known = kept
}

// ask notes the current expiries of some packs.
func (x *expiries) ask(ctx context.Context, packs []manifest.File) error {
	if x.store == nil {
		return nil
	}
	var mu sync.Mutex
	return inParallel(packs, 4*transfers, func(f manifest.File) error {
		expiry, err := x.store.Expiry(ctx, pack.ObjectOf(f).Name)
		mu.Lock()
		defer mu.Unlock()
		switch {
		case bucket.IsBad(err):
			// The object is missing or corrupt, which a sweep reports. Keep its last known expiry: the rule may be what
			// deleted it, and would delete a replacement too.
			expiry = x.of(f)
		case err != nil:
			return err
		}
		x.note(f, expiry)
		return nil
	})
}

func (x *expiries) note(f manifest.File, expiry bucket.Expiry) {
	// One changed response means that the rules have changed, so no other known expiry can be trusted.
	if x.isCurrent(f) && x.of(f) != expiry {
		x.survey++
	}
	if expiry.IsSet() || len(x.known) > 0 {
		x.known[f.Number] = knownExpiry{expiry, x.survey}
	}
}
