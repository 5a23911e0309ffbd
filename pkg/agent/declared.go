package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/config"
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

// declaredAge returns retain_age of the topic block with that name, if there is one.
func (a *Agent) declaredAge(name string) (time.Duration, bool) {
	for _, d := range a.live.Load().Declared {
		if d.Name == name {
			return d.RetainAge, true
		}
	}
	return 0, false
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
	if err == nil && (d.RetainAge == 0 || d.RetainAge == t.Age) {
		return nil
	}
	isRaise := err == nil && t.Age != 0 && d.RetainAge > t.Age
	if d.RetainAge > 0 && agreedAge == 0 && !isRaise {
		return errNoMajority
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		err = a.replica.CreateTopic(ctx, d.Name, d.RetainAge, 0)
	case isRaise:
		var isRaised bool
		if isRaised, err = a.replica.RaiseTopicAge(ctx, d.Name, d.RetainAge); !isRaised {
			return err // nil if a client changed the topic first
		}
	case err == nil:
		a.warn(a.lossByAge(d))
		err = a.replica.SetTopicAge(ctx, d.Name, d.RetainAge)
	}
	var refusal *replica.TopicError
	switch {
	case err == nil:
		a.logger.Info("a topic block is in force", "node", a.id, "topic", d.Name, "retain_age", d.RetainAge)
	case errors.As(err, &refusal) && (refusal.Verdict == machine.Exists || refusal.Verdict == machine.NotFound):
		return nil // a client changed the topic first, and that change makes declare run again
	}
	return err
}

// outdatedAges returns the retention ages by which the leader must not delete yet. Each is the current age of a topic
// for which a topic block, on this node or on other voters, sets a longer age. The age 0 stands for the setting retain.
func (a *Agent) outdatedAges() (ages []time.Duration) {
	for _, d := range a.live.Load().Declared {
		if t, err := a.replica.Topics().Find(d.Name); !errors.Is(err, catalog.ErrNotFound) && t.Age < d.RetainAge {
			ages = append(ages, t.Age)
		}
	}
	for _, t := range a.keptByOthers() {
		if !slices.Contains(ages, t.Age) {
			ages = append(ages, t.Age)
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
	return slices.DeleteFunc(slices.Clone(topics), func(t catalog.Topic) bool { return !t.HasRecords() || agreement.CanExpire(t.Name, t.Age) })
}

func topicLimits(c config.Topics) replica.TopicLimits {
	return replica.TopicLimits{Max: uint32(c.Max), PerMinute: uint32(c.CreationsPerMinute), NoCreate: !c.Create}
}
