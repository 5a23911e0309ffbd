package httpdoor

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	delayHeader    = "Logd-Delay"
	priorityHeader = "Logd-Priority"
)

func isDueHeader(name string) bool { return name == delayHeader || name == priorityHeader }

// dueOfHeaders returns what Logd-Delay or Logd-Priority says, if any. An empty value is an error: a script's unset variable
// must not run a job early.
func dueOfHeaders(h http.Header) (due recordjson.Due, err error) {
	field := priorityHeader
	switch {
	case h[delayHeader] != nil && h[priorityHeader] != nil:
		err = recordjson.ErrDueAndPriority
	case h[priorityHeader] != nil:
		due, err = recordjson.ParsePriority(strings.Join(h[priorityHeader], "; "))
	case h[delayHeader] != nil:
		field = delayHeader
		due, err = recordjson.ParseDue(strings.Join(h[delayHeader], "; "), time.Now().UTC())
	}
	if err != nil {
		return recordjson.Due{}, apierr.Invalid{Field: field, Why: err.Error()}
	}
	return due, nil
}

// addJobs calls Jobs.Add. A response has a result for each job.
func (b *backend) addJobs(ctx context.Context, done string, jobs ...*logv1.NewJob) (*logv1.AddJobsResponse, error) {
	resp := new(logv1.AddJobsResponse)
	return resp, b.call(ctx, logv1.Jobs_Add_FullMethodName, &logv1.AddJobsRequest{Jobs: jobs, Done: done}, resp)
}

func scheduleRequest(parts []*logv1.TopicRecords, done string, due recordjson.Due) *logv1.ScheduleRequest {
	req := &logv1.ScheduleRequest{Parts: parts, Done: done, Due: &logv1.ScheduleRequest_At{At: due.At}}
	if due.At == 0 {
		req.Due = &logv1.ScheduleRequest_DelayMs{DelayMs: due.DelayMillis()}
	}
	return req
}

// producePart appends or schedules count records without a priority, and returns their outcomes.
func (b *backend) producePart(ctx context.Context, part *logv1.TopicRecords, count int, done string, due recordjson.Due) ([]appended, error) {
	parts := []*logv1.TopicRecords{part}
	method := logv1.Topics_ProduceBatch_FullMethodName
	req := proto.Message(&logv1.ProduceBatchRequest{Parts: parts, Done: done})
	if due.IsSet {
		method = logv1.Jobs_Schedule_FullMethodName
		req = scheduleRequest(parts, done, due)
	}
	var resp logv1.ProduceBatchResponse
	if err := b.call(ctx, method, req, &resp); err != nil {
		return nil, err
	}
	locations, err := placement.Locations(resp.GetPlacements(), 0, count)
	if err != nil {
		return nil, err
	}
	outcomes := make([]appended, count)
	for i := range outcomes {
		outcomes[i] = appended{offset: record.Offset(resp.GetOffsets()[0]) + record.Offset(i), isDuplicate: resp.GetDuplicate()}
		if locations != nil {
			outcomes[i].offset = locations[i].Offset
			outcomes[i].partition = &locations[i].Partition
		}
	}
	return outcomes, nil
}

// produceOne appends one record. An empty topic stands for the listener's.
func (b *backend) produceOne(ctx context.Context, req *logv1.TopicProduceRequest, due recordjson.Due) (appended, error) {
	topic := cmp.Or(req.GetTopic(), b.api.cfg.Topic)
	if due.Priority != 0 {
		job := recordjson.Line{Record: req.GetRecord(), Due: due}.Job(topic)
		job.ExpectedOffset = req.ExpectedOffset
		resp, err := b.addJobs(ctx, req.GetDone(), job)
		if err != nil {
			return appended{}, err
		}
		r := resp.GetResults()[0]
		return appended{record.Offset(r.GetOffset()), r.GetDuplicate(), r.Partition}, nil
	}
	if due.IsSet {
		part := &logv1.TopicRecords{Topic: topic, Records: []*logv1.Record{req.GetRecord()}, ExpectedOffset: req.ExpectedOffset}
		outcomes, err := b.producePart(ctx, part, 1, req.GetDone(), due)
		if err != nil {
			return appended{}, err
		}
		return outcomes[0], nil
	}
	method := logv1.Topics_Produce_FullMethodName
	message := proto.Message(req)
	if req.GetTopic() == "" {
		method = logv1.Log_Produce_FullMethodName
		message = &logv1.ProduceRequest{Record: req.GetRecord()}
	}
	var resp logv1.ProduceResponse
	err := b.call(ctx, method, message, &resp)
	return appended{record.Offset(resp.GetOffset()), resp.GetDuplicate(), resp.Partition}, err
}
