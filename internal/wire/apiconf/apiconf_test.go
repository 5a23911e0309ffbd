package apiconf_test

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// filled returns a configuration without a zero field, so that these tests fail for a new property until every
// encoding carries it.
func filled[Config record.TopicConfig | record.QueueConfig]() (c Config) {
	for _, v := range reflect.ValueOf(&c).Elem().Fields() {
		switch {
		case v.CanInt():
			v.SetInt(int64(time.Hour))
		case v.Type() == reflect.TypeFor[record.Compression]():
			v.SetUint(uint64(record.Zstd))
		case v.CanUint():
			v.SetUint(2) // one partition is stored as 0
		case v.Kind() == reflect.String:
			v.SetString("text")
		default:
			v.SetBool(true)
		}
	}
	return c
}

func TestEveryEncodingCarriesEachPropertyOfATopic(t *testing.T) {
	c := filled[record.TopicConfig]()
	require.Equal(t, record.KnownTopicFields, c.NonZero())
	require.Equal(t, c, record.TopicConfig{}.With(c, record.KnownTopicFields))
	require.Equal(t, c, c.With(record.TopicConfig{}, 0))

	require.Equal(t, c, apiconf.FromTopic(apiconf.Topic(c, &logv1.Topic{})))
	require.Equal(t, c, apiconf.FromNode(apiconf.ToNode(c, &nodev1.BackupTopic{})))
	require.Equal(t, c, apiconf.FromNode(apiconf.ToNode(c, &nodev1.MirrorTopic{})))
	require.Equal(t, c, apiconf.FromNode(apiconf.ToNode(c, &nodev1.MirrorOrigin{})))

	require.Len(t, entry.AppendTopicConfig(nil, c), entry.TopicConfigSize)
	for fields := record.TopicFields(1); fields <= record.KnownTopicFields; fields++ {
		update := entry.TopicChange{Op: entry.Update, Name: "a", Config: c, Fields: fields}
		stored, err := entry.DecodeControl(entry.ChangeTopic(update))
		require.NoError(t, err)
		require.Equal(t, &update, stored.Topic)
	}

	var backup bytes.Buffer
	w, err := export.NewWriter(&backup, export.NewHeader("0b7e3f0a-58c1-4d0e-9d55-3c1f6a2b9e47", []export.Topic{{Name: "a", ID: 2, Config: c}, {Name: "a:1", ID: 3, Config: c}}))
	require.NoError(t, err)
	require.NoError(t, w.End())
	r, err := export.NewReader(&backup)
	require.NoError(t, err)
	require.Equal(t, c, r.Header.Topics[0].Config)
}

func TestEveryEncodingCarriesEachPropertyOfAQueue(t *testing.T) {
	c := filled[record.QueueConfig]()
	update, fields, err := apiconf.FromQueueSettings(apiconf.QueueSettings(c))
	require.NoError(t, err)
	require.Equal(t, c, record.QueueConfig{}.With(update, fields))

	p := entry.Progress{Consumer: record.Consumer{Topic: "a", Name: "q", Queue: true}, QueueConfig: c}
	stored, err := entry.DecodeControl(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Configure, Progress: p, Fields: fields}))
	require.NoError(t, err)
	require.Equal(t, p, stored.Consumer.Progress)
}

func TestARequestSetsOnlyTheFieldsThatItHas(t *testing.T) {
	require.Zero(t, apiconf.TopicFields(&logv1.SetTopicRequest{}))
	require.Equal(t, record.SetsRetainAge, apiconf.TopicFields(&logv1.SetTopicRequest{RetainSeconds: new(uint64(0))}))
	require.Equal(t, record.SetsRetainSize, apiconf.TopicFields(&logv1.SetTopicRequest{RetainBytes: new(uint64(0))}))
	require.Equal(t, record.SetsKeepUnfinished, apiconf.TopicFields(&logv1.SetTopicRequest{KeepUnfinished: new(false)}))

	_, fields, err := apiconf.FromQueueSettings(&logv1.QueueSettings{Paused: new(false)})
	require.NoError(t, err)
	require.Equal(t, record.SetsPaused, fields)
}

func TestAPreviewCarriesEachPropertyAndSetsNone(t *testing.T) {
	req := requestFor(filled[record.TopicConfig](), record.KnownTopicFields)
	preview := apiconf.PreviewRequest(req)
	require.Zero(t, apiconf.TopicFields(preview))
	require.Equal(t, filled[record.TopicConfig](), apiconf.FromTopic(apiconf.Previewed(preview)))
	require.Equal(t, filled[record.TopicConfig](), apiconf.FromTopic(apiconf.CreateRequest(req)))

	zeros := &logv1.SetTopicRequest{RetainSeconds: new(uint64(0)), AppendOnly: new(false)}
	require.Equal(t, record.SetsRetainAge|record.SetsAppendOnly, apiconf.TopicFields(apiconf.Previewed(apiconf.PreviewRequest(zeros))))
}

func requestFor(c record.TopicConfig, fields record.TopicFields) *logv1.SetTopicRequest {
	t := apiconf.Topic(record.TopicConfig{}.With(c, fields), &logv1.Topic{})
	return &logv1.SetTopicRequest{
		Topic: "a", RetainSeconds: unlessZero(t.RetainSeconds), RetainBytes: unlessZero(t.RetainBytes), KeepUnfinished: unlessZero(t.KeepUnfinished),
		Keys: unlessZero(t.Keys), TombstoneSeconds: unlessZero(t.TombstoneSeconds), AppendOnly: unlessZero(t.AppendOnly),
		Partitions: unlessZero(t.Partitions), CompactionLagSeconds: unlessZero(t.CompactionLagSeconds), Compression: unlessZero(t.Compression),
	}
}

func unlessZero[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}
