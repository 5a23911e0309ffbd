package produce

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/internal/recorderr"
	"github.com/logd-io/logd/pkg/record"
)

// recordOf returns the encoded Record of an encoded ProduceRequest, as a slice of req if the record came in one piece.
// It checks the record although nodes do the same, because a node would refuse the whole batch, which also has the
// records of other clients.
func recordOf(req []byte, limit int) ([]byte, error) {
	rec, err := record.OfRequest(req)
	if err != nil {
		return nil, malformed(err)
	}
	return rec, checkRecord(rec, limit)
}

// checkRecord returns the refusal of a record that is malformed or has more than limit bytes.
func checkRecord(rec []byte, limit int) error {
	if len(rec) > limit {
		return tooLarge(len(rec), limit)
	}
	if err := record.Check(rec); err != nil {
		return malformed(err)
	}
	return nil
}

func tooLarge(n, limit int) error {
	return apierr.Invalid{Field: "record", Why: fmt.Sprintf("%d bytes, the limit is %d", n, limit)}
}

var errMalformed = apierr.Invalid{Why: "malformed request"}

// malformed converts a parse error from package record to the error for the client.
func malformed(err error) error {
	if e := new(record.InvalidError); errors.As(err, &e) {
		return recorderr.ToAPI(e)
	}
	e := new(record.StructureError)
	if !errors.As(err, &e) {
		return err
	}
	wrongType := e.Type != e.Want
	switch {
	case e.In == record.InRequest && (e.Field != record.FieldRecord || wrongType):
		return errMalformed
	case e.In == record.InRecord && wrongType:
		return apierr.Invalid{Field: "record", Why: fmt.Sprintf("field %d has wire type %d, not %d", e.Field, e.Type, e.Want)}
	case e.In == record.InHeader && wrongType:
		return apierr.Invalid{Field: "record.headers", Why: fmt.Sprintf("field %d has wire type %d", e.Field, e.Type)}
	case errors.Is(e.Err, record.ErrNotUTF8):
		return apierr.Invalid{Field: "record.headers.key", Why: "not UTF-8"}
	case e.In == record.InHeader, e.In == record.InRecord && e.Field == record.FieldHeaders:
		return apierr.Invalid{Field: "record.headers", Why: "malformed"}
	}
	return apierr.Invalid{Field: "record", Why: "malformed"}
}

// produceResponse is an encoded ProduceResponse.
type produceResponse record.Offset

// Encode implements relay.Encoder.
func (p produceResponse) Encode() mem.BufferSlice {
	b := make([]byte, 0, record.MaxProduceResponse)
	return mem.BufferSlice{mem.SliceBuffer(record.AppendProduceResponse(b, record.Offset(p)))}
}

// produceBatchResponse is an encoded ProduceBatchResponse.
type produceBatchResponse []record.Offset

// Encode implements relay.Encoder.
func (p produceBatchResponse) Encode() mem.BufferSlice {
	return mem.BufferSlice{mem.SliceBuffer(record.AppendProduceBatchResponse(nil, p))}
}
