package smart

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

// Options of a connection.
type Options struct {
	// Servers are the credentials for the servers that calls go to. The host of each
	// server's address is the name its certificate must have.
	Servers credentials.TransportCredentials
	// Ask holds the credentials for the server that answers GetServers; nil: the same as Servers.
	Ask credentials.TransportCredentials
	// AskOnRefusal makes the client call GetServers again when a server refuses a call with FailedPrecondition, as a
	// former leader does. By default, like the client in the book (see the package comment), it does so only when a
	// connection breaks.
	AskOnRefusal bool
}

// Dial connects to the servers that the server at address lists. address is host:port or unix:///path.
func Dial(address string, opt Options) (*grpc.ClientConn, error) {
	if opt.Ask == nil {
		opt.Ask = opt.Servers
	}
	return grpc.NewClient(scheme+":///"+address,
		grpc.WithTransportCredentials(opt.Servers),
		grpc.WithResolvers(builder{opt}),
		grpc.WithNoProxy(),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"`+policy+`": {}}]}`),
	)
}
