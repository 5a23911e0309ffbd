package record_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func encodeJobs(t testing.TB, done string, all ...*logv1.NewJob) []byte {
	b, err := proto.Marshal(&logv1.AddJobsRequest{Jobs: all, Done: done})
	require.NoError(t, err)
	return b
}

// checkAddJobs requires that ParseAddJobs reads what protobuf reads, if both accept the bytes.
func checkAddJobs(t *testing.T, b []byte) error {
	var req logv1.AddJobsRequest
	parts, ids, err := record.ParseAddJobs(b, 1000)
	if err := errors.Join(err, proto.Unmarshal(b, &req)); err != nil {
		return err
	}
	require.Len(t, parts, len(req.GetJobs()))
	for i, want := range req.GetJobs() {
		p := parts[i]
		when := record.When{At: want.GetAt(), Delay: time.Duration(want.GetDelayMs()) * time.Millisecond, Priority: record.Priority(want.GetPriority())}
		require.Equal(t, when, p.When)
		if ids != nil || want.GetRequestId() != "" {
			require.Equal(t, want.GetRequestId(), ids[i])
		}
		sent := record.AppendRequest{Producer: [16]byte{1}, Count: 1}
		p.Joined = false
		received, err := record.ParseAppend(append(record.AppendPartHead(sent.HeadOfParts(), &p, len(p.Records)), p.Records...))
		require.NoError(t, err)
		require.Equal(t, p, received.Parts[0], "an append stream carries all of a job")
		require.Equal(t, want.GetTopic(), p.Topic)
		require.Equal(t, string(want.GetRecord().GetKey()), string(p.FirstKey()))
		require.Equal(t, want.GetCondition() != nil, p.If != nil)
		require.Equal(t, want.ExpectedOffset != nil, p.Conditional)
		require.Equal(t, i > 0 && ids == nil, parts[i].Joined)
		require.NoError(t, record.CheckBatch(p.Records, 1))
	}
	return nil
}

func randomJobs(rng *rand.Rand) (all []*logv1.NewJob) {
	for i := range 1 + rng.IntN(4) {
		j := &logv1.NewJob{Topic: fmt.Sprint("t", i%2), Record: &logv1.Record{Key: fmt.Append(nil, rng.Int())}}
		switch rng.IntN(4) {
		case 0:
			j.Due = &logv1.NewJob_At{At: rng.Int64()}
		case 1:
			j.Due = &logv1.NewJob_DelayMs{DelayMs: rng.Uint64N(1e9)}
		case 2:
			j.Due = &logv1.NewJob_Priority{Priority: 1 + rng.Uint32N(9)}
		}
		switch rng.IntN(4) {
		case 0:
			j.RequestId = fmt.Sprint(i)
		case 1:
			j.Condition = &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}
		case 2:
			j.ExpectedOffset = new(rng.Uint64N(2))
		}
		all = append(all, j)
	}
	return all
}

func TestJobsAreReadAsProtobufReadsThem(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		b := encodeJobs(t, "", randomJobs(rng)...)
		require.NoError(t, checkAddJobs(t, b))
		b[rng.IntN(len(b))] = byte(rng.Uint32())
		_ = checkAddJobs(t, b)
	}
}

func FuzzAddJobs(f *testing.F) {
	for seed := range uint64(4) {
		f.Add(encodeJobs(f, "", randomJobs(rand.New(rand.NewPCG(seed, 0)))...))
	}
	f.Fuzz(func(t *testing.T, b []byte) { _ = checkAddJobs(t, b) })
}

func TestARefusalNamesTheJob(t *testing.T) {
	plain := &logv1.NewJob{Topic: "t"}
	for want, req := range map[string][]byte{
		`jobs\[1\].priority: .* like 3, not "10"`: encodeJobs(t, "", plain, &logv1.NewJob{Topic: "t", Due: &logv1.NewJob_Priority{Priority: 10}}),
		`jobs\[0\].record: .* the limit is 9`:     encodeJobs(t, "", &logv1.NewJob{Topic: "t", Record: &logv1.Record{Value: make([]byte, 9)}}),
		`jobs\[0\].key: it is empty`:              encodeJobs(t, "", &logv1.NewJob{Topic: "t", Delete: true}),
		`jobs: .* 1 to 64 jobs`:                   encodeJobs(t, "", slices.Repeat([]*logv1.NewJob{plain}, 65)...),
		`done: .* omit the ids`:                   encodeJobs(t, "t~c~1~1~c", &logv1.NewJob{Topic: "t", RequestId: "a"}),
	} {
		_, _, err := record.ParseAddJobs(req, 9)
		require.Regexp(t, want, err)
	}
}

func TestAPriorityIsNeverShownAsATime(t *testing.T) {
	for p := record.Priority(1); p <= record.LastPriority; p++ {
		parsed, err := record.ParsePriority("priority", fmt.Sprintf(" %d ", p))
		require.NoError(t, err)
		var resp logv1.ConsumeResponse
		require.NoError(t, proto.Unmarshal(record.Times{IsWanted: true, Due: parsed.Stored()}.AppendConsumeResponse(nil, nil, 0), &resp))
		require.EqualValues(t, p, resp.GetRecord().GetPriority())
		require.Zero(t, resp.GetRecord().GetDue())
	}
	for _, text := range []string{"", "0", "10", "257", "-1", "1.5", "high"} {
		_, err := record.ParsePriority("priority", text)
		require.ErrorContains(t, err, strconv.Quote(text))
	}
}

func FuzzPeriodicJob(f *testing.F) {
	rng := rand.New(rand.NewPCG(3, 4))
	for range 20 {
		f.Add(rng.Uint32(), fmt.Append(nil, rng.Int()))
	}
	f.Fuzz(func(t *testing.T, second uint32, other []byte) {
		queue := record.Consumer{Topic: "t", Name: "q", Queue: true}
		got, tick, ok := record.ParsePeriodicJob(record.PeriodicJob(queue, time.Unix(int64(second), 0)))
		require.True(t, ok)
		require.Equal(t, queue, got)
		require.EqualValues(t, second, tick.Unix())
		if _, tick, ok := record.ParsePeriodicJob(other); ok {
			require.Contains(t, string(other), tick.Format(time.RFC3339))
		}
	})
}
