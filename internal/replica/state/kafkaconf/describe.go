package kafkaconf

import (
	"strconv"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// Setting is a setting as Kafka's clients see it.
type Setting struct {
	Name, Value string
	Type        Type
	IsOwn       bool // the value is the topic's, and no default
}

// Describe returns every topic setting by name: the given value, else what applies, else its default. age is the
// retention period that applies to the topic, which may be the cluster's. 0 stands for none.
func (t Topic) Describe(age time.Duration, cluster Cluster) []Setting {
	c := t.Config
	given := t.pairs()
	applied := map[string]Setting{
		cleanupPolicy:   {Value: string(given.policy(c)), IsOwn: c.Keys == record.KeysNewest},
		retentionMs:     {Value: formatAge(age), IsOwn: c.RetainAge > 0 && !t.hasInheritedAge(cluster)},
		tombstoneMs:     {Value: formatMillis(c.EffectiveTombstoneAge()), IsOwn: c.TombstoneAge > 0},
		minCompactionMs: {Value: formatMillis(c.CompactionLag), IsOwn: c.CompactionLag > 0},
	}
	if c.RetainSize > 0 {
		applied[retentionBytes] = Setting{Value: strconv.FormatInt(c.RetainSize, 10), IsOwn: true}
	}
	if c.Compression == record.Zstd {
		applied[compressionType] = Setting{Value: zstd, IsOwn: true}
	}
	if t.isLimitedBy(cluster) {
		delete(given, retentionBytes) // a -1 from before the cluster had a size protects nothing
		applied[retentionBytes] = Setting{Value: strconv.FormatInt(cluster.Size, 10)}
	}
	if size := SizeLimitsOf(t.Pairs).LargeRecord; size > 0 {
		given[maxMessageSetting] = strconv.Itoa(size) // the given value may be higher than any record can be
	}
	all := make([]Setting, len(definitions))
	for i, d := range definitions {
		s, isApplied := applied[d.name]
		if value, ok := given[d.name]; ok {
			s = Setting{Value: value, IsOwn: true}
		} else if !isApplied {
			s.Value = d.fallback
		}
		all[i] = Setting{Name: d.name, Value: s.Value, Type: d.typ, IsOwn: s.IsOwn}
	}
	return all
}

// DescribeBrokerOf returns the settings of the broker, for a cluster with that many voters and that retention period.
func DescribeBrokerOf(voters int, age time.Duration, createsTopics bool) []Setting {
	return []Setting{
		{Name: "auto.create.topics.enable", Value: strconv.FormatBool(createsTopics), Type: typeBoolean},
		{Name: "default.replication.factor", Value: strconv.Itoa(Topic{}.Factor(voters)), Type: typeInt},
		{Name: "delete.topic.enable", Value: "true", Type: typeBoolean},
		{Name: "log.cleanup.policy", Value: "delete", Type: typeList},
		{Name: "log.retention.ms", Value: formatAge(age), Type: typeLong},
		{Name: "message.max.bytes", Value: strconv.Itoa(defaultMessageBytes), Type: typeInt},
		{Name: "min.insync.replicas", Value: "1", Type: typeInt},
		{Name: "num.partitions", Value: "1", Type: typeInt},
	}
}

func formatAge(age time.Duration) string {
	if age == 0 || age >= forever {
		return "-1"
	}
	return formatMillis(age)
}

// formatMillis rounds up, since tools write back what they have read.
func formatMillis(d time.Duration) string {
	ms := d.Milliseconds()
	if d%time.Millisecond > 0 {
		ms++
	}
	return strconv.FormatInt(ms, 10)
}
