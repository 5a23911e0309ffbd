package httpdoor

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func (h cursorHandler) next(ctx context.Context, x *exchange) error {
	req := &logv1.TopicConsumeRequest{Topic: x.topic, Cursor: x.name(), Done: x.params.Get("done"), WaitMs: valueOr(x.params.millis("wait"), 0), WithTimes: true}
	n := x.params.number("n")
	form := x.params.lineForm()
	switch count := valueOr(n, 1); {
	case count == 0:
		x.params.refuse("n", "must be at least 1")
	case count > 1 && x.isValueWanted():
		x.params.refuse("n", "a response in %s has one record", valueType)
	}
	var resp logv1.ConsumeResponse
	if err := x.backend.call(ctx, logv1.Topics_Consume_FullMethodName, req, &resp); err != nil {
		return err
	}
	if resp.Partition != nil {
		x.topic = record.PartitionName(x.topic, int(resp.GetPartition())) // the rest of a batch comes from there
		form = form.inPartition(resp.Partition)
		x.w.Header().Set("Logd-Partition", fmt.Sprint(resp.GetPartition()))
	}
	if x.isValueWanted() {
		x.w.Header().Set("Logd-Done", resp.GetDone())
		x.w.Header().Set("Logd-Skipped", strconv.FormatUint(resp.GetSkipped(), 10))
		return x.sendTimedValue(resp.GetRecord())
	}
	if n != nil {
		return h.sendBatch(ctx, x, &resp, min(*n, batchRecords), form)
	}
	return x.respond(http.StatusOK, struct {
		Record  *recordJSON `json:"record,omitempty"`
		Done    string      `json:"done"`
		Skipped uint64      `json:"skipped,omitempty"`
	}{form.recordToJSON(resp.GetRecord()), resp.GetDone(), resp.GetSkipped()})
}

// sendBatch responds with up to n records of a cursor, and with one done token for all of them. first is the response of
// the Consume that has committed the previous batch and waited for a record.
func (h cursorHandler) sendBatch(ctx context.Context, x *exchange, first *logv1.ConsumeResponse, n uint64, form valueForm) error {
	page := recordPage{x: x, form: form}
	done := first.GetDone()
	page.text.WriteString(`{"records":[`)
	if first.GetRecord() != nil {
		if err := page.add(ctx, first.GetRecord()); err != nil {
			return err
		}
		if n > 1 {
			done, _ = h.extendBatch(ctx, x, &page, first, n-1) // a shorter batch is valid, and the next call meets an error that lasts
			done = batchToken(first, done)
		}
	}
	page.joinLines()
	fmt.Fprintf(&page.text, `],"done":%q`, done) // a token is plain ASCII
	if first.GetSkipped() > 0 {
		fmt.Fprintf(&page.text, `,"skipped":%d`, first.GetSkipped())
	}
	page.text.WriteString("}\n")
	return x.send("application/json", page.text.Bytes())
}

// batchToken adds the offset of a batch's first record to the token of its end. The cluster can then refuse
// the batch's output after another reader has finished a part of it.
func batchToken(first *logv1.ConsumeResponse, end string) string {
	m, err := record.ParseToken("done", end)
	// Even one record needs the span if a hole follows it, since another reader's token may end before that hole.
	if err != nil || end == first.GetDone() {
		return end
	}
	m.Span = uint64(m.Offset) - first.GetRecord().GetOffset()
	return m.Token()
}

// batchPatience is how long a batch waits for its second record. That never comes if another reader has just moved the cursor
// to the topic's end.
const batchPatience = 3 * time.Second

// batchEnd returns the offset before which the batch with that first record must end.
func (cursorHandler) batchEnd(ctx context.Context, x *exchange, first *logv1.ConsumeResponse) (uint64, error) {
	if first.GetBatchEnd() > 0 { // later records may have to wait for older ones of their keys in other partitions
		return first.GetBatchEnd(), nil
	}
	topic, err := topicSource{x}.Offsets(ctx, nil)
	return scan.ReadableEnd(topic), err
}

// extendBatch adds up to n existing records that follow the first one. It returns the token of the page's last record, also
// with an error. It uses a stream, since another Consume would commit records that the client has not seen.
func (h cursorHandler) extendBatch(ctx context.Context, x *exchange, page *recordPage, first *logv1.ConsumeResponse, n uint64) (string, error) {
	next := first.GetRecord().GetOffset() + 1
	done := first.GetDone()
	end, err := h.batchEnd(ctx, x, first)
	// At the end of the topic, the stream would wait and delay the record that the page has.
	if err != nil || end <= next {
		return done, err
	}
	req := &logv1.TopicConsumeRequest{Topic: x.topic, Cursor: x.name(), Done: done, WithHoles: true, WithTimes: true}
	rest := scan.Span{First: next, Next: end}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	overtaken := time.AfterFunc(batchPatience, cancel)
	defer overtaken.Stop()
	err = topicSource{x}.readExisting(ctx, req, func(response, ownFields []byte) error {
		overtaken.Stop()
		var own logv1.ConsumeResponse
		if err := proto.Unmarshal(ownFields, &own); err != nil || own.GetSkipped() > 0 { // the next call reports what retention has skipped
			return scan.ErrStop
		}
		if _, rec, _ := cutField(response, recordField); rec != nil {
			err := x.memory.withRecord(ctx, response, func(r *logv1.Record) error {
				if r.GetOffset() >= end { // another reader has moved the cursor, and this record may overtake one of its key
					return scan.ErrStop
				}
				return page.add(ctx, r)
			})
			if err != nil {
				return err
			}
		}
		// The token advances only once the page has the record. Otherwise the client would commit one that it never got.
		rest = rest.After(response)
		done = own.GetDone()
		if rest.Len() == 0 || page.count > n {
			return scan.ErrStop
		}
		return nil
	})
	return done, err
}
