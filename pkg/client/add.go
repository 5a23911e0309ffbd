package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/jobbatch"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// NewJob is a record for [Topic.Add]. All other fields are optional.
type NewJob struct {
	Record *logv1.Record
	// RequestID makes the job idempotent, as in [Client.ProduceOnce]. It is UTF-8 text of at most 512 bytes.
	RequestID string
	// Due is when queues deliver the job.
	Due Due
	// Priority is from 1, the most urgent, to 9. Such a job runs before all jobs without a priority. It excludes Due.
	Priority int
	// Unique makes the job fail with CONFLICT if its record's key exists. It needs a topic with keys.
	Unique bool
}

// Added is the outcome of one job.
type Added struct {
	Offset uint64
	// Duplicate says that the caller's request id was known, so Offset is that of the earlier record. If a response was
	// lost, that record may come from this same call.
	Duplicate bool
	// Err is why the job has failed. It was not appended, unless the reason is OUTCOME_UNKNOWN.
	Err error
	// Partition is as in [Location].
	Partition *uint32
}

// Message returns the job as a part of [Client.AddJobs].
func (j NewJob) Message(topic string) (*logv1.NewJob, error) {
	m := &logv1.NewJob{Topic: topic, Record: j.Record, RequestId: j.RequestID}
	if j.Unique {
		m.Condition = &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{Exists: false}}
	}
	switch {
	case !utf8.ValidString(j.RequestID):
		return nil, apierr.Invalid{Field: "request_id", Why: fmt.Sprintf("%.40q is not UTF-8; write a binary id in hex", j.RequestID)}
	case j.Priority != 0 && j.Due != Due{}:
		return nil, apierr.Invalid{Field: "priority", Why: "a job has either a priority or a due time; once it is due, it passes a backlog anyway"}
	case j.Priority != 0:
		priority, err := record.ParsePriority("priority", strconv.Itoa(j.Priority))
		if err != nil {
			return nil, recorderr.ToAPI(err)
		}
		m.Due = &logv1.NewJob_Priority{Priority: uint32(priority)}
	case j.Due.at != 0:
		m.Due = &logv1.NewJob_At{At: j.Due.at}
	case j.Due.delay > 0:
		m.Due = &logv1.NewJob_DelayMs{DelayMs: longMillis(j.Due.delay)}
	}
	return m, nil
}

// Add appends 1 to 64 jobs, or 1,024 plain ones through a proxy, with at most 1 MiB, and returns the outcome of each. It retries as [Client.ProduceOnce] does.
//
// Without request ids, it appends all jobs or none. With any, each job succeeds or fails by itself, so a program that
// restarts may send its jobs in other batches. If some fail, Add returns all outcomes and also the first one's error.
// If the call fails as a whole, there are no outcomes.
func (t *Topic) Add(ctx context.Context, jobs ...NewJob) ([]Added, error) {
	return t.add(ctx, "", jobs)
}

// AddDone is like Add, but atomically also finishes an input record, as [Client.ProduceDone] does. The jobs cannot have request ids.
func (t *Topic) AddDone(ctx context.Context, done string, jobs ...NewJob) ([]Added, error) {
	if done == "" {
		return nil, errNoDone
	}
	return t.add(ctx, done, jobs)
}

func (t *Topic) add(ctx context.Context, done string, jobs []NewJob) ([]Added, error) {
	messages := make([]*logv1.NewJob, len(jobs))
	for i, job := range jobs {
		m, err := job.Message(t.name)
		if err != nil {
			return nil, err
		}
		if job.Unique {
			m.Condition.TopicId = t.id
		}
		messages[i] = m
	}
	return t.client.AddJobs(ctx, "", done, messages...)
}

// AddJobs is [Topic.Add] for jobs of several topics, with any conditions, and with deletions. requestID and done are as in
// [Client.Schedule], and must be empty if a job has a request id.
func (c *Client) AddJobs(ctx context.Context, requestID, done string, jobs ...*logv1.NewJob) (added []Added, err error) {
	req := &logv1.AddJobsRequest{Jobs: jobs, Done: done}
	var attempts jobbatch.Attempts
	attempt := func(ctx context.Context, opt grpc.CallOption) (*logv1.AddJobsResponse, error) {
		res, err := c.jobs.Add(ctx, req, opt)
		return res, attempts.Note(len(jobs), res, err, apierr.CanRetryIdempotent)
	}
	switch hasIDs := slices.ContainsFunc(jobs, func(j *logv1.NewJob) bool { return j.GetRequestId() != "" }); {
	case hasIDs && requestID != "":
		return nil, jobbatch.ErrTwoKindsOfID
	case hasIDs:
		req.Jobs = withRequestIDs(jobs)
		_, err = retryProduce(ctx, attempt, nil)
	default:
		// The cluster checks a done token before the conditions, and an earlier attempt would have used it up.
		hasLost := func(context.Context, apierr.Info) bool { return done != "" }
		_, err = produceOnce(ctx, cmp.Or(requestID, rand.Text()), attempt, hasLost)
	}
	if attempts.Results == nil {
		return nil, err
	}
	var firstErr error
	for i, r := range attempts.Results {
		isCallersID := requestID != "" || jobs[i].GetRequestId() != ""
		added = append(added, Added{
			Offset: r.GetOffset(), Partition: r.Partition, Duplicate: r.GetDuplicate() && isCallersID, Err: jobbatch.Err(r.GetError()),
		})
		firstErr = cmp.Or(firstErr, added[i].Err)
	}
	return added, firstErr
}

// withRequestIDs gives a random request id to each job without one, which a retry would otherwise append again.
func withRequestIDs(jobs []*logv1.NewJob) []*logv1.NewJob {
	jobs = slices.Clone(jobs)
	for i, job := range jobs {
		if job.GetRequestId() == "" {
			jobs[i] = &logv1.NewJob{RequestId: rand.Text()}
			proto.Merge(jobs[i], job)
		}
	}
	return jobs
}
