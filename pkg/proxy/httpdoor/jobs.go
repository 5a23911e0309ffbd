package httpdoor

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/rpc/jobrange"
	"github.com/logd-io/logd/internal/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

const statePrefix = "JOB_STATE_"

// The memory for jobs whose response is gone.
const (
	keptJobCost     = 7  // for each byte: itself, and up to six in JSON
	keptHeaderBytes = 64 // added to each header's size, since a decoded one is never small
)

type countsJSON struct {
	Ready     uint64 `json:"ready"`
	Scheduled uint64 `json:"scheduled"`
	Delayed   uint64 `json:"delayed"`
	Leased    uint64 `json:"leased"`
	Blocked   uint64 `json:"blocked"`
	Dead      uint64 `json:"dead"`
}

func countsToJSON(n *logv1.JobCounts) *countsJSON {
	if n == nil {
		return nil
	}
	return &countsJSON{n.GetReady(), n.GetScheduled(), n.GetDelayed(), n.GetLeased(), n.GetBlocked(), n.GetDead()}
}

type jobJSON struct {
	Offset        record.Offset `json:"offset"`
	State         string        `json:"state"`
	Failures      uint32        `json:"failures"`
	ExpiredLeases uint32        `json:"expired_leases"`
	LastError     string        `json:"last_error,omitempty"`
	Time          time.Time     `json:"time,omitzero"`
	DeadLetter    *uint64       `json:"dead_letter,omitempty"`
	Record        *recordJSON   `json:"record,omitempty"`
}

func (f valueForm) jobToJSON(j *logv1.Job) jobJSON {
	return jobJSON{
		record.Offset(j.GetOffset()), strings.ToLower(strings.TrimPrefix(j.GetState().String(), statePrefix)),
		j.GetFailures(), j.GetExpiredLeases(), j.GetLastError(), timeOf(j.GetTime()), j.DeadLetter, f.recordToJSON(j.GetRecord()),
	}
}

func (x *exchange) getJob(ctx context.Context) error {
	x.params.Set("offset", x.r.PathValue("offset"))
	req := &logv1.GetJobRequest{Topic: x.topic, Queue: x.name(), Offset: *x.params.number("offset")}
	form := x.params.valueForm()
	var resp logv1.Job
	if err := x.call(ctx, logv1.Jobs_Get_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, form.jobToJSON(&resp))
}

func (x *exchange) listJobs(ctx context.Context) error {
	p := &x.params
	form := x.params.valueForm()
	state := p.choice("state", "ready", "scheduled", "delayed", "leased", "blocked", "dead")
	req := &logv1.ListJobsRequest{
		Topic: x.topic, Queue: x.name(), State: logv1.JobState(logv1.JobState_value[statePrefix+strings.ToUpper(state)]), Limit: valueOr(p.count("n"), 100),
	}
	if after := p.number("after"); after != nil {
		req.Offset = min(*after, math.MaxUint64-1) + 1
	}
	jobs := []jobJSON{}
	n := min(cmp.Or(req.GetLimit(), maxListItems), maxListItems)
	for read, kept := 0, 0; ; {
		var resp logv1.ListJobsResponse
		if err := x.step(ctx, func() error { return x.call(ctx, logv1.Jobs_List_FullMethodName, req, &resp) }); err != nil {
			return err
		}
		size := proto.Size(&resp)
		omitted := 0
		for _, j := range resp.GetJobs() {
			jobs, omitted = append(jobs, form.jobToJSON(j)), omitted+form.omitted(j.GetRecord())
			req.Offset = j.GetOffset() + 1
			req.Limit = n - uint32(len(jobs))
			kept += keptHeaderBytes * len(j.GetRecord().GetHeaders())
		}
		// A node ends its page by the size of whole values, so cut ones leave space for more.
		read, kept = read+size, kept+size-omitted
		hasSpace := omitted > 0 && req.GetLimit() > 0 && read < scan.PageScanBytes && kept < pageBytes
		if !resp.GetMore() || !hasSpace || !x.memory.body.Try(keptJobCost*kept) {
			return x.answer(http.StatusOK, map[string]any{"jobs": jobs, "more": resp.GetMore()})
		}
	}
}

func (x *exchange) cancelJobs(ctx context.Context) error {
	return x.changeJobs(ctx, logv1.Jobs_Cancel_FullMethodName, &logv1.CancelJobsRequest{Topic: x.topic, Queue: x.name(), Offsets: x.params.numbers("offsets")})
}

func (x *exchange) redriveJobs(ctx context.Context) error {
	req := &logv1.RedriveJobsRequest{Topic: x.topic, Queue: x.name(), Offsets: x.params.numbers("offsets"), AllDead: valueOr(x.params.flag("all_dead"), false)}
	if req.GetOffsets() == nil && !req.GetAllDead() {
		x.params.refuse("offsets", "choose jobs with offsets=3,17, or all dead ones with all_dead=true")
	}
	return x.changeJobs(ctx, logv1.Jobs_Redrive_FullMethodName, req)
}

func (x *exchange) purgeQueue(ctx context.Context) error {
	return x.changeJobs(ctx, logv1.Jobs_Purge_FullMethodName, &logv1.PurgeQueueRequest{Topic: x.topic, Queue: x.name(), Before: x.params.number("before")})
}

func (x *exchange) changeJobs(ctx context.Context, method string, req proto.Message) error {
	var resp logv1.ChangeJobsResponse
	if err := x.call(ctx, method, req, &resp); err != nil {
		return err
	}
	return x.answer(http.StatusOK, map[string]uint64{"count": resp.GetCount()})
}

func (x *exchange) rewindQueue(ctx context.Context) error {
	to := x.params.start("to", "")
	if !to.Exact {
		if _, err := x.locate(ctx, scan.Query{}); err != nil { // only a read gives the response its Logd-Position
			return err
		}
		point, err := jobrange.Locate(ctx, x.call, x.topic, to)
		if err != nil {
			return err
		}
		to.Offset = point.Offset
	}
	q, err := jobrange.Rewind(ctx, x.call, x.topic, x.name(), to.Offset, to.Exact)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, queueToJSON(q))
}

func (x *exchange) locateJobs(ctx context.Context) error {
	point, err := jobrange.Locate(ctx, x.call, x.topic, x.params.start("at", ""))
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, struct {
		offsetsJSON
		Offset uint64 `json:"offset"`
	}{offsetsJSON{x.topic, point.TopicID, record.Offset(point.Lowest), record.Offset(point.Next)}, point.Offset})
}
