package kafkaconf

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// In Kafka, a topic that sets one limit keeps the broker's default for the other. In logd, a topic with any retention of its own
// is exempt from both limits of the cluster. So a topic that Kafka's settings make exempt inherits the cluster's age.

// Cluster is the cluster's retention. 0 is no limit.
type Cluster struct {
	Age  time.Duration
	Size int64
}

// Under follows the Alter or Replace that has made t of from, and takes its edits. It returns t with the age that it has in a cluster.
// For example, with a cluster's age of 30 days:
//
//	retention.bytes=1000000, or cleanup.policy=compact,delete   30 days
//	retention.bytes=-1, if the cluster has a size               30 days; only an age of its own exempts it from that size
//	cleanup.policy=compact                                      none
//
// A topic that had no age gets none, so the call deletes nothing that it does not name.
func (t Topic) Under(c Cluster, from Topic, edits []Edit) Topic {
	p := t.pairs()
	if p[retentionMs] != "" || !p.policy(t.Config).deletes() {
		return t
	}
	hadInherited := from.hasInheritedAge(c)
	if hadInherited {
		t.Config.RetainAge = 0
	}
	size, _ := p.number(retentionBytes)
	editsRetention := slices.ContainsFunc(edits, func(e Edit) bool { return e.Name == retentionBytes || e.Name == retentionMs })
	asksForDefault := from.Config.RetainAge > 0 && p.expectsDefaultAge()
	switch {
	case t.Config.RetainAge > 0:
		return t.StillInheriting(from)
	case size < 0 && (editsRetention || hadInherited) && t.isLimitedBy(c):
		t.Config.RetainAge = cmp.Or(c.Age, forever)
	case t.Config.HasOwnRetention() && (!from.Config.HasOwnRetention() || hadInherited || asksForDefault):
		t.Config.RetainAge = c.Age
	}
	if c.Age == 0 || t.Config.RetainAge == 0 {
		return t
	}
	return t.inheriting()
}

// inheritedSetting names a line like FactorSetting. It has the age that the topic has inherited, in nanoseconds, so it is void
// once the topic has another.
const inheritedSetting = "logd.inherited.age"

// InheritsAge reports whether the age of t comes from Under, even if the cluster has another by now. Nobody has ordered such an
// age for the topic, so it spares jobs as the cluster's does.
func (t Topic) InheritsAge() bool {
	age, isGiven := numberIn(t.Pairs, inheritedSetting)
	return isGiven && time.Duration(age) == t.Config.RetainAge
}

// StillInheriting follows a change that has made t of from, and has dropped the line of an inherited age. It adds that line again
// if the age has stayed.
func (t Topic) StillInheriting(from Topic) Topic {
	if !from.InheritsAge() || t.Config.RetainAge != from.Config.RetainAge {
		return t
	}
	return t.inheriting()
}

// inheriting adds the line of an inherited age, if the pairs leave it space.
func (t Topic) inheriting() Topic {
	p := parse(t.Pairs)
	p[inheritedSetting] = strconv.FormatInt(int64(t.Config.RetainAge), 10)
	if factor := lineValue(t.Pairs, FactorSetting); factor > 0 {
		p[FactorSetting] = strconv.Itoa(factor)
	}
	if settings := p.encode(); len(settings) <= record.MaxKafkaSettings {
		t.Pairs = settings
	}
	return t
}

// expectsDefaultAge reports whether the pairs speak of retention, but leave the age to the broker.
func (p pairs) expectsDefaultAge() bool {
	return p[retentionMs] == "" && (p[retentionBytes] != "" || policy(p[cleanupPolicy]).deletes())
}

// hasInheritedAge reports whether the age of t is the cluster's, and Kafka's clients have given it none.
func (t Topic) hasInheritedAge(c Cluster) bool {
	return c.Age > 0 && t.Config.RetainAge == c.Age && !t.Config.AppendOnly && t.pairs().expectsDefaultAge()
}

func (t Topic) isLimitedBy(c Cluster) bool { return c.Size > 0 && !t.Config.HasOwnRetention() }
