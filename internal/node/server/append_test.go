package server_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// batch returns an AppendRequest with one record per value, for the topic "default".
func batch(seq uint64, values ...string) *nodev1.AppendRequest {
	var recs []byte
	for _, v := range values {
		recs = protowire.AppendBytes(recs, encoded(v))
	}
	return &nodev1.AppendRequest{
		ProducerId: []byte("0123456789abcdef"), Epoch: 3, FirstSequence: seq, Count: uint32(len(values)),
		Parts: []*nodev1.Part{{Topic: record.DefaultTopic, Count: uint32(len(values)), Records: recs}},
	}
}

type appendClient = grpc.BidiStreamingClient[nodev1.AppendRequest, nodev1.AppendResponse]

func (r *rig) append() appendClient {
	stream, err := r.proxy().Append(ctxOf(r.t))
	require.NoError(r.t, err)
	return stream
}

func TestAppendIsPipelinedAndAcknowledgedInOrder(t *testing.T) {
	r := start(t)
	r.hold()
	stream := r.append()
	_, err := stream.Header()
	require.NoError(t, err, "headers come before the first batch")
	for i := range 5 {
		require.NoError(t, stream.Send(batch(uint64(2*i), "a", "b")))
	}
	var arrived []*pendingBatch
	for i := range 5 { // all five are submitted while none is acknowledged
		p := <-r.arrived
		arrived = append(arrived, p)
		require.Equal(t, uint64(2*i), p.batch.FirstSeq)
		require.Equal(t, uint32(2), p.batch.Count)
		require.Equal(t, uint32(3), p.batch.Epoch)
		require.Equal(t, "0123456789abcdef", string(p.batch.Producer[:]))
		require.Equal(t, batch(0, "a", "b").Parts[0].Records, p.batch.Parts[0].Records, "intact records are not touched")
	}
	r.settle(arrived[1], nil) // done before the first, acknowledged after it
	r.settle(arrived[0], nil)
	for i, want := range []uint64{2, 0} {
		ack, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, uint64(2*i), ack.FirstSequence)
		require.Equal(t, want, ack.FirstOffset)
		require.Equal(t, uint32(2), ack.Count)
		require.False(t, ack.Duplicate)
	}
	arrived[2].res.Duplicate = true
	r.settle(arrived[2], nil)
	ack, err := stream.Recv()
	require.NoError(t, err)
	require.True(t, ack.Duplicate)
	for _, p := range arrived[3:] {
		r.settle(p, nil)
	}
	require.NoError(t, stream.CloseSend())
	for range 2 {
		_, err = stream.Recv()
		require.NoError(t, err)
	}
	_, err = stream.Recv()
	require.ErrorIs(t, err, io.EOF)
}

func TestAppendEndsWithTheFirstRefusal(t *testing.T) {
	for name, tc := range map[string]struct {
		err    error
		reason apierr.Reason
	}{
		"gap":              {apierr.SequenceGap{Want: 4, Got: 9}, apierr.ReasonSequenceGap},
		"fenced":           {apierr.Fenced{Epoch: 8}, apierr.ReasonFenced},
		"unknown producer": {apierr.UnknownProducer{}, apierr.ReasonUnknownProducer},
		"leadership lost":  {apierr.OutcomeUnknown{}, apierr.ReasonOutcomeUnknown},
		"not proposed":     {apierr.Draining{}, apierr.ReasonDraining},
		// Whatever else goes wrong, the batch may have been appended.
		"closed":          {replica.ErrClosed, apierr.ReasonOutcomeUnknown},
		"a fatal fault":   {&replica.FatalError{Err: errors.New("disk")}, apierr.ReasonOutcomeUnknown},
		"any other error": {errors.New("surprise"), apierr.ReasonOutcomeUnknown},
	} {
		t.Run("when settled: "+name, func(t *testing.T) {
			r := start(t)
			r.hold()
			stream := r.append()
			for i := range 4 {
				require.NoError(t, stream.Send(batch(uint64(i), "x")))
			}
			first, second, third := <-r.arrived, <-r.arrived, <-r.arrived
			r.settle(third, nil) // follows the refused batch, so it is never acknowledged
			r.settle(second, tc.err)
			r.settle(first, nil)
			ack, err := stream.Recv()
			require.NoError(t, err, "the batch before the refused one is acknowledged")
			require.Equal(t, uint64(0), ack.FirstSequence)
			_, err = stream.Recv()
			require.Equal(t, tc.reason, apierr.ReasonOf(err), "%v", err)
		})
	}
	for name, tc := range map[string]struct {
		err  error
		want error
	}{
		"not leader": {&replica.NotLeaderError{LeaderID: otherID, Term: 9}, apierr.NotLeader{Leader: otherID, Address: "two:2", Term: 9}},
		"draining":   {apierr.Draining{}, apierr.Draining{}},
		"disk low": {
			&replica.DiskLowError{Low: []string{"b.00000002"}, Silent: []string{"c.00000003"}, RetryAfter: 1e9},
			apierr.Overloaded{RetryAfter: 1e9, IsDiskLow: true, Why: "disk below its reserve on b.00000002, and no response from c.00000003: enlarge the disk, free up space outside data_dir, or lower log.reserve"},
		},
		"overloaded": {apierr.Overloaded{RetryAfter: 2e9}, apierr.Overloaded{RetryAfter: 2e9}},
		"invalid":    {&record.InvalidError{Field: "count", Why: "odd"}, apierr.Invalid{Field: "count", Why: "odd"}},
	} {
		t.Run("when submitted: "+name, func(t *testing.T) {
			r := start(t)
			r.hold()
			r.refuseWith(func(b replica.Batch) error {
				if b.FirstSeq >= 1 {
					return tc.err
				}
				return nil
			})
			stream := r.append()
			for i := range 3 {
				require.NoError(t, stream.Send(batch(uint64(i), "x")))
			}
			r.settle(<-r.arrived, nil)
			_, err := stream.Recv()
			require.NoError(t, err, "the earlier batch is acknowledged before the refusal")
			_, err = stream.Recv()
			info, ok := apierr.From(err)
			require.True(t, ok, "%v", err)
			require.Equal(t, tc.want, info.Err())
			require.Equal(t, 1, r.count(), "a batch after a refused one was submitted")
		})
	}
}

