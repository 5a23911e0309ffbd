package record_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestOnlyTheLogMakesTombstonesAndPlaceholders(t *testing.T) {
	key := []byte("\x00\xff")
	tombstone := record.Tombstone(key, 7)
	var seen logv1.Record
	require.NoError(t, proto.Unmarshal(tombstone, &seen))
	require.True(t, proto.Equal(&logv1.Record{Key: key, Timestamp: 7, Tombstone: true}, &seen))
	require.Equal(t, tombstone, record.KeyedPlaceholder(tombstone))

	copied, err := record.Store(tombstone, record.MaxBytes, 1)
	require.NoError(t, err)
	require.EqualValues(t, 2, record.TombstoneEnd(slices.Concat(copied, record.AppendToBatch(nil, tombstone), copied)))
	require.NoError(t, proto.Unmarshal(copied[1:], &seen))
	require.False(t, seen.Tombstone)

	placeholder := record.KeyedPlaceholder(copied[1:])
	require.True(t, record.IsPlaceholder(placeholder))
	require.Equal(t, key, record.KeyField(placeholder))
	copied, err = record.Store(placeholder, record.MaxBytes, 1)
	require.NoError(t, err)
	require.False(t, record.IsPlaceholder(copied[1:]))
}

func TestKeyConditions(t *testing.T) {
	for c, want := range map[record.KeyCondition][2]bool{ // for an absent key, and one at offset 0
		{Expect: record.ExpectAbsent}: {true, false}, {Expect: record.ExpectPresent}: {false, true},
		{Expect: record.ExpectOffset}: {false, true}, {Expect: record.ExpectOffset, Offset: 1}: {},
		{Expect: record.ExpectOffset, TopicID: 2}: {false, true}, {Expect: record.ExpectOffset, TopicID: 3}: {},
	} {
		require.Equal(t, want, [2]bool{c.Holds(record.KeyLookup{TopicID: 2}), c.Holds(record.KeyLookup{TopicID: 2, Exists: true})}, "%+v", c)
	}
}

func TestParseKeyMode(t *testing.T) {
	mode, err := record.ParseKeyMode(" Newest\r\n")
	require.NoError(t, err)
	require.Equal(t, record.KeysNewest, mode)
	_, err = record.ParseKeyMode("compact")
	require.ErrorContains(t, err, `"history"`)
}

// checkAppendKeys requires that an accepted request reaches the leader as protobuf reads it.
func checkAppendKeys(t *testing.T, req []byte) (isAccepted bool) {
	if parts, err := record.ParseDeleteKey(req, 100); err == nil {
		require.True(t, parts[0].Delete && parts[0].Count == 1 && len(parts[0].FirstKey()) > 0)
	}
	parts, err := record.ParseAppendKeys(req, 100)
	if err != nil {
		return false
	}
	var want logv1.AppendKeysRequest
	require.NoError(t, proto.Unmarshal(req, &want))
	require.Len(t, parts, len(want.Parts))
	var batch record.AppendRequest
	var body []byte
	for i, w := range want.Parts {
		p := &parts[i]
		var condition *record.KeyCondition
		if c := w.Condition; c != nil {
			condition = &record.KeyCondition{Expect: record.ExpectAbsent, Offset: record.Offset(c.GetOffset()), TopicID: c.TopicId, NotErased: c.NotErased}
			if _, ok := c.Expected.(*logv1.KeyCondition_Offset); ok {
				condition.Expect = record.ExpectOffset
			} else if c.GetExists() {
				condition.Expect = record.ExpectPresent
			}
			if at, ok := c.Expected.(*logv1.KeyCondition_PartitionOffset); ok {
				condition.Expect = record.ExpectOffset
				condition.Offset = record.Offset(at.PartitionOffset)
				condition.IsWhole = true
			}
			condition.PartitionID = c.PartitionId
		}
		require.Equal(t, condition, p.If)
		require.Equal(t, w.Delete, p.Delete)
		if w.Delete {
			w.Records = append(w.Records, &logv1.Record{Timestamp: w.Timestamp})
		}
		require.Len(t, w.Records, int(p.Count))
		for n, rec := range w.Records {
			if len(rec.Key) == 0 {
				rec.Key = w.Key
			}
			var got logv1.Record
			encoded, _, _ := record.Cut(record.Slice(p.Records, uint64(n), uint64(n+1)))
			require.NoError(t, proto.Unmarshal(encoded, &got))
			require.True(t, proto.Equal(rec, &got), "want %v, got %v from %x", rec, &got, req)
		}
		head := record.AppendPartHead(nil, p, len(p.Records))
		require.True(t, p.Done != nil || len(head) <= record.MaxPartHead+len(p.Topic))
		body, batch.Count = slices.Concat(body, head, p.Records), batch.Count+p.Count
	}
	batch.Producer[0] = 1
	batch, err = record.ParseAppend(append(batch.HeadOfParts(), body...))
	require.NoError(t, err)
	require.Equal(t, parts, batch.Parts)
	return true
}

func sampleAppendKeys() []byte {
	key := []byte("k")
	req, _ := proto.Marshal(&logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{
		{Topic: "a", Key: key, Records: []*logv1.Record{{Value: key}, {Key: key}, {}}, Condition: &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}},
		{Topic: "b", Key: key, Delete: true, Condition: &logv1.KeyCondition{Expected: &logv1.KeyCondition_Offset{Offset: math.MaxUint64}, TopicId: math.MaxUint64}},
		{Topic: "d", Key: key, Delete: true, Condition: &logv1.KeyCondition{
			Expected: &logv1.KeyCondition_PartitionOffset{PartitionOffset: math.MaxUint64}, PartitionId: math.MaxUint64, TopicId: math.MaxUint64, NotErased: true,
		}},
		{Topic: "c", Records: []*logv1.Record{{Key: key}}},
	}})
	return req
}

func FuzzParseAppendKeys(f *testing.F) {
	f.Add(sampleAppendKeys())
	f.Fuzz(func(t *testing.T, req []byte) { checkAppendKeys(t, req) })
}

func TestParseAppendKeysAgreesWithProtobuf(t *testing.T) {
	require.True(t, checkAppendKeys(t, sampleAppendKeys()))
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		req := sampleAppendKeys()
		req[random.IntN(len(req))] = byte(random.IntN(48))
		checkAppendKeys(t, req)
	}
}
