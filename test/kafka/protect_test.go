package kafka_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

func TestNoProtocolEmptiesAProtectedTopic(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, func(o *devcluster.Options) {
		o.Configure = func(n *config.Node) {
			n.Topics.Protect = []string{"orders*"}
			n.Retain.Age = 24 * time.Hour
		}
	})
	ctx := t.Context()
	admin := topicAdmin{dial(t, c.broker)}
	orders := c.log.Topic("orders")
	c.createTopic("orders", 2)
	c.createTopic("scratch", 1)
	admin.is(nil, admin.alter("orders", "retention.ms=3600000")) // it has had no record yet
	admin.is(nil, admin.alter("orders", "retention.ms=172800000"))
	for _, name := range []string{"orders:1", "orders:1", "scratch"} {
		_, err := c.log.Topic(name).Produce(ctx, &logv1.Record{Value: []byte("paid")})
		require.NoError(t, err)
	}
	before, err := orders.Describe(ctx)
	require.NoError(t, err)
	require.True(t, before.GetProtected())

	refuses := func(err error, what string) {
		t.Helper()
		require.Equal(t, codes.FailedPrecondition, status.Code(err), err)
		require.ErrorContains(t, err, `topic "orders" is protected, which rules out `+what)
	}
	_, err = orders.Delete(ctx)
	refuses(err, "deleting it")
	_, err = c.log.Topic("orders:1").Trim(ctx, 1)
	refuses(err, "a trim")
	_, err = orders.EraseAll(ctx)
	refuses(err, "erasing all")
	for what, settings := range map[string]client.TopicSettings{
		"a shorter retention period": {RetainAge: new(47 * time.Hour)},
		"a return to the cluster's":  {RetainAge: new(time.Duration(0))},
		"a first or smaller size":    {RetainSize: new(uint64(1 << 30))},
		"keeping only the newest":    {Keys: new(logv1.KeyMode_KEY_MODE_NEWEST)},
	} {
		_, err = orders.Set(ctx, settings)
		refuses(err, what)
		_, err = orders.Preview(ctx, settings)
		refuses(err, what)
	}

	admin.is(kerr.PolicyViolation, admin.delete("orders"))
	admin.is(kerr.PolicyViolation, admin.trim("orders", 1, -1).ErrorCode)
	for _, setting := range []string{"retention.ms=1000", "retention.ms", "retention.bytes=1048576", "cleanup.policy=compact"} {
		admin.is(kerr.PolicyViolation, admin.alter("orders", setting))
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodDelete, "http://"+c.Proxy()+"/v1/topics/orders", nil)
	require.NoError(t, err)
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	require.NoError(t, resp.Body.Close())
	require.Equal(t, http.StatusConflict, resp.StatusCode)

	after, err := orders.Describe(ctx)
	require.NoError(t, err)
	require.Equal(t, before.GetRetainSeconds(), after.GetRetainSeconds())
	require.EqualValues(t, 2, after.GetNext()-after.GetLowest())

	// All else still works.
	admin.is(nil, admin.alter("orders", "retention.ms=-1", "compression.type=zstd"))
	admin.is(nil, admin.grow("orders", 3))
	_, err = c.log.Topic("orders:1").Erase(ctx, 0)
	require.NoError(t, err)
	admin.is(nil, admin.delete("scratch"))

	node := c.Nodes()[0]
	unprotected := node.Config()
	unprotected.Topics.Protect = nil
	_, err = node.Agent().Reload(func() (config.Node, error) { return unprotected, nil })
	require.NoError(t, err)
	admin.is(nil, admin.delete("orders"))
}