func TestAppendRefusesMalformedBatches(t *testing.T) {
	r := start(t)
	for name, tc := range map[string]struct {
		change func(*nodev1.AppendRequest)
		field  string
	}{
		"no records":         {func(b *nodev1.AppendRequest) { b.Count, b.Parts = 0, nil }, "count"},
		"no parts":           {func(b *nodev1.AppendRequest) { b.Parts = nil }, "count"},
		"count too high":     {func(b *nodev1.AppendRequest) { b.Count = 3 }, "count"},
		"count too low":      {func(b *nodev1.AppendRequest) { b.Count = 1 }, "count"},
		"short producer id":  {func(b *nodev1.AppendRequest) { b.ProducerId = []byte("short") }, "producer_id"},
		"zero producer id":   {func(b *nodev1.AppendRequest) { b.ProducerId = make([]byte, 16) }, "producer_id"},
		"short request key":  {func(b *nodev1.AppendRequest) { b.Parts[0].RequestKey = []byte("short") }, "parts[0].request_key"},
		"sequence overflows": {func(b *nodev1.AppendRequest) { b.FirstSequence = 1<<64 - 1 }, "first_sequence"},
	} {
		t.Run(name, func(t *testing.T) {
			req := batch(0, "a", "b")
			tc.change(req)
			stream := r.append()
			require.NoError(t, stream.Send(req))
			_, err := stream.Recv()
			info, _ := apierr.From(err)
			require.Equal(t, apierr.ReasonInvalid, info.Reason, "%v", err)
			require.Equal(t, tc.field, info.Metadata[apierr.KeyField], "%v", err)
			require.Zero(t, r.count())
		})
	}
}

func TestAppendRefusesAPartWithMalformedRecords(t *testing.T) {
	r := startTopics(t, onlyOrders)
	stream := r.append()
	seq := uint64(0)
	for name, change := range map[string]func(*nodev1.Part){
		"count too high":            func(p *nodev1.Part) { p.Count = 3 },
		"count too low":             func(p *nodev1.Part) { p.Count = 1 },
		"second record is garbage":  func(p *nodev1.Part) { p.Records[len(p.Records)-2] = 0xff },
		"length beyond the message": func(p *nodev1.Part) { p.Records[0] = 0x7f },
	} {
		part := partOf("orders", "a", "b")
		change(part)
		require.Equal(t, []any{codes.InvalidArgument}, outcomes(t, sendParts(t, stream, seq, part).ok(t)), name)
		seq += uint64(part.Count)
	}
	require.Zero(t, r.real.Stats().Next)
}

// A proxy is told how large a record may be before it sends one.
func TestAppendReportsTheMaxRecordSize(t *testing.T) {
	r := start(t, func(cfg *server.Config) { cfg.MaxRecordBytes = 1000 })
	s, err := r.proxy().Append(ctxOf(t))
	require.NoError(t, err)
	md, err := s.Header()
	require.NoError(t, err)
	require.Equal(t, []string{"1000"}, md.Get("logd-max-record-size"))
}

