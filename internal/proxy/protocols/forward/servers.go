package forward

import (
	"context"
	"net"
	"slices"
	"strings"

	"google.golang.org/grpc/peer"

	"github.com/logd-io/logd/internal/base/net/lookup"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// getServers tells clients that do their own load balancing where to connect. Depending on Config.GetServers, it lists
// the cluster's nodes, or only the proxy, marked as the leader so that clients stay with it.
func (f *Forwarder) getServers(ctx context.Context) (*logv1.GetServersResponse, error) {
	if _, err := f.relay.Principal(ctx); err != nil {
		return nil, err
	}
	if f.cfg.GetServers == ServersProxy {
		return &logv1.GetServersResponse{Servers: []*logv1.Server{{Id: f.cfg.Self, RpcAddr: reachableAddr(ctx, f.cfg.Addr()), IsLeader: true}}}, nil
	}
	t := f.relay.Tables.Load()
	resp := &logv1.GetServersResponse{}
	for id, up := range t.Nodes {
		resp.Servers = append(resp.Servers, &logv1.Server{
			Id: id, RpcAddr: up.Addr(), IsLeader: t.Leader != nil && t.Leader.ID() == id,
		})
	}
	slices.SortFunc(resp.Servers, func(a, b *logv1.Server) int { return strings.Compare(a.Id, b.Id) })
	return resp, nil
}

// reachableAddr returns addr, unless its host is a wildcard such as 0.0.0.0. In that case it returns the local address
// of the call's connection.
func reachableAddr(ctx context.Context, addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || !lookup.IsUnspecified(host) {
		return addr
	}
	if p, ok := peer.FromContext(ctx); ok && p.LocalAddr != nil {
		return p.LocalAddr.String()
	}
	return addr
}
