// Package services holds the gRPC services of a server, and runs their handlers inside the interceptors. It knows no
// transport: package rpcserver calls it for connections, and package inproc for calls inside the process.
package services

import (
	"context"
	"maps"
	"path"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
)

// Config has what all methods of a Table share.
type Config struct {
	Codec  encoding.CodecV2
	Unary  []grpc.UnaryServerInterceptor  // the outermost first
	Stream []grpc.StreamServerInterceptor // the outermost first
	Stats  stats.Handler                  // is told of the addresses, the start and the end of each call; may be nil
}

// Table is a grpc.ServiceRegistrar. Register all services before the first call.
type Table struct {
	cfg       Config
	intercept grpc.UnaryServerInterceptor // all unary interceptors in one
	methods   map[string]Method           // by full name
}

// Method is a method of a service. It has either a unary or a stream handler, or none if it is unknown.
type Method struct {
	Service any
	Unary   grpc.MethodHandler
	Stream  grpc.StreamHandler

	IsClientStream, IsServerStream bool
}

// New returns a Table without services.
func New(cfg Config) *Table {
	return &Table{cfg: cfg, intercept: chain(cfg.Unary), methods: map[string]Method{}}
}

// chain returns an interceptor that runs all the given ones.
func chain(all []grpc.UnaryServerInterceptor) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		if len(all) == 0 {
			return handler(ctx, req)
		}
		for _, outer := range slices.Backward(all[1:]) {
			inner := handler
			handler = func(ctx context.Context, req any) (any, error) { return outer(ctx, req, info, inner) }
		}
		return all[0](ctx, req, info, handler)
	}
}

// RegisterService adds the methods of a service.
func (t *Table) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		t.methods["/"+desc.ServiceName+"/"+m.MethodName] = Method{Service: service, Unary: m.Handler}
	}
	for _, m := range desc.Streams {
		t.methods["/"+desc.ServiceName+"/"+m.StreamName] = Method{
			Service: service, Stream: m.Handler, IsClientStream: m.ClientStreams, IsServerStream: m.ServerStreams,
		}
	}
}

// Codec returns the codec of all messages.
func (t *Table) Codec() encoding.CodecV2 { return t.cfg.Codec }

// Methods returns the full names of all methods, sorted.
func (t *Table) Methods() []string { return slices.Sorted(maps.Keys(t.methods)) }

// Find returns the method with that full name, and whether there is one.
func (t *Table) Find(name string) (Method, bool) {
	m, ok := t.methods[name]
	return m, ok
}

// GetServiceInfo returns the names of the services, which is all that gRPC's reflection needs.
func (t *Table) GetServiceInfo() map[string]grpc.ServiceInfo {
	services := map[string]grpc.ServiceInfo{}
	for name := range t.methods {
		services[path.Dir(name)[1:]] = grpc.ServiceInfo{}
	}
	return services
}

// CallUnary runs m inside the unary interceptors, and returns its response. decode fills in the request.
func (t *Table) CallUnary(ctx context.Context, m Method, decode func(any) error) (any, error) {
	return m.Unary(m.Service, ctx, decode, t.intercept)
}

// CallStream runs m, whose full name is name, inside the stream interceptors.
func (t *Table) CallStream(name string, m Method, stream grpc.ServerStream) error {
	info := &grpc.StreamServerInfo{FullMethod: name, IsClientStream: m.IsClientStream, IsServerStream: m.IsServerStream}
	handler := m.Stream
	for _, outer := range slices.Backward(t.cfg.Stream) {
		inner := handler
		handler = func(service any, stream grpc.ServerStream) error { return outer(service, stream, info, inner) }
	}
	return handler(m.Service, stream)
}

// Observe runs a call under the stats handler, and returns its error as a status.
func (t *Table) Observe(ctx context.Context, name string, run func(context.Context) error) error {
	if t.cfg.Stats != nil {
		return t.observe(ctx, name, run)
	}
	return asStatus(run(ctx))
}

func (t *Table) observe(ctx context.Context, name string, run func(context.Context) error) error {
	h := t.cfg.Stats
	begin := time.Now()
	ctx = h.TagRPC(ctx, &stats.RPCTagInfo{FullMethodName: name})
	if p, ok := peer.FromContext(ctx); ok { // spans get the server's address from this event
		h.HandleRPC(ctx, &stats.InHeader{FullMethod: name, RemoteAddr: p.Addr, LocalAddr: p.LocalAddr})
	}
	h.HandleRPC(ctx, &stats.Begin{BeginTime: begin})
	err := asStatus(run(ctx))
	h.HandleRPC(ctx, &stats.End{BeginTime: begin, EndTime: time.Now(), Error: err})
	return err
}

// asStatus returns err as a gRPC status.
func asStatus(err error) error {
	if _, ok := status.FromError(err); !ok {
		return status.FromContextError(err).Err()
	}
	return err
}
