package retention

import (
	"errors"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// flooredLog is the log as seen by the topics that share one retention age. Their floor is the position below which
// their records are deleted.
type flooredLog struct {
	*commitlog.Log
	topics *catalog.Catalog
	floor  record.Position
}

func (f flooredLog) Lowest() uint64 { return uint64(max(f.floor, f.topics.View().Lowest)) }

// Expired returns the position below which all records were appended before cutoff. It searches the packs, and then the
// log.
//
// The search must not begin at f.floor. The caller keeps the result, and a topic with young records below that floor
// may get this age later. Those records would then be deleted too early (I35).
func (f flooredLog) Expired(cutoff, future int64, prev commitlog.Expiry) (commitlog.Expiry, error) {
	v := f.topics.View()
	from := resumeAt(v, record.Position(prev.Below))
	below, isFinal, err := f.topics.Packs.Expired(v.Runs, from, cutoff, future)
	inPacks := commitlog.Expiry{Below: uint64(below)}
	if isFinal {
		return inPacks, err
	}
	inLog, err := f.Log.Expired(cutoff, future, prev)
	// The log's search treats everything below the log's start as expired, although packs may hold young records there.
	// So its result counts only if it lies beyond the packed position.
	switch {
	case f.topics.View().Packed != v.Packed:
		return inPacks, err // neither search has seen the records of the new run
	case inLog.Below > uint64(v.Packed), v.Packed == 0:
		return inLog, err
	}
	inPacks.Scanned = inLog.Scanned
	return inPacks, err
}

// resumeAt returns where a search continues after an earlier result. It goes back to the start of the run that has that
// result. A flush or a merge may have rounded the times in that run up since, and CheckFloor would then refuse the
// earlier result as too young.
func resumeAt(v *catalog.View, earlier record.Position) record.Position {
	if earlier <= v.Lowest {
		return v.Lowest
	}
	if runs := v.Runs.Between(earlier-1, earlier); len(runs) > 0 {
		return max(runs[0].From, v.Lowest)
	}
	return earlier
}

// nextFloor returns the floor that the policy p asks for, and whether that is above the current floor.
func (e *Enforcer) nextFloor(p *Policy, floor record.Position, now clock.Time) (record.Position, bool) {
	next, err := e.checkedFloor(p, floor, now)
	if err != nil {
		e.cfg.Logger.Warn("retention cannot determine the age of records", "err", err)
	}
	return next, next > max(floor, e.cfg.Catalog.View().Lowest)
}

// checkedFloor is p.DecideAt with a second check of what the age would delete. The result is safe also with an error.
func (e *Enforcer) checkedFloor(p *Policy, floor record.Position, now clock.Time) (record.Position, error) {
	log := flooredLog{e.cfg.Log, e.cfg.Catalog, floor}
	searched := e.cfg.Catalog.View()
	next, searchErr := p.DecideAt(log, now)
	if next <= floor || !p.IsByAge(next) {
		return next, searchErr
	}
	// The search builds on cached results. Check it with a lookup that uses none of them, or one bug there would delete
	// records that have not reached the age (I35).
	err := CheckFloor(e.cfg.Catalog, entry.Floor{Age: p.Age, Position: next}, now.WithoutGap(p.Age))
	if err == nil {
		return next, searchErr
	}
	p.Reset() // the next round would otherwise continue from the refused result
	lowest := record.Position(log.Lowest())
	if e.cfg.Catalog.View() != searched {
		return lowest, nil // the records have moved meanwhile, so the next round searches again
	}
	return lowest, e.reportTooYoung(err)
}

// reportTooYoung tells the operator if err is a *TooYoungError. It returns any other error.
func (e *Enforcer) reportTooYoung(err error) error {
	if !errors.As(err, new(*TooYoungError)) {
		return err
	}
	e.reportRefusal(err)
	return nil
}

// reportRefusal tells the operator why a second check has stopped a deletion.
func (e *Enforcer) reportRefusal(err error) {
	e.metrics.refused.Inc()
	e.refusalLog.Do(func() {
		e.cfg.Logger.Error("retention has refused its own plan, and keeps the records; report a bug, unless the plan was for an age and the clocks were wrong",
			"err", err)
	})
}
