package produce

import (
	"context"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/joberr"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// AddJobs handles log.v1.Jobs/Add. Where only some jobs have request ids, the leader derives the others' from the call's.
func (svc *Service) AddJobs(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.AddJobsResponse, error) {
	c := jobCall{svc: svc, method: logv1.Jobs_Add_FullMethodName, message: req.Take()}
	defer c.message.Free()
	var jobs []record.JobOptions
	err := c.admit(ctx, func(req []byte, limit int) (parts []record.Part, err error) {
		parts, jobs, err = record.ParseAddJobs(req, limit)
		return parts, err
	})
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	if c.hasClientID && record.HasJobIDs(jobs) {
		return nil, joberr.ErrTwoKindsOfID
	}
	var attempts joberr.Attempts
	err = c.run(ctx, servedBy, func(send func(resp any) error) error {
		var resp logv1.AddJobsResponse
		err := send(&resp)
		return attempts.Note(len(jobs), &resp, err, isNotSent)
	})
	// Once some jobs may be appended, a refusal of the whole call would be untrue.
	if attempts.Results == nil {
		return nil, err
	}
	for i, r := range attempts.Results {
		if !c.hasClientID && jobs[i].RequestID == "" {
			r.Duplicate = false // only this call has used the id
		}
	}
	return &logv1.AddJobsResponse{Results: attempts.Results}, nil
}

// isNotSent reports whether the leader asks for a job again, as it does while it cannot check a condition.
func isNotSent(err error) bool { return apierr.ReasonOf(err) == apierr.ReasonNotSent }
