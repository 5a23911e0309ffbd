package retention

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file lets the cluster's limits cut a topic with queues. Such a cut stops at the first fresh job, and pins the others.

// pinsJobs reports whether a cut of t must become an entry.RaiseFloor.
func pinsJobs(t *catalog.Topic) bool { return t.SparesJobs() && !t.Config.HasOwnRetention() }

// boundaryAt returns the boundary before the record at an offset.
func boundaryAt(c *catalog.Catalog, t catalog.Topic, offset record.Offset) (b entry.Boundary, err error) {
	b = entry.Boundary{Position: t.PositionAfter, Offset: offset}
	if offset < t.Next {
		b.Position, _, err = c.Records.Locate(t, offset)
	}
	return b, err
}

// cutLimit returns the position that no cut of t may pass. With an error, that is the floor.
func cutLimit(c *catalog.Catalog, t catalog.Topic) (record.Position, error) {
	if !pinsJobs(&t) {
		return t.PositionAfter, nil
	}
	lowest, err := c.Records.Lowest(t)
	if err != nil {
		return t.Floor, err
	}
	var queues jobs.Tables
	for _, q := range c.Consumers.QueuesOf(t.Name) {
		queues = append(queues, q.Jobs)
	}
	offset := t.FloorLimit(queues, lowest)
	if offset <= lowest {
		return t.Floor, nil
	}
	limit, err := boundaryAt(c, t, offset)
	if err != nil {
		return t.Floor, err
	}
	return limit.Position, nil
}

// pinningEntry returns the entry that makes a cut of a topic that pins jobs. It returns nil if the records at its ends are
// unreadable for now, and the next plan tries again.
func (e *Enforcer) pinningEntry(ctx context.Context, t catalog.Topic, cut entry.Cut) ([]byte, error) {
	c := e.cfg.Catalog
	t = t.NoWait()
	floor := min(cut.Floor, t.PositionAfter)
	lowest, lowestErr := c.Records.Lowest(t)
	offset, offsetErr := c.Records.OffsetFrom(t, floor)
	if lowestErr != nil || offsetErr != nil || floor <= t.Floor {
		return nil, nil //nolint:nilerr // the next plan tries again
	}
	floors := map[uint64]record.Position{t.ID: floor}
	check, err := e.cfg.CheckCuts(ctx, record.BaseTopic(t.Name), floors, time.Now().Add(catalog.IndexPatience))
	if err != nil {
		return nil, err
	}
	return entry.ChangeKeep(entry.Keep{
		Op: entry.RaiseFloor, Topic: t.Name, ID: t.ID, Config: cut.Config,
		From: entry.Boundary{Position: t.Floor, Offset: lowest}, To: entry.Boundary{Position: floor, Offset: offset}, Checked: check,
	}), nil
}
