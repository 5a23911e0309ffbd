package produce

import (
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/jobbatch"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Schedule handles log.v1.Jobs/Schedule.
func (svc *Service) Schedule(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.ProduceBatchResponse, error) {
	o, err := svc.writeGroup(ctx, req, record.ParseSchedule, servedBy)
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	defer svc.ops.put(o)
	return batchResponseOf(o), nil
}

// AddJobs handles log.v1.Jobs/Add.
func (svc *Service) AddJobs(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.AddJobsResponse, error) {
	var ids []string
	w, err := svc.admitWrite(ctx, req, func(req []byte, limit int) (parts []record.Part, err error) {
		parts, ids, err = jobbatch.Parse(req, limit)
		return parts, err
	}, servedBy)
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	resp := new(logv1.AddJobsResponse)
	if ids == nil {
		resp.Results, err = w.addTogether(ctx)
	} else {
		resp.Results, err = w.addEach(ctx, ids)
	}
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	return resp, nil
}

// addTogether appends jobs that are one group.
func (w *write) addTogether(ctx context.Context) (results []*logv1.AddJobResult, _ error) {
	o, err := w.commitGroup(ctx)
	if err != nil {
		return nil, err
	}
	defer w.svc.ops.put(o)
	for i, r := range o.parts {
		for n := range int(w.parts[i].Count) {
			results = append(results, jobResultOf(r, n))
		}
	}
	return results, nil
}

// addEach appends jobs that are a group each, and returns their outcomes. It queues those again for which the leader asks
// so. It returns an error only if it knows nothing of any job.
func (w *write) addEach(ctx context.Context, ids []string) (_ []*logv1.AddJobResult, err error) {
	defer func() { w.sending.End(err) }()
	if err := w.setJobIDs(ids); err != nil {
		return nil, err
	}
	// The leader would refuse only that job, and append the others.
	if err := record.CheckDueTimes(w.parts, time.Now()); err != nil {
		return nil, recorderr.ToAPI(err)
	}
	results := make([]*logv1.AddJobResult, len(w.parts))
	for round := 1; ; round++ {
		var indexes []int // of the jobs of this attempt
		var parts []record.Part
		for i, r := range results {
			if isPending(r) {
				indexes = append(indexes, i)
				parts = append(parts, w.parts[i])
			}
		}
		attempt, err := w.commitEach(ctx, parts)
		if err != nil && round == 1 {
			return nil, err
		}
		if err != nil { // as the call's error, it would also cover the jobs that are appended
			for _, i := range indexes {
				results[i] = &logv1.AddJobResult{Error: jobbatch.ErrorMessage(err)}
			}
			return results, nil
		}
		for n, i := range indexes {
			results[i] = attempt[n]
		}
		if !slices.ContainsFunc(results, isPending) || !w.backOff(ctx, round) {
			return results, nil
		}
	}
}

// setJobIDs gives each part the hash of its job's request id, if it has one.
func (w *write) setJobIDs(ids []string) (err error) {
	if w.requestID != (record.Key{}) {
		return jobbatch.ErrTwoKindsOfID
	}
	for i, id := range ids {
		if id == "" {
			continue
		}
		w.parts[i].Key, err = record.KeyOf(w.principal, []string{id})
		if err != nil {
			return recorderr.ToAPI(err)
		}
	}
	return nil
}

// isPending reports whether a job has no result yet, or one that asks for another attempt.
func isPending(r *logv1.AddJobResult) bool {
	return r == nil || r.GetError().GetReason() == string(apierr.ReasonNotSent)
}

// jobResultOf returns the result of job n of a part. The appender has checked r.
func jobResultOf(r *nodev1.PartResult, n int) *logv1.AddJobResult {
	if refusal, ok := relay.DecodeRefusal(r.GetError()); ok {
		return &logv1.AddJobResult{Error: jobbatch.ErrorMessage(refusal.Err())}
	}
	job := &logv1.AddJobResult{Offset: r.GetOffset() + uint64(n), Duplicate: r.GetDuplicate(), TopicId: r.GetTopicId()}
	if len(r.GetOffsets()) > 0 {
		locations := locationsOf(r, n, 1)
		job.Offset = uint64(locations[0].Offset)
		job.Partition = placement.FirstPartition(locations)
	}
	return job
}
