package apiconf_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// requestFor returns the request that sets the selected fields, which must not be zero in c.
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

// fakeLeader is a leader of any version.
type fakeLeader struct {
	known, fixed record.TopicFields // a topic block has the fixed ones
	hasPreviews  bool
	config       record.TopicConfig
	entries      int
}

func (l *fakeLeader) set(req *logv1.SetTopicRequest) (*logv1.Topic, error) {
	isPreview := l.hasPreviews && req.Preview != nil
	if isPreview && apiconf.TopicFields(req)&l.known != 0 {
		return nil, apierr.Invalid{Field: "preview", Why: "it excludes other settings"}
	}
	if isPreview {
		req = apiconf.Previewed(req)
	}
	fields := apiconf.TopicFields(req) & l.known
	if _, err := apiconf.FromRequest(req); err != nil && fields != 0 {
		return nil, err
	}
	switch {
	case fields&l.fixed != 0:
		return nil, apierr.Precondition{Why: "a block would undo this"}
	case isPreview:
		return &logv1.Topic{Preview: &logv1.TopicPreview{}}, nil
	case fields != 0:
		l.config = l.config.With(apiconf.FromTopic(req), fields)
		l.entries++
	}
	return apiconf.Topic(l.config, &logv1.Topic{}), nil
}

func TestAChangeIsOneEntryOrNoneWithEveryLeader(t *testing.T) {
	c := filled[record.TopicConfig]()
	const format3 = record.AllTopicFields &^ (record.SetsAppendOnly | record.SetsPartitions | record.SetsCompactionLag)
	blocks := []record.TopicFields{0, record.KnownTopicFields}
	for field := record.TopicFields(1); field < record.KnownTopicFields; field <<= 1 {
		blocks = append(blocks, field)
	}
	for _, version := range []fakeLeader{
		{known: record.SetsRetainAge}, {known: format3}, {known: format3, hasPreviews: true}, {known: record.AllTopicFields, hasPreviews: true},
		{known: record.KnownTopicFields, hasPreviews: true},
	} {
		for fields := record.TopicFields(1); fields <= record.KnownTopicFields; fields++ {
			for _, fixed := range blocks {
				l := version
				l.fixed = fixed
				_, err := apiconf.SetTopic(requestFor(c, fields), l.set)
				if fields&(fixed|^l.known) != 0 {
					require.Error(t, err)
					require.Zero(t, l.entries, "%s with %+v", fields, l)
					continue
				}
				require.NoError(t, err)
				require.Equal(t, 1, l.entries)
				require.Equal(t, fields, l.config.NonZero())
			}
		}
	}
}

func TestAReleasedProxyGetsNoChangeOfWhichItWouldApplyAPart(t *testing.T) {
	l := fakeLeader{known: record.AllTopicFields, fixed: record.SetsRetainAge, hasPreviews: true}
	req := &logv1.SetTopicRequest{Topic: "a", RetainSeconds: new(uint64(0)), Keys: new(logv1.KeyMode_KEY_MODE_NEWEST)}
	_, err := apiconf.SetTopic(req, func(req *logv1.SetTopicRequest) (*logv1.Topic, error) {
		if _, err := l.set(&logv1.SetTopicRequest{Keys: req.Keys}); err != nil {
			return nil, err
		}
		return l.set(req)
	})
	require.ErrorContains(t, err, "would undo")
	require.Zero(t, l.entries)
}

func TestAnOldLeaderKeepsThePeriodOfATopicThatGetsNoKeys(t *testing.T) {
	l := fakeLeader{known: record.SetsRetainAge}
	_, err := apiconf.SetTopic(&logv1.SetTopicRequest{Topic: "a", RetainSeconds: new(uint64(0)), Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)}, l.set)
	require.ErrorContains(t, err, "has no keys; upgrade all nodes")
	require.Zero(t, l.entries)
}

func TestAnIgnoredAppendOnlyIsNoticed(t *testing.T) {
	req := &logv1.CreateTopicRequest{Topic: "a", AppendOnly: true}
	oldLeader := func(*logv1.SetTopicRequest) (*logv1.Topic, error) { return nil, apierr.TopicNotFound{Topic: "a"} }
	newProxy := func(req *logv1.SetTopicRequest) (*logv1.Topic, error) { return apiconf.SetTopic(req, oldLeader) }
	require.ErrorContains(t, apiconf.CheckSupported("a", req, oldLeader), "nothing has changed")
	require.ErrorContains(t, apiconf.CheckSupported("a", req, newProxy), "nothing has changed")

	_, err := apiconf.Applied(req, &logv1.Topic{Name: "a"}) // an older node was elected after the check
	require.ErrorContains(t, err, "has ignored append_only")
}

func TestIgnoredPartitionsAndLagsAreNoticed(t *testing.T) {
	oldLeader := func(*logv1.SetTopicRequest) (*logv1.Topic, error) { return &logv1.Topic{Name: "a"}, nil }
	for want, req := range map[string]*logv1.SetTopicRequest{
		"has ignored partitions": {Partitions: new(uint32(2))},
		"has no partitions":      {Partitions: new(uint32(2)), RetainBytes: new(uint64(1 << 20))},
		"has no compaction_lag":  {CompactionLagSeconds: new(uint64(1))},
		"has no compression":     {Compression: logv1.Compression_COMPRESSION_ZSTD.Enum(), RetainBytes: new(uint64(0))},
	} {
		_, err := apiconf.SetTopic(req, oldLeader)
		require.ErrorContains(t, err, want)
	}
}

// A producer may create such a topic, but may not send the check.
func TestACreationWithCompressionIsCheckedAfterwards(t *testing.T) {
	req := &logv1.CreateTopicRequest{Topic: "a", Partitions: 2, Compression: logv1.Compression_COMPRESSION_ZSTD}
	require.NoError(t, apiconf.CheckSupported("a", req, nil))
	_, err := apiconf.Applied(req, &logv1.Topic{Name: "a", Partitions: 2})
	require.ErrorContains(t, err, "has ignored compression")
}
