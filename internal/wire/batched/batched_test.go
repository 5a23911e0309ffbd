package batched

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// sample returns an encoded response whose records have usual, rare and unknown fields.
func sample(t testing.TB, rng *rand.Rand, records int) []byte {
	some := func() []byte { return bytes.Repeat([]byte{byte(rng.Int())}, rng.IntN(1<<rng.IntN(10))) }
	res := &logv1.ConsumeResponse{Skipped: rng.Uint64N(2), CleanOffset: new(rng.Uint64())}
	for range records {
		rec := &logv1.Record{Value: some(), Key: some(), Offset: rng.Uint64(), Timestamp: int64(rng.Uint64())}
		switch rng.IntN(8) {
		case 0:
			rec.Headers = []*logv1.Header{{Key: "é", Value: some()}, {}, {NullValue: true}}
		case 1:
			rec.Tombstone = true
		case 2:
			proto.Merge(rec, &logv1.Record{Priority: 3, Due: 4, AppendTime: 5})
		case 3:
			rec.ProtoReflect().SetUnknown([]byte{15 << 3, 1})
		}
		res.Records = append(res.Records, rec)
		res.DoneTokens = append(res.DoneTokens, "token")
	}
	encoded, err := proto.Marshal(res)
	require.NoError(t, err)
	return encoded
}

func checkAgainstProtobuf(t *testing.T, encoded []byte) {
	var want, got logv1.ConsumeResponse
	wantErr, err := proto.Unmarshal(encoded, &want), decodeResponse(encoded, &got)
	require.Equal(t, wantErr == nil, err == nil, "%x: %v, %v", encoded, wantErr, err)
	var split []*logv1.Record
	splitErr := EachEncoded(encoded, func(single []byte) error {
		var res logv1.ConsumeResponse
		if err := proto.Unmarshal(single, &res); err != nil {
			return err
		}
		if wantErr == nil {
			require.Equal(t, len(split) == 0 && want.CleanOffset != nil, res.CleanOffset != nil)
		}
		split = append(split, res.Record)
		return nil
	})
	if wantErr != nil {
		return
	}
	require.True(t, proto.Equal(&want, &got), "%x", encoded)
	require.NoError(t, splitErr)
	require.Len(t, split, max(1, len(want.Records)))
	for i, rec := range want.Records {
		require.True(t, want.Record != nil || proto.Equal(rec, split[i]), "%x", encoded)
	}
}

func TestDecodingAgreesWithProtobuf(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		encoded := sample(t, rng, rng.IntN(1<<rng.IntN(7)))
		checkAgainstProtobuf(t, encoded)
		checkAgainstProtobuf(t, encoded[:rng.IntN(len(encoded))])
		encoded[rng.IntN(len(encoded))] = byte(rng.Int())
		checkAgainstProtobuf(t, encoded)
	}
}

func FuzzDecoding(f *testing.F) {
	for seed := range uint64(4) {
		f.Add(sample(f, rand.New(rand.NewPCG(seed, 0)), 3))
	}
	f.Fuzz(checkAgainstProtobuf)
}

func TestRecordsAreSafeToKeepAndModify(t *testing.T) {
	encoded := sample(t, rand.New(rand.NewPCG(3, 4)), 100)
	var want, got logv1.ConsumeResponse
	require.NoError(t, proto.Unmarshal(encoded, &want))
	require.NoError(t, decodeResponse(encoded, &got))
	clear(encoded) // as the next message would
	for i, rec := range got.Records {
		require.True(t, proto.Equal(want.Records[i], rec))
		clear(rec.Value[:cap(rec.Value)])
		require.Equal(t, want.Records[i].Key, rec.Key)
		clear(rec.Key[:cap(rec.Key)])
	}
}

func TestEachRecordOfACursorGetsAResponse(t *testing.T) {
	var got []any
	note := func(res *logv1.ConsumeResponse) error {
		got = append(got, int(res.Record.Offset), res.Done, int(res.Skipped), len(res.Records), int(res.GetPartition()))
		return nil
	}
	records := []*logv1.Record{{Offset: 5}, {Offset: 6}}
	require.ErrorContains(t, Each(&logv1.ConsumeResponse{Records: records}, note), "2 records with 0 done tokens")
	require.NoError(t, Each(&logv1.ConsumeResponse{Records: records, DoneTokens: []string{"a", "b"}, Skipped: 3, Partition: new(uint32(7))}, note))
	require.Equal(t, []any{5, "a", 3, 0, 7, 6, "b", 0, 0, 7}, got)
}
