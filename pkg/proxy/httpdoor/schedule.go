package httpdoor

import (
	"cmp"
	"context"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

const delayHeader = "Logd-Delay"

// parseDelay returns the due time that Logd-Delay gives, if any. An empty value is an error: a script's unset variable
// must not run a job early.
func parseDelay(h http.Header) (recordjson.Due, error) {
	if h[delayHeader] == nil {
		return recordjson.Due{}, nil
	}
	due, err := recordjson.ParseDue(strings.Join(h[delayHeader], "; "), time.Now().UTC())
	if err != nil {
		return recordjson.Due{}, apierr.Invalid{Field: delayHeader, Why: err.Error()}
	}
	return due, nil
}

func scheduleRequest(parts []*logv1.TopicRecords, done string, due recordjson.Due) *logv1.ScheduleRequest {
	req := &logv1.ScheduleRequest{Parts: parts, Done: done, Due: &logv1.ScheduleRequest_At{At: due.At}}
	if due.At == 0 {
		// The delay is rounded up, so that no job runs early.
		req.Due = &logv1.ScheduleRequest_DelayMs{DelayMs: uint64((due.Delay + time.Millisecond - 1).Milliseconds())}
	}
	return req
}

// producePart appends or schedules records, and returns their first offset.
func (b *backend) producePart(ctx context.Context, part *logv1.TopicRecords, done string, due recordjson.Due) (record.Offset, error) {
	parts := []*logv1.TopicRecords{part}
	method := logv1.Topics_ProduceBatch_FullMethodName
	req := proto.Message(&logv1.ProduceBatchRequest{Parts: parts, Done: done})
	if due.IsSet {
		method = logv1.Jobs_Schedule_FullMethodName
		req = scheduleRequest(parts, done, due)
	}
	var resp logv1.ProduceBatchResponse
	if err := b.call(ctx, method, req, &resp); err != nil {
		return 0, err
	}
	return record.Offset(resp.GetOffsets()[0]), nil
}

// produceOne is producePart for one record. An empty topic stands for the listener's.
func (b *backend) produceOne(ctx context.Context, req *logv1.TopicProduceRequest, due recordjson.Due) (record.Offset, error) {
	if due.IsSet {
		part := &logv1.TopicRecords{Topic: cmp.Or(req.GetTopic(), b.api.cfg.Topic), Records: []*logv1.Record{req.GetRecord()}, ExpectedOffset: req.ExpectedOffset}
		return b.producePart(ctx, part, req.GetDone(), due)
	}
	method := logv1.Topics_Produce_FullMethodName
	message := proto.Message(req)
	if req.GetTopic() == "" {
		method = logv1.Log_Produce_FullMethodName
		message = &logv1.ProduceRequest{Record: req.GetRecord()}
	}
	var resp logv1.ProduceResponse
	err := b.call(ctx, method, message, &resp)
	return record.Offset(resp.GetOffset()), err
}
