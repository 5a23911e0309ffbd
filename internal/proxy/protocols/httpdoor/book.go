package httpdoor

import (
	"context"
	"net/http"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// The messages of the JSON service in the book "Distributed Services with Go".
type (
	bookRecord struct {
		Value     []byte `json:"value"`
		Offset    uint64 `json:"offset"`
		Tombstone bool   `json:"tombstone,omitempty"`
	}
	bookEnvelope struct {
		Record *bookRecord `json:"record"`
	}
	bookProduced struct {
		Offset    uint64  `json:"offset"`
		Partition *uint32 `json:"partition,omitempty"`
	}
	bookOffset struct {
		Offset uint64 `json:"offset"`
	}
)

// bookHandler serves the book's JSON service on the listener's topic.
type bookHandler struct{}

func (bookHandler) produce(ctx context.Context, x *exchange) error {
	due, err := dueOfHeaders(x.r.Header)
	if err != nil {
		return err
	}
	var req bookEnvelope
	err = x.readJSON(&req)
	if err == nil && req.Record == nil {
		err = apierr.Invalid{Field: "record", Why: "is missing"}
	}
	if err != nil {
		return withHint(err, `this path takes {"record":{"value":"<base64>"}}, and /v1/topics/{topic}/records takes any body`)
	}
	if req.Record.Tombstone {
		return errTombstone
	}
	r, err := x.backend.produceOne(ctx, &logv1.TopicProduceRequest{Record: &logv1.Record{Value: req.Record.Value}}, due)
	if err != nil {
		return err
	}
	x.reportDuplicate(r.isDuplicate)
	return x.respond(http.StatusOK, bookProduced{uint64(r.offset), r.partition})
}

func (bookHandler) consume(ctx context.Context, x *exchange) error {
	var req bookOffset
	if err := x.readJSON(&req); err != nil {
		return err
	}
	var resp logv1.ConsumeResponse
	err := x.backend.call(ctx, logv1.Log_Consume_FullMethodName, &logv1.ConsumeRequest{Offset: req.Offset}, &resp)
	if apierr.ReasonOf(err) == apierr.ReasonOutOfRange {
		return withStatus(http.StatusNotFound, err) // as the book's clients expect
	} else if err != nil {
		return err
	}
	value := append([]byte{}, resp.GetRecord().GetValue()...) // nil would be null
	return x.respond(http.StatusOK, bookEnvelope{&bookRecord{value, resp.GetRecord().GetOffset(), resp.GetRecord().GetTombstone()}})
}
