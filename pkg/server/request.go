package server

import (
	"errors"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	"github.com/logd-io/logd/pkg/record"
)

// produceRecord returns the record of a log.v1.ProduceRequest, unchecked.
func produceRecord(req []byte) ([]byte, error) {
	rec, err := record.OfRequest(req)
	if err == nil {
		return rec, nil
	}
	if e, ok := errors.AsType[*record.StructureError](err); ok && e.Err == nil { // the record has the wrong wire type
		return nil, recorderr.Refusal("record", err)
	}
	return nil, recorderr.Refusal("", err)
}

func produceResponse(offset record.Offset) *frame {
	return &frame{out: [][]byte{record.AppendProduceResponse(nil, offset)}}
}

func consumeResponse(rec []byte, offset record.Offset) *frame {
	b := make([]byte, 0, record.ConsumeResponseSize(len(rec), offset))
	return &frame{out: [][]byte{record.AppendConsumeResponse(b, rec, offset)}}
}
