package kafkaconf

import (
	"cmp"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

type native = record.TopicConfig

const (
	newest  = record.KeysNewest
	history = record.KeysHistory
)

// editsOf parses edits like a=1;b;c+=x;d-=y. A bare name deletes its pair.
func editsOf(text string) (edits []Edit) {
	for item := range strings.SplitSeq(text, ";") {
		name, value, hasValue := strings.Cut(item, "=")
		e := Edit{Name: strings.TrimRight(name, "+-"), Value: value}
		switch {
		case !hasValue:
			e.Op = Delete
		case strings.HasSuffix(name, "+"):
			e.Op = Append
		case strings.HasSuffix(name, "-"):
			e.Op = Subtract
		}
		edits = append(edits, e)
	}
	return edits
}

// altered applies calls that are separated by |.
func altered(t *testing.T, from native, calls string) Topic {
	topic := Topic{Config: from}
	for call := range strings.SplitSeq(calls, "|") {
		var err error
		topic, err = topic.Alter(editsOf(call))
		require.NoError(t, err, calls)
	}
	return topic
}

func TestPairsSetTheirNativeSettings(t *testing.T) {
	for calls, c := range map[string]struct{ from, want native }{
		"retention.ms=0":             {want: native{RetainAge: time.Second}},
		"retention.ms= +1001 ":       {want: native{RetainAge: 2 * time.Second}},
		"retention.ms=-1":            {want: native{RetainAge: forever}},
		"retention.ms=" + maxLong:    {want: native{RetainAge: forever}},
		"retention.bytes=0":          {want: native{RetainSize: record.MaxKafkaBatch}},
		"retention.bytes=" + maxLong: {want: native{RetainSize: math.MaxInt64}},
		"retention.bytes=-7":         {},
		"retention.bytes=-1":         {native{RetainSize: 5}, native{RetainAge: forever}},
		"retention.ms":               {from: native{RetainAge: time.Hour}},
		"retention.ms=5":             {native{Keys: newest}, native{Keys: newest}},
		"segment.ms=5":               {native{Keys: newest, RetainSize: 5}, native{Keys: newest, RetainSize: 5}},
		"cleanup.policy":             {native{Keys: newest}, native{Keys: history}},
		"cleanup.policy=compact":     {native{RetainAge: time.Hour, RetainSize: 5}, native{Keys: newest}},
		"cleanup.policy+=compact":    {native{RetainSize: 5}, native{Keys: newest, RetainSize: 5}},
		"cleanup.policy-=delete":     {native{Keys: newest, RetainSize: 5}, native{Keys: newest}},
		"delete.retention.ms=5":      {native{Keys: history}, native{Keys: history}},

		"retention.bytes=5|retention.bytes":                           {},
		"cleanup.policy=compact;retention.ms=5":                       {want: native{Keys: newest}},
		"cleanup.policy=compact;retention.ms=5|cleanup.policy=delete": {want: native{Keys: history, RetainAge: time.Second}},
		"delete.retention.ms=0|cleanup.policy=compact":                {native{Keys: history}, native{Keys: newest, TombstoneAge: time.Second}},
		"cleanup.policy=compact;min.compaction.lag.ms=1":              {want: native{Keys: newest, CompactionLag: time.Second}},
	} {
		require.Equal(t, c.want, altered(t, c.from, calls).Config, calls)
	}
}

func TestTheGivenFactorStaysAndIsNoSetting(t *testing.T) {
	require.Equal(t, 5, Topic{}.Factor(5))
	require.Equal(t, 2, altered(t, native{}, "min.insync.replicas=2").Factor(1))
	plain := altered(t, native{}, "min.insync.replicas=2;retention.ms=5000")
	topic := plain.WithFactor(1)
	require.Equal(t, 1, topic.Factor(3))
	require.Equal(t, plain.Describe(0, Cluster{}), topic.Describe(0, Cluster{}))
	require.Equal(t, plain.Pairs, Follow(topic.Pairs, topic.Config, topic.Config), "format 4 knows no factor")
	for call, want := range map[string]int{"segment.ms=1": 1, FactorSetting + "= 4": 4, FactorSetting: 3} {
		replaced, err := topic.Replace(editsOf(call))
		require.NoError(t, err)
		require.Equal(t, want, replaced.Factor(3))
	}
}

func TestRefusalsNameTheSetting(t *testing.T) {
	for _, call := range []string{
		"no.such=1", "retention.ms=-2", "retention.ms=1d", "retention.ms+=1", "cleanup.policy=Compact", "cleanup.policy=compact,",
		"cleanup.policy-=delete", "message.timestamp.type=AppendTime", "segment.bytes=2147483648", "compression.gzip.level=0",
		"min.cleanable.dirty.ratio=NaN", "preallocate=1", "logd.replication.factor=0", "logd.replication.factor+=1",
		"min.compaction.lag.ms=5;max.compaction.lag.ms=4",
		"leader.replication.throttled.replicas=0:1\nretention.ms=1",
	} {
		_, err := Topic{}.Alter(editsOf(call))
		require.ErrorContains(t, err, editsOf(call)[0].Name)
	}
	_, err := Topic{}.Alter(editsOf("leader.replication.throttled.replicas=0:" + strings.Repeat("1", 2040)))
	require.ErrorContains(t, err, "limit of 2048")
}

func TestReplaceKeepsNativeSettingsWithoutAPair(t *testing.T) {
	got, err := altered(t, native{RetainAge: time.Hour}, "retention.bytes=5;segment.ms=7").Replace(editsOf("preallocate=TRUE"))
	require.NoError(t, err)
	require.Equal(t, Topic{native{RetainAge: time.Hour}, "preallocate=true\n"}, got)
}

func TestANativeChangeRemovesThePairsThatItContradicts(t *testing.T) {
	topic := altered(t, native{}, "cleanup.policy=compact;retention.ms=5;segment.ms=7")
	require.Equal(t, topic.Pairs, Follow(topic.Pairs, topic.Config, native{Keys: newest, Partitions: 2}))
	for _, to := range []native{{Keys: history}, {Keys: newest, RetainSize: 5}} {
		require.EqualValues(t, "segment.ms=7\n", Follow(topic.Pairs, topic.Config, to))
	}
}

func TestEveryDescribedSettingCanBeWrittenBack(t *testing.T) {
	topic := Topic{Config: native{Keys: newest, RetainAge: time.Hour, RetainSize: 5, TombstoneAge: time.Minute, CompactionLag: time.Second}}
	topic.Config.Compression = record.Zstd
	var edits []Edit
	for _, s := range topic.Describe(time.Hour, Cluster{}) {
		edits = append(edits, Edit{Name: s.Name, Value: s.Value})
	}
	require.Len(t, edits, 37)
	copied, err := Topic{}.Replace(edits)
	require.NoError(t, err)
	topic.Config.RetainSize += record.MaxKafkaBatch
	require.Equal(t, topic.Config, copied.Config)
}

// requireSound checks that no pair contradicts the native settings, and that those delete no more than the description says.
func requireSound(t *testing.T, topic Topic) {
	c := topic.Config
	require.NoError(t, c.Check())
	require.Equal(t, topic.Pairs, FollowWithFactor(topic.Pairs, c, c))
	shown := pairs{}
	for _, s := range topic.Describe(c.RetainAge, Cluster{}) {
		shown[s.Name] = s.Value
	}
	cleanup := policy(shown[cleanupPolicy])
	require.Equal(t, c.Keys == newest, cleanup.compacts())
	require.True(t, cleanup.deletes() || c.RetainAge == 0 && c.RetainSize == 0)
	for name, kept := range map[string]time.Duration{retentionMs: cmp.Or(c.RetainAge, forever), tombstoneMs: c.EffectiveTombstoneAge(), minCompactionMs: c.CompactionLag} {
		ms, _ := shown.number(name)
		require.True(t, kept == forever || 0 <= ms && ms <= kept.Milliseconds(), "%s of %v", name, topic)
	}
	size, _ := shown.number(retentionBytes)
	require.True(t, c.RetainSize == 0 || 0 <= size && size <= c.RetainSize)
}

func TestRandomCallsKeepBothKindsOfSettingsInStep(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(values ...string) string { return values[rng.IntN(len(values))] }
	hours := func() time.Duration { return time.Duration(rng.IntN(3)) * time.Hour }
	for range 200 {
		var topic Topic
		for range 10 {
			edits := editsOf(pick(retentionMs, retentionBytes, tombstoneMs, minCompactionMs) + pick("", "=-1", "=0", "=1500", "=3600000", "="+maxLong) +
				";" + pick(cleanupPolicy+pick("", "=compact", "=delete", "+=delete", "-=compact"), "segment.ms=1", FactorSetting+pick("", "=2"),
				compressionType+pick("", "=zstd", "=lz4")))
			switch rng.IntN(3) {
			case 0:
				topic, _ = topic.Alter(edits)
			case 1:
				topic, _ = topic.Replace(edits)
			default:
				update := native{RetainAge: hours(), RetainSize: rng.Int64N(3) * 10 << 20, Keys: history + record.KeyMode(rng.IntN(2)), TombstoneAge: hours(), CompactionLag: hours()}
				update.Compression = record.Compression(rng.IntN(2))
				to := topic.Config.With(update, 1<<rng.IntN(9))
				topic = Topic{to, FollowWithSize(topic.Pairs, topic.Config, to)}
			}
			requireSound(t, topic)
			requireCompressionShown(t, topic)
			unrelated, err := topic.Alter(editsOf("flush.ms=1"))
			require.NoError(t, err)
			require.Equal(t, topic.Config, unrelated.Config)
		}
	}
}

func FuzzAlter(f *testing.F) {
	f.Add("cleanup.policy=compact\nretention.ms=5\n", "cleanup.policy+=delete;min.cleanable.dirty.ratio=1e-2", uint8(2), uint8(0))
	f.Add("retention.ms=x\n\n=", "retention.bytes=-1;delete.retention.ms", uint8(0), uint8(9))
	f.Add("logd.replication.factor=3\n", "logd.replication.factor=2;segment.ms=1", uint8(0), uint8(0))
	f.Fuzz(func(t *testing.T, stored, call string, mode, size uint8) {
		from := Topic{native{Keys: record.KeyMode(mode % 3), RetainSize: int64(size)}, record.KafkaSettings(stored)}
		to, err := from.Alter(editsOf(call))
		if err != nil {
			require.Equal(t, from, to)
			return
		}
		require.LessOrEqual(t, len(to.Pairs), record.MaxKafkaSettings)
		requireSound(t, to)
	})
}
