package smart

import (
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	_ "google.golang.org/grpc/health" // the client's part of health checking
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
)

// ToLeader makes a connection whose calls go to the leader of the nodes at addresses, each host:port. It needs
// no custom balancer: gRPC connects to all nodes and uses the one whose health says that it leads.
func ToLeader(addresses []string, servers credentials.TransportCredentials) (*grpc.ClientConn, error) {
	var state resolver.State
	for _, a := range addresses {
		host, _, err := net.SplitHostPort(a)
		if err != nil {
			return nil, err
		}
		state.Endpoints = append(state.Endpoints, resolver.Endpoint{Addresses: []resolver.Address{{Addr: a, ServerName: host}}})
	}
	nodes := manual.NewBuilderWithScheme("nodes")
	nodes.InitialState(state)
	return grpc.NewClient("nodes:///",
		grpc.WithTransportCredentials(servers),
		grpc.WithResolvers(nodes),
		grpc.WithNoProxy(),
		grpc.WithDefaultServiceConfig(`{
			"loadBalancingConfig": [{"round_robin": {}}],
			"healthCheckConfig": {"serviceName": "leader"}
		}`),
	)
}
