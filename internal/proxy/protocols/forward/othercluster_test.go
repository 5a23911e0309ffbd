package forward_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const otherCluster = "00000000-0e6b-4b4e-9a57-0d4f1f7a7b11"

// If the nodes belong to another cluster, every client is told so at once, with the names of
// both clusters. That holds for waiting calls and for new ones. The outcome of records that
// were sent to the old cluster is unknown.
func TestEveryCallReportsAnotherCluster(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Fill(3)
		p := forwardtest.NewProxy(t, c, nil)
		tail, err := p.ConsumeStream(forwardtest.Context(t, time.Hour), &logv1.ConsumeRequest{Offset: 2})
		require.NoError(t, err)
		_, err = tail.Recv()
		require.NoError(t, err)
		_, err = p.Consume(forwardtest.Context(t, time.Hour), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		c.Nodes["a"].Freeze()
		sent := forwardtest.ProduceAsync(t, p, "sent")
		synctest.Wait()
		c.Lead("")
		synctest.Wait()
		pending := map[string]<-chan error{"a produce": forwardtest.ProduceAsync(t, p, "waits")}
		start := func(what string, call func() error) {
			got := make(chan error, 1)
			go func() { got <- call() }()
			pending[what] = got
		}
		read := func() error {
			_, err := p.Consume(forwardtest.Context(t, time.Hour), &logv1.ConsumeRequest{Offset: 3})
			return err
		}
		stream := func() error {
			s, err := p.ProduceStream(forwardtest.Context(t, time.Hour))
			require.NoError(t, err)
			require.NoError(t, s.Send(forwardtest.Request("waits too")))
			_, err = s.Recv()
			return err
		}
		start("a read", read)
		start("a produce stream", stream)
		start("a consume stream", func() error { _, err := tail.Recv(); return err })
		synctest.Wait()
		for what, got := range pending {
			require.Empty(t, got, what)
		}

		began := time.Now()
		c.Holder.Publish(route.New(route.Spec{ClusterID: forwardtest.ClusterID, OtherID: otherCluster, Term: 2, Nodes: map[string]route.Upstream{"a": c.Nodes["a"]}}))
		requireOtherCluster := func(what string, err error) {
			t.Helper()
			require.Equal(t, apierr.ReasonOtherCluster, apierr.ReasonOf(err), "%s: %v", what, err)
			require.ErrorContains(t, err, forwardtest.ClusterID, what)
			require.ErrorContains(t, err, otherCluster, what)
			require.LessOrEqual(t, time.Since(began), time.Second, "%s: the error arrives within the timeout of one attempt", what)
		}
		forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, <-sent)
		for what, got := range pending {
			requireOtherCluster(what, <-got)
		}
		requireOtherCluster("a new read", read())
		requireOtherCluster("a new produce stream", stream())
		_, err = p.Produce(forwardtest.Context(t, time.Hour, "logd-request-id", "r1"), forwardtest.Request("x"))
		requireOtherCluster("a new produce", err)
		_, err = p.GetOffsets(forwardtest.Context(t, time.Hour, "logd-session", "s1"), &logv1.GetOffsetsRequest{})
		requireOtherCluster("offsets", err)
		tail, err = p.ConsumeStream(forwardtest.Context(t, time.Hour), &logv1.ConsumeRequest{Offset: 1 << 40})
		require.NoError(t, err)
		_, err = tail.Recv()
		requireOtherCluster("a new consume stream", err)

		_, err = p.Consume(forwardtest.Context(t, time.Hour, "logd-position", otherCluster+":7"), &logv1.ConsumeRequest{})
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		require.ErrorContains(t, err, forwardtest.ClusterID)
		require.ErrorContains(t, err, otherCluster)
		p.Stop()
		c.Nodes["a"].Stop()
		synctest.Wait()
	})
}
