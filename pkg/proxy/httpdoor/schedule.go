package httpdoor

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

const delayHeader = "Logd-Delay"

// parseDelay sets x.due if the request has Logd-Delay. An empty value is an error: a script's unset variable must not
// run a job early.
func (x *exchange) parseDelay() error {
	if x.r.Header[delayHeader] == nil {
		return nil
	}
	due, err := recordjson.ParseDue(strings.Join(x.r.Header[delayHeader], "; "), time.Now().UTC())
	if err != nil {
		return apierr.Invalid{Field: delayHeader, Why: err.Error()}
	}
	x.due = due
	return nil
}

func scheduleRequest(parts []*logv1.TopicRecords, done string, due recordjson.Due) *logv1.ScheduleRequest {
	req := &logv1.ScheduleRequest{Parts: parts, Done: done, Due: &logv1.ScheduleRequest_At{At: due.At}}
	if due.At == 0 {
		req.Due = &logv1.ScheduleRequest_DelayMs{DelayMs: uint64((due.Delay + time.Millisecond - 1).Milliseconds())}
	}
	return req
}

// producePart appends or schedules records, and returns their first offset.
func (x *exchange) producePart(ctx context.Context, part *logv1.TopicRecords, done string, due recordjson.Due) (record.Offset, error) {
	parts := []*logv1.TopicRecords{part}
	method := logv1.Topics_ProduceBatch_FullMethodName
	req := proto.Message(&logv1.ProduceBatchRequest{Parts: parts, Done: done})
	if due.IsSet {
		method, req = logv1.Jobs_Schedule_FullMethodName, scheduleRequest(parts, done, due)
	}
	var resp logv1.ProduceBatchResponse
	if err := x.call(ctx, method, req, &resp); err != nil {
		return 0, err
	}
	return record.Offset(resp.GetOffsets()[0]), nil
}

// produceOne is producePart for one record. An empty topic stands for the listener's.
func (x *exchange) produceOne(ctx context.Context, req *logv1.TopicProduceRequest) (record.Offset, error) {
	if x.due.IsSet {
		part := &logv1.TopicRecords{Topic: cmp.Or(req.GetTopic(), x.door.cfg.Topic), Records: []*logv1.Record{req.GetRecord()}, ExpectedOffset: req.ExpectedOffset}
		return x.producePart(ctx, part, req.GetDone(), x.due)
	}
	method := logv1.Topics_Produce_FullMethodName
	message := proto.Message(req)
	if req.GetTopic() == "" {
		method, message = logv1.Log_Produce_FullMethodName, &logv1.ProduceRequest{Record: req.GetRecord()}
	}
	var resp logv1.ProduceResponse
	err := x.call(ctx, method, message, &resp)
	return record.Offset(resp.GetOffset()), err
}

// refuseDelay refuses Logd-Delay on an RPC that appends. Ignoring the header would deliver the records too early.
func (x *exchange) refuseDelay() error {
	if name := string(x.method.Name()); x.r.Header[delayHeader] == nil || !strings.HasPrefix(name, "Produce") && name != "Schedule" {
		return nil
	}
	return apierr.Invalid{Field: delayHeader, Why: "only the plain routes take this header; omit it, and call log.v1.Jobs/Schedule with delay_ms or at"}
}
