package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/admit"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Topics returns the topics, for reads. The catalog stays the same until Close.
func (r *Replica) Topics() *catalog.Catalog { return r.topics }

// CreateTopic creates an empty topic. creator is as in Batch.Creator. Like the other changes of topics, CreateTopic
// works only on the leader, and reports a refusal as a *TopicError.
func (r *Replica) CreateTopic(ctx context.Context, name string, c record.TopicConfig, creator uint64) error {
	if err := cmp.Or(entry.CheckWholeTopic(name), c.CheckWhole()); err != nil {
		return err
	}
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Create, Name: name, Config: c, Creator: creator})
}

// UpdateTopic sets the selected fields of a topic's configuration. It does not bring deleted records back.
func (r *Replica) UpdateTopic(ctx context.Context, name string, c record.TopicConfig, fields record.TopicFields) error {
	if err := entry.CheckWholeTopic(name); err != nil {
		return err
	}
	if fields&^record.SetsRetainAge != 0 || r.isAppendOnly(name) { // an age conflicts with no other setting
		if _, err := r.ReadIndex(ctx); err != nil {
			return err
		}
		t, err := r.topics.Find(name)
		if errors.Is(err, catalog.ErrNotFound) {
			return batcher.Refusal(name, machine.NotFound)
		}
		if err := cmp.Or(err, CheckUpdate(&t.Topic, c, fields)); err != nil {
			return err
		}
		if err := CheckGrowth(r.topics, &t.Topic, t.Config.With(c, fields)); err != nil {
			return err
		}
		// Leave these fields out where there is nothing to clear, so that such an update writes no entry.
		const optional = record.SetsAppendOnly | record.SetsPartitions | record.SetsCompactionLag | record.SetsCompression
		fields &^= optional &^ (t.Config.NonZero() | c.NonZero())
		if fields == 0 {
			return nil
		}
	}
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Update, Name: name, Config: c, Fields: fields})
}

// CheckUpdate returns a *record.InvalidError or a *TopicError unless a topic can take the selected fields of c.
func CheckUpdate(t *machine.Topic, c record.TopicConfig, fields record.TopicFields) error {
	to := t.Config.With(c, fields)
	switch forbidden := t.ForbiddenFields(c, fields); {
	case forbidden != 0 && !to.AppendOnly:
		return &record.InvalidError{Field: "append_only", Why: "ending the protection needs a call of its own; set " + forbidden.String() + " in another"}
	case forbidden != 0:
		return batcher.Refusal(t.Name, machine.AppendOnly)
	case to.AppendOnly && t.Name == record.DefaultTopic:
		return &record.InvalidError{Field: "append_only", Why: `the topic "default" cannot have it; use a topic with a name, like "audit"`}
	case t.HasKeys() && to.Keys == record.NoKeys:
		return &record.InvalidError{Field: "keys", Why: `a topic cannot lose its keys, since its deletions rest on them; "history" keeps every new record`}
	}
	return to.CheckWhole()
}

// CheckGrowth returns a *record.InvalidError unless the topic with the first row t can get the count of partitions in to.
func CheckGrowth(topics *catalog.Catalog, t *machine.Topic, to record.TopicConfig) error {
	count := t.Config.PartitionCount()
	if to.PartitionCount() == count {
		return nil
	}
	why := t.GrowthObstacle(to, topics.Format())
	lastLetters := record.RowName(t.Name, to.PartitionCount()-1) + record.DeadSuffix
	if len(lastLetters) > record.MaxStoredName && len(topics.Consumers.QueuesOf(t.Name)) > 0 {
		why = fmt.Sprintf("the name of its queues' dead letters would have %d bytes, and the limit is %d", len(lastLetters), record.MaxStoredName)
	}
	if why != "" {
		return &record.InvalidError{Field: "partitions", Why: fmt.Sprintf(
			"topic %q cannot go from %d to %d: %s; create another topic with that many", t.Name, count, to.PartitionCount(), why)}
	}
	return (&entry.TopicChange{Op: entry.Update, Name: t.Name, Config: to, Fields: record.SetsPartitions}).Check()
}

// DeleteTopic deletes a topic with the records of all its partitions. If id is not 0, the topic must have that id.
func (r *Replica) DeleteTopic(ctx context.Context, name string, id uint64) error {
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Delete, Name: name, ID: id})
}

// TrimTopic deletes a topic's records below an offset. id is as for DeleteTopic. An
// offset beyond the topic gives a *commitlog.OutOfRangeError.
func (r *Replica) TrimTopic(ctx context.Context, name string, id uint64, before record.Offset) error {
	for {
		// Stale means that a cut in another partition came between the check of the keys and the entry. It changed nothing.
		err := r.trimOnce(ctx, name, id, before)
		if e, ok := errors.AsType[*batcher.TopicError](err); !ok || e.Verdict != machine.Stale {
			return err
		}
	}
}

