package kafkaconf

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// Every node has every partition, so a topic's replication factor has no effect. But declarative tools compare it with the one
// that they have given, and some recreate the topic if it differs. So the given factor is stored as a line beside the pairs.
//
// That line is no pair: parse skips it, as the versions that do not know it do. So Follow drops it, and Describe does not list
// it, which would be a difference for those tools too.

// FactorSetting is the name of that line. An Edit with this name sets or deletes the factor.
const FactorSetting = "logd.replication.factor"

// lineValue returns the number in the line with a name, or 0. It is much faster than parse, since Metadata needs it for each topic.
func lineValue(settings record.KafkaSettings, name string) int {
	n, _ := numberIn(settings, name)
	if n < 0 || n > math.MaxInt32 {
		return 0
	}
	return int(n)
}

// Factor returns the replication factor to show, for a cluster with that many voters.
//
// A topic without a given factor shows the voters, and never less than its min.insync.replicas, which would look like an
// outage. A guess that is too high does no harm either, since a tool can lower it, whereas raising it would take more brokers.
func (t Topic) Factor(voters int) int {
	if given := lineValue(t.Pairs, FactorSetting); given > 0 {
		return given
	}
	return max(voters, t.MinInSync(), 1)
}

// WithFactor returns a new topic with a given factor, or without one for 0. The factor gives way if the pairs leave it no space.
func (t Topic) WithFactor(factor int) Topic {
	if settings := addFactor(t.Pairs, factor); lineValue(t.Pairs, FactorSetting) == 0 && len(settings) <= record.MaxKafkaSettings {
		return Topic{t.Config, settings}.StillInheriting(t)
	}
	return t
}

// FollowWithFactor is FollowWithAppendTime, but keeps the replication factor too. The state machine uses it from format 5 on.
func FollowWithFactor(settings record.KafkaSettings, from, to record.TopicConfig) record.KafkaSettings {
	return addFactor(FollowWithAppendTime(settings, from, to), lineValue(settings, FactorSetting))
}

// addFactor adds the line of a factor other than 0 to settings that have none.
func addFactor(settings record.KafkaSettings, factor int) record.KafkaSettings {
	if factor == 0 {
		return settings
	}
	p := parse(settings)
	p[FactorSetting] = strconv.Itoa(factor)
	return p.encode()
}

// editedFactor returns the factor after an edit of FactorSetting.
func editedFactor(e Edit) (int, error) {
	if e.Op == Delete {
		return 0, nil
	}
	factor, err := strconv.ParseInt(strings.TrimSpace(e.Value), 10, 16)
	if err != nil || factor < 1 || e.Op != Set {
		return 0, fmt.Errorf("%s is %.100q, but must be set to a whole number from 1 to %d", FactorSetting, e.Value, math.MaxInt16)
	}
	return int(factor), nil
}
