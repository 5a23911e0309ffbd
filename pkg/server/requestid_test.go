package server_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protowire"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func withRequestID(t *testing.T, id string) context.Context {
	return metadata.AppendToOutgoingContext(ctxOf(t), "logd-request-id", id)
}

func header(key, value string) *logv1.Header { return &logv1.Header{Key: key, Value: []byte(value)} }

// A repeat gets the first offset if a reader would see the same record. A different record is refused,
// because it would otherwise be acknowledged without being stored.
func TestARequestIDIsForOneRecord(t *testing.T) {
	r := start(t)
	c := r.client()
	first := &logv1.Record{Value: []byte("v"), Key: []byte("k"), Headers: []*logv1.Header{header("a", "1"), header("b", "")}}
	r.put("before")
	resp, err := c.Produce(withRequestID(t, "1"), &logv1.ProduceRequest{Record: first})
	require.NoError(t, err)
	require.EqualValues(t, 1, resp.GetOffset())

	for name, same := range map[string]*logv1.Record{
		"identical":                  first,
		"with a client timestamp":    {Value: first.Value, Key: first.Key, Headers: first.Headers, Timestamp: 99},
		"with offset, term and type": {Value: first.Value, Key: first.Key, Headers: first.Headers, Offset: 7, Term: 8, Type: 9},
		"headers in other order":     {Value: first.Value, Key: first.Key, Headers: []*logv1.Header{header("b", ""), header("a", "1")}},
	} {
		resp, err := c.Produce(withRequestID(t, "1"), &logv1.ProduceRequest{Record: same})
		require.NoError(t, err, name)
		require.EqualValues(t, 1, resp.GetOffset(), name)
	}
	for name, other := range map[string]*logv1.Record{
		"value":           {Value: []byte("w"), Key: first.Key, Headers: first.Headers},
		"key":             {Value: first.Value, Headers: first.Headers},
		"header":          {Value: first.Value, Key: first.Key, Headers: []*logv1.Header{header("a", "2"), header("b", "")}},
		"no header":       {Value: first.Value, Key: first.Key},
		"nothing":         nil,
		"an extra header": {Value: first.Value, Key: first.Key, Headers: append([]*logv1.Header{header("a", "1")}, first.Headers...)},
	} {
		_, err := c.Produce(withRequestID(t, "1"), &logv1.ProduceRequest{Record: other})
		info, _ := apierr.From(err)
		require.Equal(t, apierr.RequestIDReused{Offset: 1}, info.Err(), name)
	}
	require.EqualValues(t, 2, r.Visible())

	// Another principal has ids of its own, and learns nothing of this one's.
	resp, err = logv1.NewLogClient(r.dial(tlsconf.RoleClient, "other")).Produce(withRequestID(t, "1"), &logv1.ProduceRequest{})
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetOffset())
}

// When the server compares a repeat with the first record, an empty field equals an absent one.
func TestEmptyFieldsOfARepeatEqualAbsentOnes(t *testing.T) {
	r := start(t)
	s, err := r.proxy().Append(ctxOf(t))
	require.NoError(t, err)
	empty := protowire.AppendBytes(nil, nil)
	var explicit []byte // a record with an explicitly empty value and key
	for _, field := range []protowire.Number{1, 5} {
		explicit = protowire.AppendBytes(protowire.AppendTag(explicit, field, protowire.BytesType), nil)
	}
	for i, records := range [][]byte{empty, protowire.AppendBytes(nil, explicit)} {
		require.NoError(t, s.Send(&nodev1.AppendRequest{Count: 1, Records: records, RequestKey: bytes.Repeat([]byte{1}, 16)}))
		ack, err := s.Recv()
		require.NoError(t, err)
		require.Equal(t, i > 0, ack.GetDuplicate())
	}
}

// A repeat counts as the same record if the first one is gone.
func TestARepeatOfADeletedRecordGetsItsOffset(t *testing.T) {
	r := start(t)
	_, err := r.client().Produce(withRequestID(t, "1"), &logv1.ProduceRequest{})
	require.NoError(t, err)
	r.put("later")
	r.mu.Lock()
	r.lowest = 1
	r.mu.Unlock()
	resp, err := r.client().Produce(withRequestID(t, "1"), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("other")}})
	require.NoError(t, err)
	require.Zero(t, resp.GetOffset())
}

