package export

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

var (
	queueTopics   = []Topic{{Name: "a", First: 9, Next: 9, ID: 2}, {Name: "a.dead", First: 1, Next: 1, ID: 3}}
	someConsumers = []Consumer{
		{Progress: entry.Progress{Consumer: record.Consumer{Topic: "a", Name: "c"}, Next: 9}},
		{Progress: entry.Progress{
			Consumer: record.Consumer{Topic: "a", Name: "q", Queue: true}, Next: 8, QueueConfig: record.DefaultQueueConfig(),
			Dead: 1, Skipped: 2, Open: []entry.Open{{Offset: 3, Failures: 2, Due: 77}, {Offset: 6}},
		}},
	}
)

func withConsumers(t testing.TB) []byte {
	var b bytes.Buffer
	x, err := NewWriter(&b, NewHeader(someCluster, queueTopics, someConsumers...))
	require.NoError(t, err)
	require.NoError(t, x.End())
	return b.Bytes()
}

func TestConsumersAreReadAsWritten(t *testing.T) {
	h, _, err := Check(bytes.NewReader(withConsumers(t)))
	require.NoError(t, err)
	require.Equal(t, someConsumers, h.Consumers)
	require.EqualValues(t, 2, withConsumers(t)[8], "a cluster that can still roll back needs backups that the old version imports")
}

func TestOnlyTheSizeOfEachConsumerIsLimited(t *testing.T) {
	many := make([]Consumer, maxFrameBytes/60)
	for i := range many {
		many[i].Consumer = record.Consumer{Topic: "a", Name: fmt.Sprintf("%060d", i)}
	}
	var b bytes.Buffer
	x, err := NewWriter(&b, NewHeader(someCluster, queueTopics, many...))
	require.NoError(t, err)
	require.NoError(t, x.End())
	h, _, err := Check(&b)
	require.NoError(t, err)
	require.Len(t, h.Consumers, len(many))
}

func TestNoConsumerIsPastTheEndOfAPartialExport(t *testing.T) {
	got := NewHeader(someCluster, []Topic{{Name: "a", Next: 6}, {Name: "a.dead"}}, someConsumers...).Consumers
	require.Equal(t, []record.Offset{6, 6}, []record.Offset{got[0].Next, got[1].Next})
	require.Equal(t, someConsumers[1].Open[:1], got[1].Open)
}

func TestAQueueWithoutItsDeadLetterTopicIsLeftOut(t *testing.T) {
	h := NewHeader(someCluster, []Topic{{Name: "a", Next: 10}}, someConsumers...)
	require.Equal(t, someConsumers[:1], h.Consumers)
	require.NoError(t, h.checkConsumers())
}

func TestConsumersThatNoImportCanCreateAreRefused(t *testing.T) {
	const (
		cursor = headerBytes + 2*(topicBytes+4) + len("aa.dead") + frameBytes
		queue  = cursor + 13 + 4 + frameBytes
	)
	for wantErr, change := range map[string][2]int{
		"bytes exceeds the limit":                   {cursor - 5, 1},
		"is malformed":                              {cursor, 1},
		"lacks its topic":                           {cursor + 2, 'b'},
		"the topic for its dead letters":            {cursor - frameBytes - 5, 'x'},
		`follows cursor "z"`:                        {cursor + 4, 'z'},
		"10, but the topic's next offset is only 9": {cursor + 5, 10},
		"too many or out of order":                  {queue + 5, 6},
	} {
		b := withConsumers(t)
		b[change[0]] = byte(change[1])
		fixChecksums(b)
		_, _, err := Check(bytes.NewReader(b))
		require.ErrorContains(t, err, wantErr)
	}
}
