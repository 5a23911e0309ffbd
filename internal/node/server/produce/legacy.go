package produce

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
)

// A legacy batch has no parts on the wire or in the log, and is refused as a whole. In memory, it has one part for the
// topic "default". Released proxies send such batches, and the node writes them for a client's plain records for
// "default". The server's DESIGN.md says why.

// ParseLogRecord parses a log.v1.ProduceRequest.
func (s *Service) ParseLogRecord(_ call.Caller, in []byte) (write, error) {
	rec, err := record.OfRequest(in)
	if e, ok := errors.AsType[*record.StructureError](err); ok && e.Err == nil { // the record has the wrong wire type
		return write{}, recorderr.Refusal("record", err)
	}
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	return s.legacyRecord(rec)
}

// legacyRecord returns the write of a single record.
func (s *Service) legacyRecord(rec []byte) (write, error) {
	now := s.Clock.Await().Stamp.UnixNano()
	stored, err := record.Store(rec, s.MaxRecordBytes, now)
	if err != nil {
		return write{}, recorderr.Refusal("record", err)
	}
	return write{batch: replica.LegacyBatch(1, stored, now)}, nil
}

// legacyAppend returns the write of an AppendRequest without parts. Refusing such a batch ends the stream, so a proxy
// sends batches with parts on another stream.
func (s *Service) legacyAppend(by call.Caller, r *record.AppendRequest) (write, error) {
	if _, err := by.Permit(record.DefaultTopic); err != nil {
		return write{}, err
	}
	now := s.Clock.Await().Stamp.UnixNano()
	records, err := record.StoreBatch(r.Records, r.Count, s.MaxRecordBytes, now)
	if err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	b := replica.LegacyBatch(r.Count, records, now)
	b.Parts[0].Key = r.Key
	return write{batch: b}, nil
}

// legacyAppendError returns the error that ends an Append stream. Proxies expect a reused request id there in its older
// form, as an invalid field.
func legacyAppendError(err error) error {
	if e, ok := errors.AsType[*replica.ReusedError](err); ok {
		return apierr.RequestIDReused{Offset: uint64(e.Offset), UnderWay: e.InFlight}.AsInvalid()
	}
	return err
}

// finishLegacyResponse ends an AppendResponse without parts. It omits the position if that follows from the offsets.
func finishLegacyResponse(out []byte, count uint32, r replica.Result) []byte {
	if r.Position == 0 || uint64(r.Position) == uint64(r.FirstOffset)+uint64(count) {
		return out
	}
	return protowire.AppendVarint(protowire.AppendTag(out, 5, protowire.VarintType), uint64(r.Position))
}

// EnableTopics handles the call that a released proxy may make before its first batch with parts. A node serves only
// with topics, so the call changes nothing. The caller must have the permission to write the named topics.
func (s *Service) EnableTopics(ctx context.Context, req *nodev1.EnableTopicsRequest) (*nodev1.EnableTopicsResponse, error) {
	if n := len(req.GetTopics()); n == 0 || n > record.MaxParts {
		return nil, apierr.Invalid{Field: "topics", Why: fmt.Sprintf("%d names, not 1 to %d", n, record.MaxParts)}
	}
	by := call.CallerOf(ctx)
	for _, topic := range req.GetTopics() {
		if _, err := by.Permit(topic); err != nil {
			return nil, err
		}
	}
	if !s.Catalog.IsEnabled() {
		// This node may follow an older leader, to which the proxy would then send parts that it refuses.
		if err := s.Progress.ConfirmLeader(ctx); err != nil {
			return nil, err
		}
	}
	return &nodev1.EnableTopicsResponse{}, nil
}
