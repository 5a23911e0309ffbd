package record_test

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestDoneInRequests(t *testing.T) {
	good := record.Mark{Consumer: record.Consumer{Topic: "in", Name: "q", Queue: true}, Epoch: 1, Offset: 2, Attempt: 3, Term: 4}
	some := &logv1.TopicRecords{Topic: "t", Records: []*logv1.Record{{}}}
	for token, want := range map[string]*record.Mark{"": nil, good.Token(): &good, "in~q": {}} {
		batch, err := record.ParseAppend(marshal(t, &nodev1.AppendRequest{Count: 1, Parts: []*nodev1.Part{{Topic: "t", Count: 1, Done: token}}}))
		require.NoError(t, err)
		require.Equal(t, want, batch.Parts[0].Done)

		one, oneErr := record.ParseTopicProduce(marshal(t, &logv1.TopicProduceRequest{Topic: "t", Record: &logv1.Record{}, Done: token}), "")
		parts, err := record.ParseProduceBatch(marshal(t, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{some, some}, Done: token}), 100)
		if token == "in~q" {
			requireInvalid(t, "done", oneErr)
			requireInvalid(t, "done", err)
			continue
		}
		require.NoError(t, oneErr)
		require.NoError(t, err)
		require.Equal(t, []*record.Mark{want, want, nil}, []*record.Mark{one.Done, parts[0].Done, parts[1].Done})
	}
	_, err := record.ParseAppend(marshal(t, &nodev1.AppendRequest{Count: 2, Parts: []*nodev1.Part{
		{Topic: "t", Count: 1}, {Topic: "t", Count: 1, Joined: true, Done: good.Token()},
	}}))
	requireInvalid(t, "parts[1].done", err)
}

func TestTheLongestDoneTokenFitsMaxDone(t *testing.T) {
	name := strings.Repeat("n", record.MaxTopicName)
	done := record.Mark{Consumer: record.Consumer{Topic: name, Name: name}, Epoch: math.MaxUint64, Offset: math.MaxUint64}
	b := record.AppendDone(record.AppendConsumeResponse(nil, nil, 7), &done, math.MaxUint64)
	require.LessOrEqual(t, len(b), record.ConsumeResponseSize(0, 7)+record.MaxDone)
	var got logv1.ConsumeResponse
	require.NoError(t, proto.Unmarshal(b, &got))
	require.True(t, proto.Equal(&logv1.ConsumeResponse{Record: &logv1.Record{Offset: 7}, Done: done.Token(), Skipped: math.MaxUint64}, &got))
}