func TestAppendLimitsBatchesInFlight(t *testing.T) {
	r := start(t)
	r.hold()
	stream := r.append()
	sent := make(chan error, 1)
	const many = 200
	go func() {
		for i := range many {
			if err := stream.Send(batch(uint64(i), "x")); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	var held []*pendingBatch
	for range 16 {
		held = append(held, <-r.arrived)
	}
	require.NoError(t, <-sent) // the small batches fit the transport's buffers; the server submitted only 16
	require.Equal(t, 16, r.count())
	for i := range many {
		r.settle(held[0], nil)
		held = held[1:]
		ack, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, uint64(i), ack.FirstSequence)
		if r.count() < many || len(held) == 0 && i+1 < many {
			held = append(held, <-r.arrived)
		}
		require.LessOrEqual(t, len(held), 16)
		if len(held) < 16 && i+1+len(held) < many {
			held = append(held, <-r.arrived)
		}
	}
}

// Large records wait for each other, because many of them would exceed the node's limit of bytes in flight.
func TestProduceStreamBoundsItsBytes(t *testing.T) {
	r := start(t)
	r.hold()
	stream, err := r.client().ProduceStream(ctxOf(t))
	require.NoError(t, err)
	const many, fit = 20, 4 // four of these records fit the stream's limit of 2 MiB
	sent := make(chan error, 1)
	go func() {
		req := &logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 500<<10)}}
		for range many {
			if err := stream.Send(req); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
	}()
	var held []*pendingBatch
	for range fit {
		held = append(held, <-r.arrived)
	}
	for i := range many {
		require.LessOrEqual(t, r.count(), i+fit)
		r.settle(held[0], nil)
		held = held[1:]
		resp, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, uint64(i), resp.Offset)
		if i+fit < many {
			held = append(held, <-r.arrived)
		}
	}
	require.NoError(t, <-sent)
}

func TestProduceStreamEndsAtTheFirstFailure(t *testing.T) {
	r := start(t)
	r.hold()
	stream, err := r.client().ProduceStream(ctxOf(t))
	require.NoError(t, err)
	for range 3 {
		require.NoError(t, stream.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("v")}}))
	}
	a, b, c := <-r.arrived, <-r.arrived, <-r.arrived
	r.settle(a, nil)
	r.settle(c, nil)
	r.settle(b, apierr.OutcomeUnknown{})
	resp, err := stream.Recv()
	require.NoError(t, err)
	require.Zero(t, resp.Offset)
	_, err = stream.Recv()
	require.Equal(t, apierr.ReasonOutcomeUnknown, apierr.ReasonOf(err))
}

func TestProduceRefusals(t *testing.T) {
	for name, tc := range map[string]struct{ err, want error }{
		"not leader, none known": {&replica.NotLeaderError{Term: 2}, apierr.NotLeader{Term: 2}},
		"unexpected":             {errors.New("secret path"), nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			r.refuseWith(func(replica.Batch) error { return tc.err })
			_, err := r.client().Produce(ctxOf(t), &logv1.ProduceRequest{})
			info, _ := apierr.From(err)
			if tc.want == nil {
				require.Empty(t, info.Reason)
				require.NotContains(t, info.Message, "secret")
				return
			}
			require.Equal(t, tc.want, info.Err())
		})
	}
}

func TestACancelledAppendLeaksNoGoroutine(t *testing.T) {
	r := start(t)
	r.hold()
	ctx, cancel := context.WithCancel(ctxOf(t))
	stream, err := r.proxy().Append(ctx)
	require.NoError(t, err)
	require.NoError(t, stream.Send(batch(0, "x")))
	<-r.arrived
	cancel()
	r.stop() // waits for every goroutine of the stream; goleak checks that too
}

// The server receives a large batch into a buffer that the next batch reuses. That must not overwrite the records of
// batches that wait for their commit.
func TestWaitingBatchesKeepTheirRecords(t *testing.T) {
	r := start(t)
	r.hold()
	stream := r.append()
	waiting := map[*pendingBatch][]byte{}
	for i, letter := range "abcdefgh" {
		b := batch(uint64(i), strings.Repeat(string(letter), 8<<10))
		require.NoError(t, stream.Send(b))
		waiting[<-r.arrived] = b.Parts[0].Records
	}
	for p, sent := range waiting {
		require.Equal(t, sent, p.batch.Parts[0].Records)
		r.settle(p, nil)
	}
}
