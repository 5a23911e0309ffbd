package devcluster_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// Released proxies send records for "default" in legacy batches. A client may retry through a proxy of either kind.
func TestARequestIDIsKnownInLegacyBatchesAndInParts(t *testing.T) {
	t.Parallel()
	const principal = "client"
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	conn := dialNode(t, c, c.Nodes()[0], "proxy1")
	var tables forwardtest.Cluster
	tables.Holder.Publish(route.New(route.Spec{Term: 1, Leader: forwardtest.BareNode{ClientConn: conn}}))
	p := forwardtest.NewProxy(t, &tables, func(c *forward.Config) { c.Relay.Principal = forwardtest.PrincipalFromMetadata })

	inParts := func(id, value string) (uint64, error) {
		ctx := forwardtest.Context(t, time.Minute, "test-principal", principal, record.MetadataRequestID, id)
		resp, err := p.Produce(ctx, forwardtest.Request(value))
		return resp.GetOffset(), err
	}
	inLegacyBatch := func(id, value string) (uint64, error) {
		hash, err := record.KeyOf(principal, []string{id})
		require.NoError(t, err)
		rec, err := proto.Marshal(&logv1.Record{Value: []byte(value)})
		require.NoError(t, err)
		stream, err := nodev1.NewNodeClient(conn).Append(relay.ForPrincipal(testutil.Context(t, time.Minute), principal))
		require.NoError(t, err)
		require.NoError(t, stream.Send(&nodev1.AppendRequest{
			ProducerId: []byte(rand.Text()[:16]), Count: 1, RequestKey: hash[:], Records: testutil.Batch(rec),
		}))
		resp, err := stream.Recv()
		return resp.GetFirstOffset(), err
	}

	for want, forms := range [][]func(id, value string) (uint64, error){{inLegacyBatch, inParts}, {inParts, inLegacyBatch}} {
		id := rand.Text()
		for _, produce := range forms {
			offset, err := produce(id, "original")
			require.NoError(t, err)
			require.EqualValues(t, want, offset)
			_, err = produce(id, "other")
			require.Equal(t, apierr.RequestIDReused{Offset: offset}, relay.Refusal(err))
		}
	}
	next, err := inParts("last", "v")
	require.NoError(t, err)
	require.EqualValues(t, 2, next)
}
