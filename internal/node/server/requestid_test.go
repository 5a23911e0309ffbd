package server_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/replica"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func withRequestID(t *testing.T, id string) context.Context {
	return metadata.AppendToOutgoingContext(ctxOf(t), "logd-request-id", id)
}

func header(key, value string) *logv1.Header { return &logv1.Header{Key: key, Value: []byte(value)} }

// A repeat gets the first offset if a reader would see the same record. A different record is refused,
// because it would otherwise be acknowledged without being stored.
func TestARequestIDIsForOneRecord(t *testing.T) {
	r := startTopics(t, "p, app, default, produce\np, other, default, produce\n")
	c := r.client()
	first := &logv1.Record{Value: []byte("v"), Key: []byte("k"), Headers: []*logv1.Header{header("a", "1"), header("b", "")}}
	r.fill("default", "before")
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
	require.EqualValues(t, 2, r.real.Log().Visible())

	// Another principal has ids of its own, and learns nothing of this one's.
	resp, err = logv1.NewLogClient(r.dial(tlsconf.RoleClient, "other")).Produce(withRequestID(t, "1"), &logv1.ProduceRequest{})
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetOffset())
}

func TestARequestIDInFlightIsReportedAsSuch(t *testing.T) {
	r := start(t)
	r.refuseWith(func(replica.Batch) error { return apierr.RequestIDReused{UnderWay: true} })
	require.Equal(t, apierr.RequestIDReused{UnderWay: true}, call(r.client().Produce(withRequestID(t, "1"), &logv1.ProduceRequest{})).refusal(t))
}

// A leader that was just elected learns only from the result that the id belongs to another record. It then
// refuses a client's call. On a proxy's stream, later batches may be in the log already, so the proxy has to
// ask again.
func TestAReusedRequestIDFoundLate(t *testing.T) {
	r := start(t)
	r.hold()
	c, done := r.client(), make(chan error, 1)
	go func() { done <- call(c.Produce(withRequestID(t, "1"), &logv1.ProduceRequest{})).err }()
	r.settle(<-r.arrived, apierr.RequestIDReused{})
	require.Equal(t, apierr.ReasonRequestIDReused, apierr.ReasonOf(<-done))

	s := r.append()
	require.NoError(t, s.Send(batch(0, "other")))
	r.settle(<-r.arrived, apierr.RequestIDReused{})
	require.Equal(t, apierr.ReasonOutcomeUnknown, apierr.ReasonOf(call(s.Recv()).err))
}
