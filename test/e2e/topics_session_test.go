package e2e_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// A client that has written to the topic "orders" sees all earlier records of the topic "audit". This holds although
// the proxy reads from followers, one of which has just missed those records. The first round creates both topics.
func TestWriteOrdersThenReadAudit(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	w.createTopics("other") // enabling topics needs all nodes
	conn := w.naive()
	orders, audit := harness.InTopic(conn, "orders"), harness.InTopic(conn, "audit")
	auditor := metadata.AppendToOutgoingContext(w.ctx, "logd-session", "auditor")
	shop := metadata.AppendToOutgoingContext(w.ctx, "logd-session", "shop")
	for round := range uint64(10) {
		lagging := w.followers()[round%2]
		require.NoError(t, lagging.Signal(syscall.SIGSTOP))
		var last uint64
		for i := range uint64(5) {
			var err error
			last, err = produce(auditor, audit, fmt.Sprint(round))
			require.NoError(t, err)
			require.Equal(t, 5*round+i, last)
		}
		offset, err := produce(shop, orders, "an order")
		require.NoError(t, err)
		require.Equal(t, round, offset)
		require.NoError(t, lagging.Signal(syscall.SIGCONT))
		for range 2 { // the followers take turns
			resp, err := logv1.NewLogClient(audit).Consume(shop, &logv1.ConsumeRequest{Offset: last})
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(round), string(resp.GetRecord().GetValue()))
		}
	}
	require.Zero(t, w.nextOffset("client"), "records in the unnamed log")
}

// createTopics creates the topics, and skips the empty name.
func (w *world) createTopics(topics ...string) {
	w.t.Helper()
	for _, topic := range topics {
		if topic != "" {
			require.NoError(w.t, w.createTopic(w.ctx, topic))
		}
	}
}

func (w *world) createTopic(ctx context.Context, topic string) error {
	return w.askAny(ctx, "admin", func(ctx context.Context, conn grpc.ClientConnInterface) error {
		_, err := logv1.NewTopicsClient(conn).CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: topic})
		return ignoreReason(apierr.ReasonTopicExists, err)
	})
}

// ignoreReason returns err, or nil if it has that reason.
func ignoreReason(reason apierr.Reason, err error) error {
	if apierr.ReasonOf(err) == reason {
		return nil
	}
	return err
}
