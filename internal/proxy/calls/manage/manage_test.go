package manage_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/manage"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/protocol"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// errHangs in a script makes the node silent until the call is cancelled.
var errHangs = errors.New("hangs")

// node responds to each call with the next error or message of its script.
type node struct {
	forwardtest.BareNode
	grpc.ClientConnInterface
	id     string
	script []any
	sent   metadata.MD
}

func (n *node) ID() string                     { return n.id }
func (n *node) Conn() grpc.ClientConnInterface { return n }

func (n *node) Invoke(ctx context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	n.sent, _ = metadata.FromOutgoingContext(ctx)
	next := n.script[0]
	n.script = n.script[1:]
	err, _ := next.(error)
	switch {
	case err == nil:
		proto.Merge(reply.(proto.Message), next.(proto.Message))
	case errors.Is(err, errHangs):
		<-ctx.Done()
		return status.FromContextError(ctx.Err()).Err()
	}
	return err
}

type fixture struct {
	route.Holder
	hints    forwardtest.Hints
	relay    *relay.Relay
	svc      *manage.Service
	servedBy string
}

func newFixture(t *testing.T) *fixture {
	w := new(fixture)
	var err error
	w.relay, err = relay.New(relay.Config{Tables: w, Hints: &w.hints})
	require.NoError(t, err)
	w.svc = manage.New(w.relay)
	return w
}

func (w *fixture) lead(id string, script ...any) *node {
	n := &node{id: id, script: script}
	w.Publish(route.New(route.Spec{ClusterID: "c", Leader: n}))
	return n
}

func (w *fixture) call(ctx context.Context, verb string) (err error) {
	switch verb {
	case "list":
		_, err = w.svc.ListTopics(ctx, &logv1.ListTopicsRequest{}, &w.servedBy)
	case "create":
		_, err = w.svc.CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: "t"}, &w.servedBy)
	case "set":
		_, err = w.svc.SetTopic(ctx, &logv1.SetTopicRequest{Topic: "t"}, &w.servedBy)
	case "delete by id":
		_, err = w.svc.DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "t", TopicId: 7}, &w.servedBy)
	case "delete":
		_, err = w.svc.DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "t"}, &w.servedBy)
	}
	return err
}

func list(topics ...*logv1.Topic) proto.Message { return &logv1.ListTopicsResponse{Topics: topics} }

func TestResponsesOfTheLeader(t *testing.T) {
	cut, exists, unknown, empty := forwardtest.ErrCut, apierr.TopicExists{Topic: "t"}, apierr.OutcomeUnknown{}, &logv1.Topic{Name: "t"}
	busy, denied := apierr.Overloaded{RetryAfter: time.Second}, apierr.PermissionDenied{Why: "no"}
	gone := apierr.TopicNotFound{Topic: "t"}
	damaged := apierr.Corrupt{}.GRPCStatus().Err()
	for name, tc := range map[string]struct {
		verb   string
		script []any
		want   error
	}{
		"a list is repeated":                  {"list", []any{cut, apierr.Behind{}, list()}, nil},
		"a leader repairs its data":           {"list", []any{damaged, damaged, list()}, nil},
		"a topic that exists":                 {"create", []any{apierr.NotLeader{}, exists}, exists},
		"a repeat finds its own topic":        {"create", []any{unknown, busy, exists, cut, exists, list(empty)}, nil},
		"a repeat finds a topic with records": {"create", []any{cut, exists, list(&logv1.Topic{Name: "t", Next: 1})}, exists},
		"a repeat finds another setting":      {"create", []any{cut, exists, list(&logv1.Topic{Name: "t", RetainSeconds: 1})}, exists},
		"a repeat finds only a longer name":   {"create", []any{cut, exists, list(&logv1.Topic{Name: "t2"})}, exists},
		"a silent leader":                     {"create", []any{errHangs}, unknown},
		"a busy leader":                       {"create", []any{busy}, busy},
		"a refused change is repeated":        {"set", []any{apierr.Draining{}, apierr.NotSent{}, empty}, nil},
		"an unknown change is not repeated":   {"set", []any{unknown}, unknown},
		"an unknown deletion is not repeated": {"delete", []any{cut}, unknown},
		"a retry finds its id gone":           {"delete by id", []any{cut, gone}, nil},
		"an id that was gone before":          {"delete by id", []any{apierr.NotLeader{}, gone}, gone},
		"a denial reaches the client":         {"delete", []any{denied}, denied},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				w := newFixture(t)
				n := w.lead("a", tc.script...)
				require.ErrorIs(t, w.call(t.Context(), tc.verb), tc.want)
				require.Empty(t, n.script)
			})
		})
	}
}

func TestUnrepairedCorruptionIsReported(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w, began := newFixture(t), time.Now()
		w.lead("a", slices.Repeat([]any{apierr.Corrupt{}}, 1000)...)
		require.Equal(t, codes.DataLoss, status.Code(w.call(t.Context(), "list")))
		require.GreaterOrEqual(t, time.Since(began), w.relay.HoldTimeout/2)
	})
}

func TestCallIsHeldThroughAFailover(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFixture(t)
		done := make(chan error)
		go func() { done <- w.call(t.Context(), "create") }()
		time.Sleep(time.Second)
		w.lead("a", apierr.NotLeader{Leader: "b", Address: "b:1", Term: 2}, forwardtest.ErrCut, errHangs)
		time.Sleep(time.Second)
		b := w.lead("b", &logv1.Topic{})
		require.NoError(t, <-done)
		require.Equal(t, "b", w.servedBy)
		require.Equal(t, []string{"local"}, b.sent.Get("logd-original-principal"))
		leads, failed := w.hints.All()
		require.Equal(t, []string{"a→b@b:1/2", "a"}, append(leads, failed...))
	})
}

func TestCallsWithoutALeader(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFixture(t)
		forwardtest.RequireReason(t, apierr.ReasonNotRead, w.call(t.Context(), "list"))
		forwardtest.RequireReason(t, apierr.ReasonNotSent, w.call(t.Context(), "create"))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		require.Equal(t, codes.Canceled, status.Code(w.call(ctx, "create")))
		time.AfterFunc(time.Second, w.relay.EndStreams)
		forwardtest.RequireReason(t, apierr.ReasonDraining, w.call(t.Context(), "create"))

		w = newFixture(t)
		w.Publish(route.New(route.Spec{ClusterID: "c", OtherID: "d"}))
		forwardtest.RequireReason(t, apierr.ReasonOtherCluster, w.call(t.Context(), "create"))
	})
}

func TestTheRefusalOfATableDoesNotReplaceAnUnknownOutcome(t *testing.T) {
	for _, refusing := range []route.Spec{{ClusterID: "c", OtherID: "d"}, {ClusterID: "c", TooOld: protocol.TooOld("a")}} {
		testutil.Bubble(t, func(t *testing.T) {
			w := newFixture(t)
			w.lead("a", slices.Repeat([]any{forwardtest.ErrCut}, 1000)...)
			time.AfterFunc(time.Second, func() { w.Publish(route.New(refusing)) })
			forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, w.call(t.Context(), "create"))
			require.ErrorIs(t, w.call(t.Context(), "create"), w.Load().Refusal())
		})
	}
}
