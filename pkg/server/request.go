package server

import (
	"errors"
	"fmt"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/internal/recorderr"
	"github.com/logd-io/logd/pkg/record"
)

// produceRecord returns the record of a log.v1.ProduceRequest, unchecked.
func produceRecord(req []byte) ([]byte, error) {
	rec, err := record.OfRequest(req)
	if err == nil { // return early, because the variable for errors.As below costs an allocation
		return rec, nil
	}
	var structErr *record.StructureError
	if errors.As(err, &structErr) && structErr.Err == nil {
		return nil, apierr.Invalid{Field: "record", Why: fmt.Sprintf("wire type %d", structErr.Type)}
	}
	return nil, malformed("", err)
}

// invalid returns the refusal that a caller gets for an error of package record.
func invalid(err error) error {
	var e *record.InvalidError
	if errors.As(err, &e) {
		return recorderr.ToAPI(e)
	}
	return malformed("", err)
}

func malformed(field string, err error) error {
	return apierr.Invalid{Field: field, Why: err.Error()}
}

func produceResponse(offset record.Offset) *frame {
	return &frame{out: [][]byte{record.AppendProduceResponse(nil, offset)}}
}

func consumeResponse(rec []byte, offset record.Offset) *frame {
	b := make([]byte, 0, record.ConsumeResponseSize(len(rec), offset))
	return &frame{out: [][]byte{record.AppendConsumeResponse(b, rec, offset)}}
}
