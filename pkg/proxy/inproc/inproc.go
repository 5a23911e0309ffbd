// Package inproc calls gRPC services inside the process. A call passes the same handlers,
// interceptors and stats handler as one that a grpc.Server has read from a connection.
//
// Requests and answers are passed as encoded bytes. The caller puts the peer and the incoming metadata into the
// context.
package inproc

import (
	"context"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"
)

// Config has what a Server shares with a grpc.Server.
type Config struct {
	Codec  encoding.CodecV2
	Unary  []grpc.UnaryServerInterceptor  // the outermost first
	Stream []grpc.StreamServerInterceptor // the outermost first
	Stats  stats.Handler                  // is told of the start and the end of each call; may be nil
}

// Server is a grpc.ServiceRegistrar. Register all services before the first call.
type Server struct {
	cfg     Config
	methods map[string]method // by full name
}

// method is a registered method. It has either a unary or a stream handler.
type method struct {
	service any
	unary   grpc.MethodHandler
	stream  grpc.StreamHandler

	isClientStream bool
}

// New returns a Server without services.
func New(cfg Config) *Server { return &Server{cfg: cfg, methods: map[string]method{}} }

// RegisterService adds the methods of a service.
func (s *Server) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		s.methods["/"+desc.ServiceName+"/"+m.MethodName] = method{service: service, unary: m.Handler}
	}
	for _, m := range desc.Streams {
		s.methods["/"+desc.ServiceName+"/"+m.StreamName] = method{service: service, stream: m.Handler, isClientStream: m.ClientStreams}
	}
}

// Methods returns the full names of all methods, sorted.
func (s *Server) Methods() []string { return slices.Sorted(maps.Keys(s.methods)) }

// Has returns whether a method has that full name.
func (s *Server) Has(name string) bool {
	_, ok := s.methods[name]
	return ok
}

// GetServiceInfo returns the names of the services, which is all that gRPC's reflection needs.
func (s *Server) GetServiceInfo() map[string]grpc.ServiceInfo {
	services := map[string]grpc.ServiceInfo{}
	for name := range s.methods {
		services[path.Dir(name)[1:]] = grpc.ServiceInfo{}
	}
	return services
}

// Reply is the answer to a unary call. A call that failed has metadata too.
type Reply struct {
	Message         []byte
	Header, Trailer metadata.MD
}

// Unary calls the method with that full name. The method takes ownership of the request's bytes. The error is a gRPC
// status.
func (s *Server) Unary(ctx context.Context, name string, request []byte) (reply Reply, err error) {
	m := s.methods[name]
	if m.unary == nil {
		return reply, unknownMethod(name)
	}
	c := &call{name: name}
	err = s.observe(grpc.NewContextWithServerTransportStream(ctx, c), name, func(ctx context.Context) error {
		answer, err := m.unary(m.service, ctx, func(into any) error { return s.decode(request, into) }, s.intercept)
		if err == nil {
			reply.Message, err = s.encode(answer)
		}
		return err
	})
	reply.Header, reply.Trailer = c.metadata()
	return reply, err
}

// intercept runs handler inside the unary interceptors.
func (s *Server) intercept(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	for _, outer := range slices.Backward(s.cfg.Unary) {
		inner := handler
		handler = func(ctx context.Context, req any) (any, error) { return outer(ctx, req, info, inner) }
	}
	return handler(ctx, req)
}

// observe runs a call under the stats handler, and returns its error as a status.
func (s *Server) observe(ctx context.Context, name string, run func(context.Context) error) (err error) {
	if h := s.cfg.Stats; h != nil {
		begin := time.Now()
		ctx = h.TagRPC(ctx, &stats.RPCTagInfo{FullMethodName: name})
		h.HandleRPC(ctx, &stats.Begin{BeginTime: begin})
		defer func() { h.HandleRPC(ctx, &stats.End{BeginTime: begin, EndTime: time.Now(), Error: err}) }()
	}
	err = run(ctx)
	if _, ok := status.FromError(err); !ok {
		return status.FromContextError(err).Err()
	}
	return err
}

func (s *Server) decode(message []byte, into any) error {
	if err := s.cfg.Codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(message)}, into); err != nil {
		return status.Errorf(codes.InvalidArgument, "malformed request: %v", err)
	}
	return nil
}

// encode returns a copy of the encoded message, since the codec's memory is used again.
func (s *Server) encode(message any) ([]byte, error) {
	data, err := s.cfg.Codec.Marshal(message)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "malformed answer: %v", err)
	}
	defer data.Free()
	return data.Materialize(), nil
}

func unknownMethod(name string) error {
	return status.Errorf(codes.Unimplemented, "unknown method %q", name)
}

// call is a grpc.ServerTransportStream that gathers the metadata of an answer.
type call struct {
	name string

	mu              sync.Mutex
	header, trailer metadata.MD // replaced, never changed; guarded by mu
}

func (c *call) Method() string                  { return c.name }
func (c *call) SetHeader(md metadata.MD) error  { return c.add(&c.header, md) }
func (c *call) SendHeader(md metadata.MD) error { return c.add(&c.header, md) }
func (c *call) SetTrailer(md metadata.MD) error { return c.add(&c.trailer, md) }

func (c *call) add(to *metadata.MD, md metadata.MD) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *to != nil {
		md = metadata.Join(*to, md)
	}
	*to = md
	return nil
}

func (c *call) metadata() (header, trailer metadata.MD) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.header, c.trailer
}
