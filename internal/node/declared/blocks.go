package declared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	changeTimeout = 5 * time.Second // limits one change of a topic
	retryPause    = 2 * time.Second // before the leader retries a failed topic block
)

var errAppendOnlyNotAgreed = errors.New("no majority of voters has append_only for this topic")

// topicConfig returns those settings of a block on which the voters must agree. That is all but compression.
func topicConfig(d config.Topic) record.TopicConfig {
	keys, _ := record.ParseKeyMode(d.Keys) // it is valid or empty
	return record.TopicConfig{
		RetainAge: d.RetainAge, RetainSize: int64(d.RetainSize), KeepUnfinished: d.KeepUnfinished, Keys: keys, TombstoneAge: d.TombstoneAge,
		AppendOnly: d.AppendOnly, Partitions: record.PartitionsField(uint32(d.Partitions)), CompactionLag: d.CompactionLag,
	}
}

// Run applies the topic blocks of the configuration whenever this node leads, until ctx ends: it creates their
// topics and sets their retention. It never deletes a topic.
func (p *Policy) Run(ctx context.Context) error {
	for {
		var raft, topics <-chan struct{}
		declared := p.Settings().Declared
		if len(declared) > 0 {
			raft = p.Replica.Changes()
			topics = p.Replica.Topics().Changed()
		}
		var retry <-chan time.Time
		err := p.applyBlocks(ctx, declared)
		if err == nil {
			p.failure.Store(nil)
		} else {
			p.failure.Store(new(err.Error()))
			retry = time.NewTimer(retryPause).C
			// In a busy cluster, changes of topics would repeat the failing block without a pause.
			topics = nil
		}
		select {
		case <-raft:
		case <-topics:
		case <-p.changed:
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

// Topic returns the properties of the topic block with that name, if there is one.
func (p *Policy) Topic(name string) (record.TopicConfig, bool) {
	for _, d := range p.Settings().Declared {
		if d.Name == record.BaseTopic(name) {
			d.Partitions = 0 // it is a minimum, so no growth conflicts with it
			c := topicConfig(d)
			c.Compression, _ = compressionOf(d)
			return c, true
		}
	}
	return record.TopicConfig{}, false
}

// applyBlocks applies the blocks while this node leads, and returns the first failure.
func (p *Policy) applyBlocks(ctx context.Context, declared []config.Topic) (first error) {
	agreement := p.agreement()
	for _, d := range declared {
		if v := p.Replica.View(); !v.IsLeader || !v.Ready {
			return nil
		}
		err := p.ApplyBlock(ctx, d, agreement.Topic(d.Name))
		if err != nil && first == nil {
			first = fmt.Errorf("the block topic %q is not applied: %w", d.Name, err)
		}
	}
	return first
}

// ApplyBlock applies one topic block. agreed has the settings that a majority of voters agrees to, or 0 where
// there is none. The higher of such a limit and the block's applies. Without an agreed limit, ApplyBlock neither lowers
// the topic's nor sets one for a topic that has none. Keys need a majority too, since a topic never loses them.
// So do append_only and partitions, since no block can undo them.
func (p *Policy) ApplyBlock(ctx context.Context, d config.Topic, agreed record.TopicConfig) error {
	if machine.IsRestoring(p.Replica.Topics().Links(), d.Name) { // the end of the restore wakes Run
		return nil
	}
	// A growth is a change of its own, so that its refusal delays no other setting.
	growthErr := p.grow(ctx, d, agreed)
	err := p.notePause(d, cmp.Or(p.configure(ctx, d, agreed), growthErr))
	return cmp.Or(err, p.setCompression(ctx, d))
}

// notePause adds to the error of a block that it holds up retention.
func (p *Policy) notePause(d config.Topic, err error) error {
	if err == nil {
		return nil
	}
	if t, findErr := p.Replica.Topics().Find(d.Name); findErr == nil && retention.KeepsMore(topicConfig(d), t.Config) {
		return fmt.Errorf("%w; until then, retention is paused for this topic", err)
	}
	return err
}

// configure creates the block's topic, or applies all settings but partitions.
func (p *Policy) configure(ctx context.Context, d config.Topic, agreed record.TopicConfig) error {
	err := p.applySettings(ctx, d, agreed)
	awaitsOperator := isRefusedForGood(err) || errors.Is(err, errAppendOnlyNotAgreed)
	if !awaitsOperator {
		return err
	}
	// The other settings need not wait for append_only.
	rest := d
	rest.AppendOnly = false
	if c := topicConfig(rest); c != topicConfig(d) && c.NonZero() != 0 {
		err = cmp.Or(p.applySettings(ctx, rest, agreed), err)
	}
	return err
}

// applySettings makes at most one change for ApplyBlock.
func (p *Policy) applySettings(ctx context.Context, d config.Topic, agreed record.TopicConfig) error {
	// This node may have missed a reload. Its own lower limits would delete records that the majority keeps.
	d.RetainAge = max(d.RetainAge, agreed.RetainAge)
	d.RetainSize = max(d.RetainSize, config.Size(agreed.RetainSize))
	d.TombstoneAge = max(d.TombstoneAge, agreed.TombstoneAge)
	d.CompactionLag = max(d.CompactionLag, agreed.CompactionLag)
	if agreed.Keys != record.NoKeys {
		d.Keys = agreed.Keys.String()
	}
	t, err := p.Replica.Topics().Find(d.Name)
	wanted := topicConfig(d)
	fields := wanted.NonZero() & wanted.Diff(t.Config) // a block leaves alone what it does not set
	var raised record.TopicFields
	if err == nil {
		fields &^= record.SetsPartitions // grow sets them
		raised = t.Config.RaisedBy(wanted)
	}
	if err == nil && fields == 0 {
		return nil
	}
	if t.IsAgeSuspended() && fields&record.SetsRetainAge != 0 {
		// The topic may have refused this very age before the salvage.
		return errors.New("a salvage has suspended the retention of this append-only topic; check the block's retain_age, and confirm it with logd topic set -retain-age")
	}
	if lacking := fields &^ agreed.NonZero() &^ record.SetsKeepUnfinished; lacking != 0 && raised == 0 {
		if lacking == record.SetsAppendOnly {
			return errAppendOnlyNotAgreed
		}
		return fmt.Errorf("no majority of voters has a %s setting for this topic", lacking)
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		err = p.Replica.CreateTopic(ctx, d.Name, wanted, 0)
	case raised != 0: // this change wakes Run for the other fields
		// Raising a limit deletes nothing, so it needs no majority.
		var isRaised bool
		isRaised, err = p.Replica.RaiseTopic(ctx, d.Name, wanted)
		if !isRaised {
			return err // nil if a client changed the topic first
		}
		fields = raised
	case err == nil:
		// Count before the change, which deletes the records.
		expired := p.sumLosses(d, p.lossByBlock)
		compacted := p.sumLosses(d, p.lossByKeys)
		err = p.Replica.UpdateTopic(ctx, d.Name, wanted, fields)
		if !isRefusedForGood(err) {
			p.warn(expired)
		}
		if err == nil { // a topic with queues refuses every retry
			p.warn(compacted)
		}
	}
	var refusal *replica.TopicError
	switch {
	case err == nil:
		p.logger.Info("a topic block was applied", wanted.LogPairs(fields, "node", p.id, "topic", d.Name)...)
	case errors.As(err, &refusal) && (refusal.Verdict == machine.Exists || refusal.Verdict == machine.NotFound):
		return nil // a client changed the topic first, and that change wakes Run
	case refusal != nil && refusal.Verdict == machine.AppendOnly:
		return fmt.Errorf("the topic is append-only, and refuses this %s; correct the block", cmp.Or(t.ForbiddenFields(wanted, fields), fields))
	}
	return err
}

// isRefusedForGood reports whether a change has deleted nothing, and fails again until an operator acts.
func isRefusedForGood(err error) bool {
	return errors.As(err, new(*record.InvalidError))
}

// Unapplied returns why a topic block is not in force. It returns "" if all are, or if this node does not lead.
func (p *Policy) Unapplied() string {
	if why := p.failure.Load(); why != nil {
		return *why
	}
	if len(p.agreement().Differing) == 0 {
		return "" // the reports that a new leader awaits are no fault
	}
	for name := range p.keptByOthers {
		return fmt.Sprintf("retention is paused for topic %q: other voters have a topic block that keeps more", name)
	}
	return ""
}
