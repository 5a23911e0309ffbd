package proxy_test

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/wire/protocol"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// X26
func TestEveryCallReportsNodesThatAreTooOld(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	n.updateView(func() { n.format, n.cluster = protocol.Oldest-1, "" })
	c := conf(t, ca, n)
	c.Produce.HoldTimeout = bound
	p := run(t, c)
	conn := testutil.Dial(t, p.Addr(), nil)
	log := logv1.NewLogClient(conn)
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	produce := func() error {
		_, err := log.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("v")}})
		return err
	}
	follow := func() error {
		stream, err := log.ConsumeStream(ctx, &logv1.ConsumeRequest{})
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	want := protocol.TooOld("node " + n.id).Error()
	requireTooOld := func(what string, err error) {
		t.Helper()
		require.Equal(t, codes.FailedPrecondition, status.Code(err), "%s: %v", what, err)
		require.ErrorContains(t, err, want, what)
	}

	held := make(chan error, 1)
	go func() { held <- produce() }()
	testutil.Eventually(t, bound, func() error {
		if st := p.Status(); st.Held == 0 {
			return fmt.Errorf("no produce is held: %+v", st)
		}
		return nil
	})
	n.updateView(func() { n.cluster = uuid })
	requireTooOld("a held produce", <-held)
	requireTooOld("a produce", produce())
	requireTooOld("a stream", follow())
	_, err := log.Consume(ctx, &logv1.ConsumeRequest{})
	requireTooOld("a read", err)
	_, err = logv1.NewTopicsClient(conn).ListTopics(ctx, &logv1.ListTopicsRequest{})
	requireTooOld("a call to the leader", err)
	requireTooOld("a call that passes through", conn.Invoke(ctx, "/test.Other/Echo", text("x"), text("")))

	st := p.Status()
	require.Equal(t, []string{want, want, want}, []string{st.Write.Why, st.Read.Why, st.Nodes[0].State()})
	code, body := get(t, p.AdminAddr(), "/readyz")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, body, "is too old")

	n.updateView(func() { n.format = protocol.Oldest })
	p.awaitReady(t)
	require.NoError(t, produce())
	require.NoError(t, follow())
}
