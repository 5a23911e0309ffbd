package packer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

const (
	// expiryMargin is how much longer an object must live than retention keeps its records. The margin allows for
	// retention being a little late, and for clocks that differ.
	expiryMargin = time.Hour
	// expiryLogPause is how often a node repeats that a rule endangers records.
	expiryLogPause = time.Hour
)

// LifecycleReport describes the lifecycle rule that applies to uploaded packs. It is zero without one.
type LifecycleReport struct {
	First      bucket.Expiry // the earliest of an endangered pack or, without one, that of any pack
	Endangered int64         // the bytes of packs that the store deletes while their records are retained
	Evicted    int64         // the part of Endangered that this node lacks
}

// Warning is empty unless packs are endangered.
func (r LifecycleReport) Warning() string {
	if r.Endangered == 0 {
		return ""
	}
	state := "This node keeps them on its disk, but a restore may lack them"
	if r.Evicted > 0 {
		state = fmt.Sprintf("This node lacks %s of them, and downloads what fits on its disk; the rest may be lost", syntax.Size(uint64(r.Evicted)))
	}
	return fmt.Sprintf("the bucket's lifecycle rule %q deletes %s of packs before their retention ends, the first on %s. %s. Exempt this prefix from the rule",
		r.First.Rule, syntax.Size(uint64(r.Endangered)), r.First.Date(), state)
}

// lifecycle finds the endangered packs: those whose objects a lifecycle rule of the store will delete while their
// records are still retained. Such an object does not count as a copy (B7). Only the evictor's goroutine uses it.
type lifecycle struct {
	expiries expiries

	endangered      map[manifest.Number]bool
	endangeredBytes int64
	toFetch         []manifest.File // the endangered packs that this node lacked, by their expiry
	reviewAt        time.Time
	warnedAt        time.Time
}

// watchLifecycle notices changes of the store's rules and of retention, and reports whether it has more requests to make.
func (e *evictor) watchLifecycle(ctx context.Context) (hasMore bool, _ error) {
	runs := e.Catalog.View().Runs
	hasMore, err := e.expiries.refresh(ctx, uploadedPacks{runs, e.BucketState().Uploaded})
	if began := time.Now(); !began.Before(e.reviewAt) {
		e.publishLifecycle(e.review(runs))
		e.reviewAt = began.Add(min(50*time.Since(began), maxSamplePause)) // a fiftieth of a core
	}
	return hasMore, err
}

// review judges all packs by the current retention, which may have grown since their eviction.
func (e *evictor) review(runs manifest.Runs) (report LifecycleReport) {
	endangered := make(map[manifest.Number]bool)
	rules := e.rules()
	e.toFetch = nil
	// Without a known lifecycle rule, no index has to be read.
	for i := 0; i < len(runs) && len(e.expiries.known) > 0; i++ {
		found, err := e.endangeredIn(&runs[i], rules)
		if err != nil { // the last judgement stands until the index is fetched
			found = e.endangered
		}
		for _, f := range runs[i].Packs {
			expiry := e.expiries.of(f)
			if !report.First.IsSet() {
				report.First = expiry
			}
			if !expiry.IsSet() || !found[f.Number] {
				continue
			}
			if report.Endangered == 0 || expiry.At.Before(report.First.At) {
				report.First = expiry
			}
			endangered[f.Number] = true
			report.Endangered += f.Size
			if !e.packs.Has(f) {
				report.Evicted += f.Size
				e.toFetch = append(e.toFetch, f)
			}
		}
	}
	slices.SortStableFunc(e.toFetch, func(a, b manifest.File) int { return e.expiries.of(a).At.Compare(e.expiries.of(b).At) })
	e.endangered = endangered
	e.endangeredBytes = report.Endangered
	return report
}

func (e *evictor) publishLifecycle(report LifecycleReport) {
	was := e.lifecycleReport.Swap(&report)
	switch {
	case report.Endangered > 0 && time.Since(e.warnedAt) >= expiryLogPause:
		e.warnedAt = time.Now()
		e.Logger.Error(report.Warning())
	case report.Endangered > 0:
	case !e.warnedAt.IsZero():
		e.warnedAt = time.Time{}
		e.Logger.Info("no lifecycle rule endangers retained records any more")
	case report.First.IsSet() && (was == nil || !was.First.IsSet()):
		e.Logger.Info("a lifecycle rule of the bucket deletes packs, but only after their retention ends", "rule", report.First.Rule)
	}
}

// withoutEndangered asks the store about packs that are about to be evicted, and returns those that may go.
func (e *evictor) withoutEndangered(ctx context.Context, packs []manifest.File) ([]manifest.File, error) {
	// A rule may be newer than the last survey, and after the eviction the object may be the last copy (B7).
	if err := e.expiries.ask(ctx, packs); err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(packs, e.expiries.expires) {
		return packs, nil
	}
	var safe []manifest.File
	runs := e.Catalog.View().Runs
	rules := e.rules()
	for i := range runs {
		for _, f := range runs[i].Packs {
			if !slices.Contains(packs, f) {
				continue
			}
			found, err := e.endangeredIn(&runs[i], rules)
			// With an unreadable index, nothing shows that the records expire before their object, so the pack stays.
			if found[f.Number] || err != nil && e.expiries.expires(f) {
				e.endangered[f.Number] = true
			} else {
				safe = append(safe, f)
			}
		}
	}
	return safe, nil
}

// endangeredIn returns the packs of a run whose objects may expire before all their records have.
func (e *evictor) endangeredIn(run *manifest.Run, rules manifest.Rules) (map[manifest.Number]bool, error) {
	if !slices.ContainsFunc(run.Packs, e.expiries.expires) {
		return nil, nil
	}
	found := make(map[manifest.Number]bool)
	for k, err := range e.packs.RetainedChunks(run, rules) {
		if err != nil {
			return nil, err
		}
		f := run.Packs[k.Pack]
		if e.expiries.expires(f) && !found[f.Number] && e.mayOutlive(k, e.expiries.of(f).At.Add(-expiryMargin)) {
			found[f.Number] = true
		}
	}
	return found, nil
}

// mayOutlive reports whether any record of a retained chunk may still be retained at the deadline.
func (e *evictor) mayOutlive(k *pack.Chunk, deadline time.Time) bool {
	if !time.Now().Before(deadline) { // whatever the age says: retention can pause
		return true
	}
	age := e.ageOf(k.Topic)
	return age == 0 || !time.Unix(0, k.Newest).Add(age).Before(deadline)
}

// ageOf returns the age at which retention deletes any record of a topic, or 0 if there is no such age.
func (e *evictor) ageOf(topic uint64) time.Duration {
	t, err := e.Catalog.FindID(topic)
	switch {
	case err != nil, t.SparesJobs():
		return 0
	case t.Config.HasOwnRetention():
		return t.Config.RetainAge
	}
	age := e.Node.Retention().Age
	if age == 0 {
		return 0
	}
	return max(age, retention.DeadAge(e.Catalog, t.Name))
}
