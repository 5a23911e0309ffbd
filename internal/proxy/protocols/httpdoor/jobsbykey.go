package httpdoor

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/clients/jobrange"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// jobsPerChange is how many offsets Jobs.Cancel and Jobs.Move take.
const jobsPerChange = 500

// jobKey returns the key that selects jobs, or nil. An empty one is a mistake, and must not select all jobs.
func jobKey(p *params) []byte {
	if !p.Has("key") {
		return nil
	}
	if p.Get("key") == "" {
		p.refuse("key", "is empty; give the key of the jobs' records")
	}
	return []byte(p.Get("key"))
}

// page returns a page of all jobs, or of those of a key. It is empty only at the end, since a client continues after its last job.
func (jobHandler) page(ctx context.Context, x *exchange, list *logv1.ListJobsRequest, key []byte) (*logv1.ListJobsResponse, error) {
	if key == nil {
		resp := new(logv1.ListJobsResponse)
		err := x.backend.step(ctx, func() error { return x.backend.call(ctx, logv1.Jobs_List_FullMethodName, list, resp) })
		return resp, err
	}
	req := &logv1.FindJobsRequest{
		Topic: list.GetTopic(), Queue: list.GetQueue(), State: list.GetState(), Limit: list.GetLimit(), Key: key,
		FromPartition: list.FromPartition, Offset: list.GetOffset(),
	}
	for {
		var resp logv1.FindJobsResponse
		if err := x.backend.step(ctx, func() error { return x.backend.call(ctx, logv1.Jobs_Find_FullMethodName, req, &resp) }); err != nil {
			return nil, err
		}
		if len(resp.GetJobs()) > 0 || !resp.GetMore() {
			return &logv1.ListJobsResponse{Jobs: resp.GetJobs(), More: resp.GetMore()}, nil
		}
		req.FromPartition = new(resp.GetNextPartition())
		req.Offset = resp.GetNext()
	}
}

func (h jobHandler) cancel(ctx context.Context, x *exchange) error {
	return h.changeChosen(ctx, x, logv1.Jobs_Cancel_FullMethodName, func(topic string, offsets []uint64) proto.Message {
		return &logv1.CancelJobsRequest{Topic: topic, Queue: x.name(), Offsets: offsets}
	})
}

func (h jobHandler) move(ctx context.Context, x *exchange) error {
	due, err := recordjson.ParseDue(x.params.Get("due"), time.Now().UTC())
	if err != nil {
		x.params.refuse("due", "%v", err)
	}
	return h.changeChosen(ctx, x, logv1.Jobs_Move_FullMethodName, func(topic string, offsets []uint64) proto.Message {
		req := &logv1.MoveJobsRequest{Topic: topic, Queue: x.name(), Offsets: offsets, Due: &logv1.MoveJobsRequest_At{At: due.At}}
		if due.At == 0 {
			req.Due = &logv1.MoveJobsRequest_DelayMs{DelayMs: uint64((due.Delay + time.Millisecond - 1).Milliseconds())}
		}
		return req
	})
}

// changeChosen changes the jobs that the parameter offsets or key names.
func (h jobHandler) changeChosen(ctx context.Context, x *exchange, method string, request func(topic string, offsets []uint64) proto.Message) error {
	if x.params.Has("offsets") == x.params.Has("key") {
		x.params.refuse("offsets", "choose jobs either with offsets=3,17 or with key=ann")
	}
	key := jobKey(&x.params)
	if key == nil {
		offsets := x.params.numbers("offsets")
		return h.change(ctx, x, method, request(x.topic, offsets), offsets)
	}
	var count uint64
	var chosen int
	// A partition's oldest jobs go first. They expire first, so a move beyond the retention period fails before it changes any there.
	list := &logv1.ListJobsRequest{Topic: x.topic, Queue: x.name(), Limit: jobsPerChange}
	for more := true; more; {
		page, err := h.page(ctx, x, list, key)
		if err != nil {
			return err
		}
		more = page.GetMore()
		onPage := jobrange.Chosen{}
		for _, j := range page.GetJobs() {
			onPage.Add(x.topic, j)
			list.FromPartition = new(j.GetPartition())
			list.Offset = j.GetOffset() + 1
		}
		changed, err := onPage.Change(func(partition string, offsets []uint64) (uint64, error) {
			var resp logv1.ChangeJobsResponse
			err := x.backend.step(ctx, func() error { return x.backend.call(ctx, method, request(partition, offsets), &resp) })
			return resp.GetCount(), err
		})
		if err != nil {
			return err
		}
		count += changed
		chosen += onPage.Len()
	}
	return respondChanged(x, method, count, max(chosen, 1)) // a key without jobs has had none moved either
}