// While the first record with a request id is in flight, the server refuses a different record with that id, and
// accepts a repeat of the same record.
func TestARequestIDInFlightAcceptsOnlyTheSameRecord(t *testing.T) {
	r := start(t)
	r.hold()
	c := r.client()
	produce := func(value string) chan error {
		done := make(chan error, 1) // buffered, so that the goroutine never blocks
		go func() {
			_, err := c.Produce(withRequestID(t, "1"), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}})
			done <- err
		}()
		return done
	}
	one := produce("one")
	first := <-r.arrived
	info, _ := apierr.From(<-produce("two"))
	require.Equal(t, apierr.RequestIDReused{UnderWay: true}, info.Err())
	again := produce("one")
	second := <-r.arrived
	r.settle(first, nil)
	require.NoError(t, <-one)
	r.settle(second, nil)
	require.NoError(t, <-again)
	require.EqualValues(t, 1, r.Visible())
}

func TestARequestIDIsFreeAfterItsRecordWasRefused(t *testing.T) {
	r := start(t)
	r.hold()
	c := r.client()
	for i, outcome := range []error{replica.ErrDraining, nil} {
		done := make(chan error, 1) // buffered, so that the goroutine never blocks
		go func() {
			_, err := c.Produce(withRequestID(t, "1"), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte{byte(i)}}})
			done <- err
		}()
		select {
		case p := <-r.arrived:
			r.settle(p, outcome)
		case err := <-done:
			t.Fatalf("record %d did not reach the replica: %v", i, err)
		}
		require.Equal(t, outcome == nil, <-done == nil)
	}
	require.EqualValues(t, 1, r.Visible())
}

// A record is remembered until its outcome is known, also when its client has given up.
func TestRequestIDsOfClientsThatGaveUp(t *testing.T) {
	r := start(t)
	r.hold()
	c := r.client()
	var inFlight []*pendingBatch
	for i := range 3 {
		ctx, cancel := context.WithCancel(withRequestID(t, fmt.Sprint(i%2))) // the third call repeats the first id
		done := make(chan error, 1)                                          // buffered, so the goroutine never blocks
		go func() { _, err := c.Produce(ctx, &logv1.ProduceRequest{}); done <- err }()
		inFlight = append(inFlight, <-r.arrived)
		cancel()
		require.Error(t, <-done)
		_, err := c.GetOffsets(ctxOf(t), &logv1.GetOffsetsRequest{}) // the node reads the cancellation before this call
		require.NoError(t, err)
	}
	require.Equal(t, 3, r.srv.RequestsInFlight())
	for _, p := range inFlight {
		r.settle(p, nil)
	}
	require.Eventually(t, func() bool { return r.srv.RequestsInFlight() == 0 }, testTimeout, time.Millisecond)
}

// A proxy assumes that the batches after a refused one are refused too, so none of them may reach the log.
func TestAReusedRequestIDOnAnAppendStream(t *testing.T) {
	r := start(t)
	key := bytes.Repeat([]byte{1}, 16)
	batch := func(seq uint64, value string, key []byte) *nodev1.AppendRequest {
		return &nodev1.AppendRequest{
			ProducerId: bytes.Repeat([]byte{7}, 16), FirstSequence: seq, Count: 1,
			Records: protowire.AppendBytes(nil, encoded(value)), RequestKey: key,
		}
	}
	s, err := r.proxy().Append(ctxOf(t))
	require.NoError(t, err)
	for i, b := range []*nodev1.AppendRequest{batch(0, "one", key), batch(1, "two", nil), batch(2, "three", key), batch(3, "four", nil)} {
		_ = s.Send(b) // the refusal may have ended the stream
		if i == 0 {
			_, err := s.Recv() // the first batch is in the log
			require.NoError(t, err)
		}
	}
	ack, err := s.Recv()
	require.NoError(t, err)
	require.EqualValues(t, 1, ack.GetFirstSequence())
	_, err = s.Recv()
	info, _ := apierr.From(err)
	require.Equal(t, apierr.RequestIDReused{Offset: 0}, info.Err())
	require.Equal(t, 2, r.count())
}

// A leader that was just elected learns only from the result that the id belongs to another record. It then
// refuses a client's call. On a proxy's stream, later batches may be in the log already, so the proxy has to
// ask again.
func TestAReusedRequestIDFoundLate(t *testing.T) {
	r := start(t)
	_, err := r.client().Produce(withRequestID(t, "1"), &logv1.ProduceRequest{})
	require.NoError(t, err)
	key := r.last().Key
	r.mu.Lock()
	r.justElected = true
	r.mu.Unlock()
	_, err = r.client().Produce(withRequestID(t, "1"), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("other")}})
	require.Equal(t, apierr.ReasonRequestIDReused, apierr.ReasonOf(err))
	s, err := r.proxy().Append(ctxOf(t))
	require.NoError(t, err)
	require.NoError(t, s.Send(&nodev1.AppendRequest{Count: 1, Records: protowire.AppendBytes(nil, encoded("other")), RequestKey: key[:]}))
	_, err = s.Recv()
	require.Equal(t, apierr.ReasonOutcomeUnknown, apierr.ReasonOf(err))
}
