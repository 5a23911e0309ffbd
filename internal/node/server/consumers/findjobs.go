package consumers

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// FindJobs handles Jobs.Find.
func (s *Service) FindJobs(ctx context.Context, in *call.Frame) (*call.Frame, error) {
	var req logv1.FindJobsRequest
	if err := in.Decode(&req); err != nil {
		return nil, err
	}
	states, err := listedStates(req.GetState())
	if err != nil {
		return nil, err
	}
	name := queueOf(&req)
	query := dispatch.JobQuery{
		Key: req.GetKey(), From: record.Offset(req.GetOffset()), Limit: jobsPerPage(req.GetLimit()), States: states,
		IsWhole: name.isBare(), FromPartition: req.FromPartition,
	}
	return s.readJobs(ctx, s.permitWhole, name, func() (proto.Message, error) {
		page, err := s.Replica.Consumers().Find(ctx, name.Consumer, query)
		if err != nil {
			return nil, explainFind(req.GetTopic(), err)
		}
		resp := &logv1.FindJobsResponse{Jobs: describeJobs(page.Jobs), More: page.More, Next: uint64(page.Next), NextPartition: page.NextPartition}
		return resp, checkLargeJobs(ctx, req.GetTopic(), page.Jobs...)
	})
}

// explainFind translates the errors of a topic's index.
func explainFind(topic string, err error) error {
	switch {
	case errors.Is(err, catalog.ErrNoKeys):
		return apierr.KeysDisabled{Topic: topic}
	case errors.Is(err, catalog.ErrNotFound):
		return apierr.TopicNotFound{Topic: topic}
	case errors.Is(err, catalog.ErrNotIndexed), errors.Is(err, catalog.ErrKeyFile):
		return apierr.NotRead{Why: call.ExplainLookup(topic, err)}
	}
	return err
}

// MoveJobs gives jobs another due time.
func (s *Service) MoveJobs(ctx context.Context, req *logv1.MoveJobsRequest) (*logv1.ChangeJobsResponse, error) {
	if req.GetDue() == nil { // a forgotten field must not run jobs early
		return nil, apierr.Invalid{Field: "due", Why: "give at or delay_ms; a delay_ms of 0 means now"}
	}
	delay, err := record.DelayOf("delay_ms", req.GetDelayMs())
	if err != nil {
		return nil, err
	}
	to := dispatch.Move{At: req.GetAt(), Delay: delay, ClusterAge: time.Duration(s.Retention().GetAgeNanos())}
	move := func(d *dispatch.Dispatcher, ctx context.Context, name record.Consumer, offsets []record.Offset) (uint64, error) {
		return d.Move(ctx, name, offsets, to)
	}
	return s.changeChosen(ctx, queueOf(req), req.GetOffsets(), move)
}
