package forward_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestGetServers(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("b")
	resp, err := forwardtest.NewProxy(t, c, nil).GetServers(forwardtest.Context(t, 5*time.Second), &logv1.GetServersRequest{})
	require.NoError(t, err)
	require.True(t, proto.Equal(&logv1.GetServersResponse{Servers: []*logv1.Server{{Id: "proxy-0", RpcAddr: "127.0.0.1:8410", IsLeader: true}}}, resp))
	resp, err = forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.GetServers = forward.ServersCluster }).GetServers(forwardtest.Context(t, 5*time.Second), &logv1.GetServersRequest{})
	require.NoError(t, err)
	require.True(t, proto.Equal(&logv1.GetServersResponse{Servers: []*logv1.Server{
		{Id: "a", RpcAddr: "a:8400"}, {Id: "b", RpcAddr: "b:8400", IsLeader: true}}}, resp))
}
