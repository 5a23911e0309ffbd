package record_test

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// checkDue requires that only CutDue sees a due time, and that only Part.Schedule can set one.
func checkDue(t *testing.T, rec []byte, number uint64) {
	record.CutDue(rec) // it takes any bytes
	stored, err := record.Store(rec, record.MaxBytes, 1)
	if err != nil {
		return
	}
	plain, _, _ := record.Cut(stored)
	forged, _ := record.CutDue(plain)
	require.Zero(t, forged)

	p, due := record.Part{Count: 2, Records: record.AppendToBatch(stored, plain)}, record.Millis(number%(1<<48)+1)
	p.Schedule(due)
	require.NoError(t, record.CheckBatch(p.Records, 2))
	require.LessOrEqual(t, len(p.Records), 2*(len(stored)+record.DueBytes))
	scheduled, _, _ := record.Cut(record.Slice(p.Records, 1, 2))
	got, rest := record.CutDue(scheduled)
	require.Equal(t, []any{due, plain}, []any{got, rest})

	var want, seen logv1.Job
	require.NoError(t, proto.Unmarshal(record.AppendJobRecord(nil, plain, 7), &want))
	require.NoError(t, proto.Unmarshal(record.AppendJobRecord(nil, scheduled, 7), &seen))
	require.True(t, proto.Equal(&want, &seen))
	require.Equal(t, string(want.Record.Key), string(record.KeyField(scheduled)))
	require.Equal(t, record.Header(plain, "h"), record.Header(scheduled, "h"))
	copied, err := record.Store(scheduled, math.MaxInt32, 2)
	require.NoError(t, err)
	require.Equal(t, stored, copied, "a client that produces what it has read schedules nothing")
}

// parseDelay returns the delay of a ScheduleRequest, after it has added two parts.
func parseDelay(req []byte, now time.Time) (time.Duration, error) {
	part := &logv1.TopicRecords{Topic: "t", Records: []*logv1.Record{{}}}
	records, _ := proto.Marshal(&logv1.ScheduleRequest{Parts: []*logv1.TopicRecords{part, part}})
	parts, err := record.ParseSchedule(append(records, req...), record.MaxBytes)
	if err != nil {
		return 0, err
	}
	return parts[1].When.DelayFrom(now)
}

func FuzzDue(f *testing.F) {
	for _, seed := range []string{"", "\x18", "\x18\x05\x18", "\x18\x05\x18\x00\x0a\x01a", "\x20\xff\xff\xff\xff\x7f"} {
		f.Add([]byte(seed), uint64(1<<48-1))
	}
	f.Fuzz(func(t *testing.T, b []byte, number uint64) {
		checkDue(t, b, number)
		var req logv1.ScheduleRequest
		if delay, err := parseDelay(b, time.Unix(0, 0)); err == nil && proto.Unmarshal(b, &req) == nil {
			require.EqualValues(t, max(req.GetAt(), int64(req.GetDelayMs())*1e6), delay)
			require.NoError(t, record.CheckDelay("", delay))
		}
	})
}

func TestADueTimeIsInvisibleInRandomRecords(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for size := range 300 {
		rec, err := proto.Marshal(&logv1.Record{Value: make([]byte, size), Key: make([]byte, rng.IntN(3)), Term: rng.Uint64N(2), Timestamp: rng.Int64N(2)})
		require.NoError(t, err)
		checkDue(t, record.AppendHeader(rec, "h", "v"), rng.Uint64())
	}
}

func TestTheDelayOfASchedule(t *testing.T) {
	const refused, limit = -1, int64(record.MaxDelay)
	at := func(ns int64) *logv1.ScheduleRequest {
		return &logv1.ScheduleRequest{Due: &logv1.ScheduleRequest_At{At: ns}}
	}
	after := func(ms int64) *logv1.ScheduleRequest {
		return &logv1.ScheduleRequest{Due: &logv1.ScheduleRequest_DelayMs{DelayMs: uint64(ms)}}
	}
	for req, want := range map[*logv1.ScheduleRequest]int64{
		{}: 0, at(math.MinInt64): 0, at(101): 1, at(100 + limit): limit, at(101 + limit): refused, at(math.MaxInt64): refused,
		after(limit / 1e6): limit, after(limit/1e6 + 1): refused, after(1 << 58): refused, after(-1): refused,
	} {
		encoded, err := proto.Marshal(req)
		require.NoError(t, err)
		got, err := parseDelay(encoded, time.Unix(0, 100))
		if err != nil {
			got = refused
		}
		require.EqualValues(t, want, got, "%v", req)
	}
}

func TestNoJobIsDueEarly(t *testing.T) {
	require.EqualValues(t, 1000, record.DueAt(time.Unix(1, 0)))
	require.EqualValues(t, 1001, record.DueAt(time.Unix(1, 1)))
}
