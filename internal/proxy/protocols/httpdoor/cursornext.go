package httpdoor

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// nextJSON is the response of next. It has Records if the request has n, and otherwise Record.
type nextJSON struct {
	Record  *recordJSON   `json:"record,omitempty"`
	Records []*recordJSON `json:"records,omitzero"`
	Done    string        `json:"done"`
	Skipped uint64        `json:"skipped,omitempty"`
	Standby bool          `json:"standby,omitempty"`
}

func (cursorHandler) next(ctx context.Context, x *exchange) error {
	req := &logv1.TopicConsumeRequest{
		Topic: x.topic, Cursor: x.name(), Done: x.params.Get("done"), WithTimes: true,
		WaitMs: valueOr(x.params.millis("wait"), 0), TakeOverAfterMs: valueOr(x.params.millis("take_over_after"), 0),
	}
	n := x.params.number("n")
	form := x.params.lineForm()
	switch count := valueOr(n, 1); {
	case count == 0:
		x.params.refuse("n", "must be at least 1")
	case count > 1 && x.isValueWanted():
		x.params.refuse("n", "a response in %s has one record", valueType)
	case n != nil && !x.isValueWanted():
		req.MaxRecords = uint32(min(count, batchRecords))
	}
	var resp logv1.ConsumeResponse
	if err := x.backend.call(ctx, logv1.Topics_Consume_FullMethodName, req, &resp); err != nil {
		return err
	}
	if resp.Partition != nil {
		x.w.Header().Set("Logd-Partition", fmt.Sprint(resp.GetPartition()))
	}
	if x.isValueWanted() {
		x.w.Header().Set("Logd-Done", resp.GetDone())
		x.w.Header().Set("Logd-Skipped", strconv.FormatUint(resp.GetSkipped(), 10))
		if resp.GetStandby() {
			x.w.Header().Set("Logd-Standby", "true")
		}
		return x.sendTimedValue(resp.GetRecord())
	}
	out := nextJSON{Done: resp.GetDone(), Skipped: resp.GetSkipped(), Standby: resp.GetStandby()}
	if n == nil {
		out.Record = form.inPartition(resp.Partition).recordToJSON(resp.GetRecord())
	} else {
		out.Records = batchToJSON(&resp, form)
	}
	return x.respond(http.StatusOK, out)
}

// batchToJSON returns the records of a response to max_records. The result is never nil.
func batchToJSON(resp *logv1.ConsumeResponse, form valueForm) []*recordJSON {
	records := make([]*recordJSON, len(resp.GetRecords()))
	for i, r := range resp.GetRecords() {
		records[i] = form.recordToJSON(r)
		if i < len(resp.RecordPartitions) {
			records[i].Partition = &resp.RecordPartitions[i]
		}
	}
	return records
}
