package record_test

import (
	"bytes"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func marshal(t testing.TB, m proto.Message) []byte {
	b, err := proto.Marshal(m)
	require.NoError(t, err)
	return b
}

func requireInvalid(t *testing.T, field string, err error) {
	t.Helper()
	var invalid *record.InvalidError
	require.ErrorAs(t, err, &invalid, field)
	require.Equal(t, field, invalid.Field)
}

// Parts are decoded and encoded as protobuf does it.
func FuzzParts(f *testing.F) {
	seed := marshal(f, &nodev1.AppendRequest{Count: 3, Parts: []*nodev1.Part{
		{Topic: "a", Count: 1, Records: []byte{0}, ExpectedOffset: proto.Uint64(0), RequestKey: []byte("0123456789abcdef"), Done: "in~c~1~2~c"},
		{Topic: "b", Count: 2, Records: []byte{0, 0}, Joined: true},
	}})
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := record.ParseAppend(b)
		if err != nil {
			require.NotEqual(t, seed, b, err)
			return
		}
		again := r.HeadOfParts()
		for _, p := range r.Parts {
			if p.Done != nil && *p.Done == (record.Mark{}) {
				return
			}
			again = append(record.AppendPartHead(again, &p, len(p.Records)), p.Records...)
		}
		var want, got nodev1.AppendRequest
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, &want) != nil {
			return // ParseAppend does not validate the traceparent
		}
		require.NoError(t, proto.Unmarshal(again, &got))
		require.True(t, slices.EqualFunc(want.Parts, got.Parts, func(a, b *nodev1.Part) bool { return proto.Equal(a, b) }))
	})
}

func TestTheLongestPartHeadFitsMaxPartHead(t *testing.T) {
	p := record.Part{
		Topic: strings.Repeat("t", record.MaxTopicName), Count: math.MaxUint32,
		Key: record.Key{1}, Expected: math.MaxUint64, Conditional: true, Joined: true, Delete: true, When: record.When{At: -1},
		If: &record.KeyCondition{
			Expect: record.ExpectOffset, Offset: math.MaxUint64, TopicID: math.MaxUint64, NotErased: true, IsWhole: true, PartitionID: math.MaxUint64,
		},
	}
	require.LessOrEqual(t, len(record.AppendPartHead(nil, &p, math.MaxInt32/2)), record.MaxPartHead+len(p.Topic))
}

func TestInvalidParts(t *testing.T) {
	type parts = []*nodev1.Part
	good, key := &nodev1.Part{Topic: "t", Count: 1}, bytes.Repeat([]byte{1}, 16)
	for r, field := range map[*nodev1.AppendRequest]string{
		{Count: 65, Parts: slices.Repeat(parts{good}, 65)}:                                    "parts",
		{Count: 1, Parts: parts{good, good, {Topic: "t", Count: math.MaxUint32}}}:             "count",
		{Count: 1, Parts: parts{{Count: 1}}}:                                                  "parts[0].topic",
		{Count: 1, Parts: parts{{Topic: "a/b", Count: 1}}}:                                    "parts[0].topic",
		{Count: 1, Parts: parts{good, {Topic: "t"}}}:                                          "parts[1].records",
		{Count: 1, Parts: parts{{Topic: "t", Count: 1, Joined: true}}}:                        "parts[0].joined",
		{Count: 1, Parts: parts{{Topic: "t", Count: 1, RequestKey: key[1:]}}}:                 "parts[0].request_key",
		{Count: 2, Parts: parts{good, {Topic: "t", Count: 1, Joined: true, RequestKey: key}}}: "parts[1].request_key",
	} {
		_, err := record.ParseAppend(marshal(t, r))
		requireInvalid(t, field, err)
	}
}

func FuzzTopicProduceRequest(f *testing.F) {
	seed := marshal(f, &logv1.TopicProduceRequest{Topic: "t", Record: &logv1.Record{Value: []byte("v")}, ExpectedOffset: proto.Uint64(0)})
	for _, b := range [][]byte{seed, nil, seed[:7], slices.Concat(seed, []byte{0x12, 0}), slices.Concat(seed, []byte{0x1a, 0})} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := record.ParseTopicProduce(b, "last")
		var m logv1.TopicProduceRequest
		if err != nil || proto.Unmarshal(b, &m) != nil { // the parser does not validate the record
			require.NotEqual(t, seed, b, err)
			return
		}
		require.NoError(t, record.CheckTopic(r.Topic))
		require.Equal(t, []any{m.Topic, m.GetExpectedOffset(), m.ExpectedOffset != nil}, []any{r.Topic, uint64(r.Expected), r.Conditional})
	})
}

func FuzzProduceBatchRequest(f *testing.F) {
	seed := marshal(f, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{
		{Topic: "a", Records: []*logv1.Record{{Value: []byte("v")}, {}}},
		{Topic: "b", Records: []*logv1.Record{{Key: []byte("k")}}, ExpectedOffset: proto.Uint64(7)},
	}})
	f.Add(seed)
	f.Add(seed[:len(seed)-1])
	f.Add([]byte{0x0a, 6, 0x0a, 1, 't', 0x12, 1, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		parts, err := record.ParseProduceBatch(b, 1000)
		if err != nil {
			require.NotEqual(t, seed, b, err)
			return
		}
		var m logv1.ProduceBatchRequest
		require.NoError(t, proto.Unmarshal(b, &m))
		for _, group := range record.Groups(parts) {
			require.Len(t, group, len(m.Parts))
		}
		for i, want := range m.Parts {
			p := parts[i]
			require.Equal(t, []any{want.Topic, len(want.Records), want.GetExpectedOffset(), want.ExpectedOffset != nil},
				[]any{p.Topic, int(p.Count), uint64(p.Expected), p.Conditional})
			for _, r := range want.Records {
				var rec []byte
				var got logv1.Record
				rec, p.Records, err = record.Cut(p.Records)
				require.NoError(t, err)
				require.NoError(t, proto.Unmarshal(rec, &got))
				require.True(t, proto.Equal(r, &got))
			}
			require.Empty(t, p.Records)
		}
	})
}

func TestLimitsOfAProduceBatch(t *testing.T) {
	const share = record.MaxProduceBatch/record.MaxParts - record.Overhead
	sized := func(n int) *logv1.TopicRecords {
		return &logv1.TopicRecords{Topic: "t", Records: []*logv1.Record{{Value: make([]byte, n-3)}}}
	}
	parse := func(last ...*logv1.TopicRecords) ([]record.Part, error) {
		parts := append(slices.Repeat([]*logv1.TopicRecords{sized(share)}, record.MaxParts-1), last...)
		return record.ParseProduceBatch(marshal(t, &logv1.ProduceBatchRequest{Parts: parts}), 1<<20)
	}
	parts, err := parse(sized(share))
	require.NoError(t, err)
	stored, err := record.StoreBatch(parts[0].Records, 1, 1<<20, -1)
	require.NoError(t, err)
	require.LessOrEqual(t, len(stored)*len(parts), record.MaxProduceBatch)

	_, err = parse(sized(share + 1))
	requireInvalid(t, "parts[63].records[0]", err)
	_, err = parse(sized(3), sized(3))
	requireInvalid(t, "parts", err)
	_, err = parse(&logv1.TopicRecords{Topic: "t"})
	requireInvalid(t, "parts[63].records", err)
}
