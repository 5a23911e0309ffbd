package entry_test

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

var someQueue = record.Consumer{Topic: "t", Name: "q", Queue: true}

// requireNeedsFormat requires that each field of a configuration, from the given one on, needs format 4 or later.
func requireNeedsFormat[Config record.TopicConfig | record.QueueConfig](t *testing.T, base Config, firstNew string, encode func(Config) [][]byte) {
	first, _ := reflect.TypeFor[Config]().FieldByName(firstNew)
	for field := range reflect.TypeFor[Config]().Fields() {
		c := base
		switch v := reflect.ValueOf(&c).Elem().FieldByIndex(field.Index); {
		case v.CanInt():
			v.SetInt(int64(time.Hour))
		case field.Type == reflect.TypeFor[record.Compression]():
			v.SetUint(uint64(record.Zstd))
		case v.CanUint():
			v.SetUint(2) // one partition is stored as 0
		case v.Kind() == reflect.String:
			v.SetString("text")
		default:
			v.SetBool(true)
		}
		for _, data := range encode(c) {
			control, err := entry.DecodeControl(data)
			require.NoError(t, err)
			require.Equal(t, field.Index[0] >= first.Index[0], control.NeededFormat() != 0, field.Name)
		}
	}
}

// I29.
func TestEverySettingSinceFormat4NeedsItsFormat(t *testing.T) {
	const peer = "0b7e3f0a-58c1-4d0e-9d55-3c1f6a2b9e47"
	requireNeedsFormat(t, record.TopicConfig{}, "AppendOnly", func(c record.TopicConfig) [][]byte {
		return [][]byte{
			entry.ChangeTopic(entry.TopicChange{Op: entry.Create, Name: "t", Config: c}),
			entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "t", Fields: c.NonZero()}),
			entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: peer, Bindings: []entry.Binding{{Name: "t", SourceID: 2, Config: c}}}),
		}
	})
	requireNeedsFormat(t, record.DefaultQueueConfig(), "RateLimit", func(c record.QueueConfig) [][]byte {
		p := entry.Progress{Consumer: someQueue, QueueConfig: c}
		return [][]byte{
			entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: p}),
			entry.ChangeMirror(entry.MirrorChange{Op: entry.Sync, Peer: peer, Consumers: []entry.CopiedConsumer{{SourceID: 2, Progress: p}}}),
		}
	})
}

func TestTheNewestSettingsOfAQueueNeedFormat5(t *testing.T) {
	for _, c := range []record.QueueConfig{{Unique: true}, {SkipOverlap: true}, {RateBurst: 1}} {
		c.RateLimit = 1 // a setting of format 4 must not hide them
		require.Equal(t, entry.Format5, entry.ConsumerFormat(&entry.Progress{Consumer: someQueue, QueueConfig: c}, nil), c)
	}
}

func TestTheTombstonesOfABindingNeedTheirFormat(t *testing.T) {
	for tombstones, want := range map[entry.SourceTombstones]int{{NullsEnd: 1}: 5, {MinHorizon: 1}: 5, {ErasedEnd: 1}: 5, {NullsEnd: 2, KeptNullsEnd: 1}: 6} {
		bindings := []entry.Binding{{Name: "t", SourceID: 2, Tombstones: tombstones}}
		c, err := entry.DecodeControl(entry.ChangeMirror(entry.MirrorChange{Op: entry.Bind, Peer: "0b7e3f0a-58c1-4d0e-9d55-3c1f6a2b9e47", Bindings: bindings}))
		require.NoError(t, err)
		require.Equal(t, bindings, c.Mirror.Bindings)
		require.Equal(t, want, c.NeededFormat())
	}
}

func TestThePartsOfFormat4NeedItUnlessRefused(t *testing.T) {
	for _, p := range []record.Part{
		{HasWriter: true},
		{IsExempt: true},
		{Done: &record.Mark{Consumer: record.Consumer{Topic: "in", Name: "c"}, Offset: math.MaxUint64, Span: math.MaxUint64}},
		{Done: &record.Mark{Consumer: someQueue, Action: record.Tick, JobChange: record.JobChange{Time: 2, LastTick: 1}}},
	} {
		p.Topic = "t"
		p.Count = 1
		p.Records = []byte{0}
		b := &entry.Batch{Count: 1, Parts: []record.Part{p}}
		require.LessOrEqual(t, len(entry.AppendParts(nil, b)), b.Size())
		require.NoError(t, entry.Batches(entry.AppendParts(entry.BeginData(nil, 1), b), func(got *entry.Batch) { require.Equal(t, b.Parts, got.Parts) }))
		for _, isRefused := range []bool{false, true} {
			b.Parts[0].Refused = isRefused
			require.Equal(t, isRefused, b.NeededFormat() == 0)
		}
	}
}

func TestABatchNeedsTheFormatOfItsNewestPart(t *testing.T) {
	older := record.Part{Topic: "_a", Count: 1, Records: []byte{0}}
	newer := record.Part{Topic: "b", Count: 1, Records: []byte{0}, If: &record.KeyCondition{IsWhole: true}}
	for _, parts := range [][]record.Part{{older, newer}, {newer, older}} {
		require.Equal(t, entry.Format5, (&entry.Batch{Parts: parts}).NeededFormat())
	}
}
