package server

import (
	"context"
	"errors"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
)

const (
	// produceWindow is how many records of a ProduceStream may be unacknowledged, and
	// produceBytes of how many bytes: a sixteenth of what a node has in flight, by
	// default.
	produceWindow = 1024
	produceBytes  = 2 << 20
	// appendWindow is how many batches of an Append stream may be. A proxy keeps
	// to five, of 256 KiB or of one record.
	appendWindow = 16
	appendBytes  = 8 << 20
	// appendPatience is how long a batch on it may wait for its principal's rate. A
	// proxy takes a leader that is silent for three seconds to be gone; one that says
	// OVERLOADED it asks again when told, with the same sequences.
	appendPatience = time.Second
)

// one makes a batch of the single record in a ProduceRequest.
func (s *Server) one(in []byte) (replica.Batch, error) {
	rec, err := produceRecord(in)
	if err != nil {
		return replica.Batch{}, err
	}
	now := s.cfg.Clock().UnixNano()
	stored, err := record.Store(rec, s.cfg.MaxRecordBytes, now)
	if err != nil {
		return replica.Batch{}, malformed("record", err)
	}
	return replica.Batch{Count: 1, Records: stored, Timestamp: now}, nil
}

// requestKey returns the key of the caller's request id, or zero if the call has none.
func requestKey(ctx context.Context) (record.Key, error) {
	key, err := record.KeyOf(callerOf(ctx).principal, metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID))
	if err != nil {
		return key, apierr.Invalid{Field: record.MetadataRequestID, Why: err.Error()}
	}
	return key, nil
}

// produce answers Log.Produce.
func (s *Server) produce(ctx context.Context, in []byte) (*frame, error) {
	batch, err := s.one(in)
	if err != nil {
		return nil, err
	}
	if batch.Key, err = requestKey(ctx); err != nil {
		return nil, err
	}
	by := callerOf(ctx)
	if err := by.rates.Produce(by.principal, len(in)); err != nil {
		return nil, err
	}
	t := s.traceCall(ctx)
	batch.Commit = t.into()
	p, err := s.submit(batch)
	if err != nil {
		return nil, err
	}
	select {
	case <-p.Done():
	case <-ctx.Done():
		return nil, apierr.OutcomeUnknown{}
	}
	r, err := p.Result()
	t.settled(r, err)
	if errors.As(err, new(apierr.RequestIDReused)) {
		return nil, err // it certainly was not appended
	}
	if err != nil {
		return nil, settled(err)
	}
	return produceResponse(r.FirstOffset), nil
}

// pace makes what comes on a stream wait for the rates of its caller, each message
// most at most (0: as long as it takes). It is nil when there are none.
func (c caller) pace(most time.Duration) func(ctx context.Context, n int) error {
	if c.rates == nil {
		return nil
	}
	return func(ctx context.Context, n int) error { return c.rates.Message(ctx, c.principal, n, most) }
}

// produceStream answers Log.ProduceStream. A request id on a stream would name
// all of its records, so it is refused.
func (s *Server) produceStream(stream grpc.ServerStream) error {
	if len(metadata.ValueFromIncomingContext(stream.Context(), record.MetadataRequestID)) > 0 {
		return apierr.Invalid{Field: record.MetadataRequestID, Why: "names one record; a stream has many"}
	}
	pace := callerOf(stream.Context()).pace(0)
	return newPipeline(produceWindow, produceBytes, pace, func(in []byte) (submitted, error) {
		batch, err := s.one(in)
		if err != nil {
			return submitted{}, err
		}
		t := s.traceCall(stream.Context())
		batch.Commit = t.into()
		p, err := s.replica.Submit(batch)
		return submitted{count: 1, pending: p, trace: t}, err
	}, func(_ submitted, r replica.Result) *frame {
		return produceResponse(r.FirstOffset)
	}).run(s, stream)
}

// appendStream answers Node.Append. Whose producer ids these are is settled when
// the stream opens.
func (s *Server) appendStream(stream grpc.ServerStream) error {
	by := callerOf(stream.Context())
	owner := by.owner()
	if err := stream.SetHeader(metadata.Pairs(record.MetadataMaxRecordSize, strconv.Itoa(s.cfg.MaxRecordBytes))); err != nil {
		return err
	}
	return newPipeline(appendWindow, appendBytes, by.pace(appendPatience), func(in []byte) (submitted, error) {
		r, err := record.ParseAppend(in)
		if err != nil {
			return submitted{}, invalid(err)
		}
		if _, err := s.authz.CheckTopic(by.grant, record.DefaultTopic); err != nil {
			return submitted{}, s.refused(by, by.grant.Method(), err)
		}
		now := s.cfg.Clock().UnixNano()
		// The proxy has checked the records, too. The node does not rely on it, since a record
		// cannot be taken out of the log again.
		records, err := record.StoreBatch(r.Records, r.Count, s.cfg.MaxRecordBytes, now)
		if err != nil {
			return submitted{}, invalid(err)
		}
		t := s.traceAppend(r.Traceparent, r.Count, len(records))
		p, err := s.submit(replica.Batch{
			Producer: r.Producer, Owner: owner, Epoch: r.Epoch, FirstSeq: r.FirstSequence,
			Count: r.Count, Key: r.Key, Records: records, Timestamp: now, Commit: t.into(),
		})
		if err != nil {
			t.refused(err)
		}
		if reused := new(apierr.RequestIDReused); errors.As(err, reused) {
			err = reused.AsInvalid()
		}
		return submitted{seq: r.FirstSequence, count: r.Count, pending: p, trace: t}, err
	}, func(b submitted, r replica.Result) *frame {
		return appendResponse(b.seq, uint64(r.FirstOffset), b.count, r.Duplicate)
	}).run(s, stream)
}
