package produce

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/jobbatch"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// AddJobs handles Jobs.Add.
func (s *Service) AddJobs(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	parts, ids, err := record.ParseAddJobs(req.In, s.MaxRecordBytes)
	if err != nil {
		return nil, recorderr.Refusal("", err)
	}
	r, err := s.commitJobs(ctx, parts, ids, len(req.In))
	if err != nil {
		return nil, err
	}
	var resp logv1.AddJobsResponse
	for i, p := range r.Parts {
		resp.Results = append(resp.Results, s.jobResult(call.CallerOf(ctx), parts[i].Topic, p))
	}
	out, err := proto.Marshal(&resp)
	if err != nil {
		return nil, call.OutcomeError(err)
	}
	return call.Response(out), nil
}

func (s *Service) jobResult(by call.Caller, topic string, p replica.PartResult) *logv1.AddJobResult {
	if p.Err != nil {
		return &logv1.AddJobResult{Error: jobbatch.ErrorMessage(s.Errors.StatusFor(by, logv1.Jobs_Add_FullMethodName, p.Err))}
	}
	return &logv1.AddJobResult{
		Offset: uint64(p.Offset), Partition: placement.FirstPartition(p.Locations), Duplicate: p.IsKnownByID(), TopicId: s.topicIDOf(topic, p),
	}
}

// commitJobs appends the parts of a request with size bytes. If the jobs have request ids, their refusals
// are in the result. Otherwise they are one group, whose refusal is the error.
func (s *Service) commitJobs(ctx context.Context, parts []record.Part, ids []string, size int) (r replica.Result, err error) {
	if err := record.CheckDueTimes(parts, s.Clock.Await().Now); err != nil {
		return r, recorderr.ToAPI(err)
	}
	if err := setRequestIDs(ctx, parts, ids); err != nil {
		return r, err
	}
	w, err := s.prepareJobs(ctx, call.CallerOf(ctx), parts)
	if err == nil {
		err = s.refuseMissingTopics(ctx, &w)
	}
	if err != nil {
		return r, err
	}
	for i := range parts {
		r.Parts = append(r.Parts, replica.PartResult{Err: w.batch.Refusal(i)})
	}
	// A caller who may append nothing must not fill the log with refused parts.
	if slices.ContainsFunc(parts, func(p record.Part) bool { return !p.Refused }) {
		r, err = s.submitAndWait(ctx, w, size)
	}
	if r.Position > 0 { // also after a conflict, so that the client can read its cause
		s.Progress.SetTrailer(ctx, r.Position)
	}
	if err != nil || ids != nil {
		return r, err
	}
	return r, r.Parts[0].Err
}

// setRequestIDs gives each group of jobs its request id, if it has one.
func setRequestIDs(ctx context.Context, parts []record.Part, ids []string) error {
	callID, err := requestID(ctx)
	if err != nil || ids == nil {
		parts[0].Key = callID
		return err
	}
	if len(metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID)) > 0 {
		return jobbatch.ErrTwoKindsOfID
	}
	for i, id := range ids {
		if id == "" && callID != (record.Key{}) {
			// The call's id is a proxy's. Every leader must derive the job's in this way, or a failover would repeat the job.
			id = fmt.Sprintf("%x/%d", callID, i)
		}
		if id == "" {
			continue
		}
		parts[i].Key, err = record.KeyOf(call.CallerOf(ctx).Principal, []string{id})
		if err != nil {
			return recorderr.ToAPI(err)
		}
	}
	return nil
}
