package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// declareRetryPause is how long the leader waits before it tries a failed topic block again.
const declareRetryPause = 2 * time.Second

// declare applies the topic blocks of the configuration whenever this node leads, until ctx ends: it creates their
// topics and sets their retention ages. It never deletes a topic.
func (a *Agent) declare(ctx context.Context) error {
	for {
		var raft, topics <-chan struct{}
		declared := a.live.Load().Declared
		if len(declared) > 0 {
			raft, topics = a.replica.Changes(), a.replica.Topics().Changed()
		}
		var retry <-chan time.Time
		err := a.declareAll(ctx, declared)
		if err == nil {
			a.declareFailure.Store(nil)
		} else {
			a.declareFailure.Store(new(err.Error()))
			retry, topics = time.NewTimer(declareRetryPause).C, nil
		}
		select {
		case <-raft:
		case <-topics:
		case <-a.redeclare:
		case <-retry:
		case <-ctx.Done():
			return nil
		}
	}
}

// declaredTopic returns the properties of the topic block with that name, if there is one.
func (a *Agent) declaredTopic(name string) (record.TopicConfig, bool) {
	for _, d := range a.live.Load().Declared {
		if d.Name == name {
			return topicConfig(d), true
		}
	}
	return record.TopicConfig{}, false
}

// declareAll applies the blocks while this node leads, and returns the first failure.
func (a *Agent) declareAll(ctx context.Context, declared []config.Topic) (first error) {
	agreement := a.agreement()
	for _, d := range declared {
		if v := a.replica.View(); !v.IsLeader || !v.Ready {
			return nil
		}
		err := a.declareOne(ctx, d, agreement.TopicAge(d.Name))
		if err != nil && first == nil {
			first = fmt.Errorf("the block topic %q is not in force: %w", d.Name, err)
		}
		if err != nil && !a.replica.Topics().IsEnabled() {
			break // the other blocks would ask the same members again
		}
	}
	return first
}

var errNoMajority = errors.New("no majority of voters has a retain_age for this topic")

// declareOne applies one topic block. agreedAge is the retention age that a majority of voters agrees to, or 0 if
// there is none. The longer of that age and the block's age applies. Without an agreed age, declareOne neither lowers
// a topic's age nor sets one for a topic that has none.
func (a *Agent) declareOne(ctx context.Context, d config.Topic, agreedAge time.Duration) error {
	d.RetainAge = max(d.RetainAge, agreedAge)
	t, err := a.replica.Topics().Find(d.Name)
	wanted := topicConfig(d)
	fields := wanted.NonZero() & wanted.Diff(t.Config) // a block leaves alone what it does not set
	if err == nil && fields == 0 {
		return nil
	}
	isRaise := err == nil && t.Config.RetainAge != 0 && d.RetainAge > t.Config.RetainAge
	if d.RetainAge > 0 && agreedAge == 0 && !isRaise {
		return errNoMajority
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		err = a.replica.CreateTopic(ctx, d.Name, wanted, 0)
	case isRaise:
		var isRaised bool
		if isRaised, err = a.replica.RaiseTopicAge(ctx, d.Name, d.RetainAge); !isRaised {
			return err // nil if a client changed the topic first
		}
	case err == nil:
		a.warn(a.lossByAge(d))
		err = a.replica.UpdateTopic(ctx, d.Name, wanted, fields)
	}
	var refusal *replica.TopicError
	switch {
	case err == nil:
		a.logger.Info("a topic block is in force", wanted.LogPairs("node", a.id, "topic", d.Name)...)
	case errors.As(err, &refusal) && (refusal.Verdict == machine.Exists || refusal.Verdict == machine.NotFound):
		return nil // a client changed the topic first, and that change makes declare run again
	}
	return err
}

// outdatedAges returns the retention ages by which the leader must not delete yet. Each is the current age of a topic
// for which a topic block, on this node or on other voters, sets a longer age. The age 0 stands for the setting retain.
func (a *Agent) outdatedAges() (ages []time.Duration) {
	for _, d := range a.live.Load().Declared {
		if t, err := a.replica.Topics().Find(d.Name); !errors.Is(err, catalog.ErrNotFound) && t.Config.RetainAge < d.RetainAge {
			ages = append(ages, t.Config.RetainAge)
		}
	}
	for _, t := range a.keptByOthers() {
		if !slices.Contains(ages, t.Config.RetainAge) {
			ages = append(ages, t.Config.RetainAge)
		}
	}
	return ages
}

// keptByOthers returns the non-empty topics whose records this leader must not expire, because the topic blocks of
// other voters set a longer age.
func (a *Agent) keptByOthers() []catalog.Topic {
	agreement := a.agreement()
	if len(agreement.Differing) == 0 || !a.replica.View().IsLeader {
		return nil
	}
	topics, _ := a.replica.Topics().List() // a node that restores its state does not lead
	return slices.DeleteFunc(slices.Clone(topics), func(t catalog.Topic) bool { return !t.HasRecords() || agreement.CanExpire(t.Name, t.Config.RetainAge) })
}

func topicConfig(d config.Topic) record.TopicConfig {
	return record.TopicConfig{RetainAge: d.RetainAge}
}

func topicLimits(c config.Topics) replica.TopicLimits {
	return replica.TopicLimits{Max: uint32(c.Max), PerMinute: uint32(c.CreationsPerMinute), NoCreate: !c.Create}
}