func (r *Replica) trimOnce(ctx context.Context, name string, id uint64, before record.Offset) error {
	// On an outdated catalog, the offset could seem to lie beyond the topic, or in a topic that is deleted by now.
	if _, err := r.ReadIndex(ctx); err != nil {
		return err
	}
	t, err := r.topics.Find(name)
	switch {
	case errors.Is(err, catalog.ErrNotFound), err == nil && id != 0 && id != t.ID:
		return batcher.Refusal(name, machine.NotFound)
	case err != nil:
		return err
	case t.Config.AppendOnly: // also if nothing would go, so that a periodic trim fails at its first run
		return batcher.Refusal(name, machine.AppendOnly)
	case before > t.Next:
		return r.topics.Records.OutOfRange(t, before)
	case before > t.ReadEnd():
		return batcher.Refusal(name, machine.HasOpenRecords)
	}
	floor := t.PositionAfter
	if before < t.Next {
		floor, _, err = r.topics.Records.Locate(t, before) // so the topic holds no disk space below that record
	}
	if lowest, lowestErr := r.topics.Records.ReadableFrom(t.WithPins(), max(before, 1)-1); lowestErr == nil && before <= lowest { // a trim is the remedy for a lost pack
		return nil
	}
	if before <= t.Pins.To { // only pins go
		floor, err = t.Floor, nil
	}
	if err != nil {
		return err
	}
	check, err := admit.NewCutChecker(r.submitter).Check(ctx, record.BaseTopic(name), map[uint64]record.Position{t.ID: floor}, time.Now().Add(catalog.IndexPatience))
	if err != nil {
		return err
	}
	return r.changeTopic(ctx, entry.TopicChange{Op: entry.Trim, Name: name, ID: t.ID, Floor: floor, First: before, Checked: check})
}

func (r *Replica) changeTopic(ctx context.Context, c entry.TopicChange) error {
	if err := c.Check(); err != nil {
		return err
	}
	e := r.engine.Load()
	if e == nil {
		return &NotLeaderError{}
	}
	if e.detector.IsInDoubt() {
		return apierr.Draining{}
	}
	if c.Op == entry.Create { // the other changes free disk space
		if err := e.space.Check(); err != nil {
			return err
		}
	}
	if r.beginsAppendOnly(&c) {
		stop := r.submitter.AddWritersEarly(c.Name)
		defer stop()
		// The entry does not pass the batcher, so it would overtake the queued batches that lack the headers.
		if err := e.batch.WaitSubmitted(ctx); err != nil {
			return err
		}
	}
	c.Time = r.stamp() // the machine compares it with the stamps of batches
	var v machine.Verdict
	var err error
	if c.Op == entry.Update { // a deletion that was planned by the old settings must not follow it (I36)
		v, err = r.settings.Change(ctx, e, entry.ChangeTopic(c), c.String())
	} else {
		v, err = e.Propose(ctx, entry.ChangeTopic(c), c.String())
	}
	if err != nil {
		return err
	}
	return batcher.Refusal(c.Name, v)
}

// RaiseTopic gives a topic those settings of wanted that make it keep more, and reports whether there were any.
// It compares while no other change of a topic's settings is in flight. It works only on the leader.
func (r *Replica) RaiseTopic(ctx context.Context, name string, wanted record.TopicConfig) (isRaised bool, _ error) {
	e := r.engine.Load()
	if e == nil {
		return false, &NotLeaderError{}
	}
	c := entry.TopicChange{Op: entry.Update, Name: name, Time: r.stamp()}
	err := r.settings.Settled(ctx, e, func() error {
		if _, err := r.ReadIndex(ctx); err != nil { // a new leader may not have applied its predecessor's changes yet
			return err
		}
		t, err := r.topics.Find(name)
		c.Fields = t.Config.RaisedBy(wanted)
		switch {
		case errors.Is(err, catalog.ErrNotFound):
			return nil
		case err != nil || c.Fields == 0:
			return err
		}
		c.Config = c.Config.With(wanted, c.Fields)
		c.ID = t.ID // a caller may delete the topic meanwhile, and create it with a longer age
		v, err := r.settings.ChangeLocked(ctx, e, entry.ChangeTopic(c), c.String())
		isRaised = err == nil && v == machine.Accepted
		return err
	})
	return isRaised, err
}

// beginsAppendOnly reports whether c is likely to make a topic append-only.
func (r *Replica) beginsAppendOnly(c *entry.TopicChange) bool {
	if !c.Config.AppendOnly {
		return false
	}
	if c.Op == entry.Create {
		_, err := r.topics.Find(c.Name)
		return err != nil // a refused creation must not touch the records of the existing topic
	}
	return c.Fields&record.SetsAppendOnly != 0
}

func (r *Replica) isAppendOnly(topic string) bool {
	t, _ := r.topics.Find(topic)
	return t.Config.AppendOnly
}
