package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/internal/limits/throttle"
	"github.com/logd-io/logd/internal/net/netlimit"
	"github.com/logd-io/logd/internal/observe/loglimit"
	"github.com/logd-io/logd/internal/rpc/rpcserver"
	"github.com/logd-io/logd/internal/rpc/services"
	"github.com/logd-io/logd/internal/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/telemetry"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Server answers on a node's RPC port. Serve runs it; Drain and Close end it.
type Server struct {
	logv1.UnimplementedLogServer
	nodev1.UnimplementedNodeServer

	cfg     Config
	logger  hclog.Logger
	replica Replica
	log     Log
	topics  *catalog.Catalog
	creds   *serverCreds
	authz   *authz.Authorizer
	audit   *audit
	rates   *throttle.Throttle
	access  *telemetry.AccessLog
	tracer  trace.Tracer // nil: nothing is traced
	grpc    *rpcserver.Server
	health  *health.Server

	draining chan struct{} // closed by SetDraining; views and health then report draining
	stopping chan struct{} // closed by Drain and Close; new calls are refused and streams end

	drainOnce, stopOnce sync.Once

	// goroutines counts goroutines of streams. They may outlive their handler briefly, until a blocked gRPC
	// call returns. Close waits for them.
	goroutines sync.WaitGroup

	removeMu sync.Mutex // held while a RemovePeer checks the voters and then changes the configuration
	joinMu   sync.Mutex // held while a Join reads and then changes the configuration

	supervisor supervisor
	clients    clients        // the connections of clients
	growth     growthNotifier // signals the log's growth to callers of WatchCluster
	requests   requests       // records in flight that came with a request id

	lastPeers atomic.Pointer[[]*nodev1.Peer] // the last result of peers

	extractSlots      chan struct{}              // capacity maxExtracts: a token for each peer being served entries
	handshakeFailures netlimit.Failures          // logs failed handshakes
	wrongClusterLog   loglimit.Limiter[struct{}] // limits the warnings about calls for another cluster
	progress          *nodeProgress
}

// New returns a server. It answers no calls until Serve.
func New(cfg Config) (*Server, error) {
	cfg.setDefaults()
	switch {
	case cfg.Replica == nil || cfg.Log == nil || cfg.Promises == nil || cfg.TLS == nil || cfg.RaftConn == nil:
		return nil, errors.New("server: Replica, Log, Promises, TLS and RaftConn are needed")
	case cfg.MaxRecordBytes < 0 || cfg.MaxRecordBytes > MaxRecordBytes:
		return nil, fmt.Errorf("server: records of %d bytes, at most %d", cfg.MaxRecordBytes, MaxRecordBytes)
	}
	s := &Server{
		cfg: cfg, logger: cfg.Logger, replica: cfg.Replica, log: cfg.Log, topics: cfg.Replica.Topics(),
		authz: cfg.Authz, audit: newAudit(cfg.Logger.Named("audit"), cfg.Registerer),
		access:   telemetry.NewAccessLog(cfg.Logger.Named("access")),
		tracer:   cfg.Tracing.Tracer(),
		health:   health.NewServer(),
		draining: make(chan struct{}), stopping: make(chan struct{}),
		supervisor:   supervisor{streams: map[*supervised]struct{}{}, recheck: make(chan struct{}, 1)},
		extractSlots: make(chan struct{}, maxExtracts),
	}
	s.progress = newNodeProgress(cfg)
	var err error
	s.rates, err = throttle.New(throttle.Config{
		Rates: cfg.Rates, Namespace: "logd", Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	if err != nil {
		return nil, err
	}
	memory := membudget.New(cfg.MemoryBytes, nil)
	if err := memory.Register(cfg.Registerer, "logd"); err != nil {
		return nil, err
	}
	conns, err := newConnections(cfg.Connections, cfg.Registerer)
	if err != nil {
		return nil, err
	}
	s.creds = &serverCreds{
		tls: cfg.TLS.Server([]string{tlsconf.ALPNgRPC, tlsconf.ALPNRaft},
			tlsconf.RoleStorage, tlsconf.RoleProxy, tlsconf.RoleClient, tlsconf.RoleAdmin),
		source: cfg.TLS,
		conns:  conns,
		raft:   cfg.RaftConn,
		turns:  netlimit.NewHandshakeLimiter(),
		onFailed: func(remote net.Addr, err error) {
			s.handshakeFailures.Log(s.logger, remote, tlsconf.Explain(err))
		},
		onRefused: func(remote net.Addr, err error) {
			s.logger.Debug("connection refused", "remote", remote, "err", err)
		},
	}
	unary := []grpc.UnaryServerInterceptor{s.interceptUnary}
	stream := []grpc.StreamServerInterceptor{s.interceptStream}
	if cfg.Registerer != nil {
		calls, err := telemetry.ServerCalls(cfg.Registerer, logv1.Log_ServiceDesc, logv1.Topics_ServiceDesc, nodev1.Node_ServiceDesc, healthv1.Health_ServiceDesc,
			nodev1.Mirror_ServiceDesc, reflectionv1.ServerReflection_ServiceDesc, reflectionv1alpha.ServerReflection_ServiceDesc)
		if err != nil {
			return nil, err
		}
		unary = append([]grpc.UnaryServerInterceptor{calls.UnaryServer}, unary...)
		stream = append([]grpc.StreamServerInterceptor{calls.StreamServer}, stream...)
	}
	table := services.New(services.Config{Codec: codec{}, Unary: unary, Stream: stream, Stats: cfg.Tracing.ServerStats()})
	table.RegisterService(s.logService(), s)
	table.RegisterService(s.topicsService(), &topicsServer{s: s})
	table.RegisterService(s.nodeService(), s)
	table.RegisterService(withFrameHandlers(nodev1.Mirror_ServiceDesc, nil, nil), &mirrorServer{s: s})
	healthv1.RegisterHealthServer(table, s.health)
	reflection.Register(table)
	s.grpc = rpcserver.New(rpcserver.Config{
		Services: table, Handshake: s.creds.accept, HandshakeTimeout: cfg.HandshakeTimeout, Opened: s.trackClient,
		MaxStreams: int(cfg.MaxConcurrentStreams), MaxMessageBytes: maxMessageBytes, MaxHeaderBytes: maxHeaderBytes,
		StreamWindow: streamWindowBytes, ConnWindow: connWindowBytes,
		PingTime: pingTime, PingTimeout: pingTimeout, MinPingInterval: minPingInterval,
		MaxAge: cfg.ConnectionAge, AgeGrace: ageGrace, Workers: streamWorkers,
		Account:   func(info credentials.AuthInfo) *membudget.Account { return accountOf(memory, info) },
		CallBytes: membudget.CallBytes, IsEssential: isEssential,
	})
	s.setHealth(healthv1.HealthCheckResponse_NOT_SERVING)
	s.health.SetServingStatus(record.HealthLeader, healthv1.HealthCheckResponse_NOT_SERVING)
	return s, nil
}

// Serve answers on lis until Drain or Close, and then returns nil. It closes lis.
func (s *Server) Serve(lis net.Listener) error {
	done := make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() { s.followReadiness(done) })
	watch.Go(func() { s.followLeader(done) })
	err := s.grpc.Serve(netlimit.Listener{Listener: lis, PendingConns: s.creds.conns.unidentified, Handshakes: s.creds.turns})
	close(done)
	watch.Wait()
	return err
}

// followReadiness updates the health status whenever the replica's view changes.
func (s *Server) followReadiness(done <-chan struct{}) {
	for {
		changed := s.replica.Changes()
		state, leaderState := healthv1.HealthCheckResponse_NOT_SERVING, healthv1.HealthCheckResponse_NOT_SERVING
		if v := s.view(); v.Ready && !v.Draining {
			state = healthv1.HealthCheckResponse_SERVING
			if v.IsLeader {
				leaderState = state
			}
		}
		s.setHealth(state)
		s.health.SetServingStatus(record.HealthLeader, leaderState)
		select {
		case <-changed:
		case <-s.draining:
			s.health.Shutdown() // NOT_SERVING for good
			return
		case <-done:
			return
		}
	}
}

func (s *Server) setHealth(state healthv1.HealthCheckResponse_ServingStatus) {
	for _, name := range []string{"", logv1.Log_ServiceDesc.ServiceName, logv1.Topics_ServiceDesc.ServiceName, nodev1.Node_ServiceDesc.ServiceName} {
		s.health.SetServingStatus(name, state)
	}
}

// view returns the replica's view, with Draining set if this server is draining.
func (s *Server) view() replica.View {
	v := s.replica.View()
	v.Draining = v.Draining || wait.IsClosed(s.draining)
	return v
}

// SetDraining announces, through health and WatchCluster, that this node is about to stop. The server
// still answers requests.
func (s *Server) SetDraining() {
	s.drainOnce.Do(func() {
		close(s.draining)
		s.health.Shutdown()
	})
}

// beginStop refuses new calls, and tells the open streams to end.
func (s *Server) beginStop() {
	s.SetDraining()
	s.stopOnce.Do(func() { close(s.stopping) })
}

// Drain stops the server gracefully. It refuses new connections, and answers new calls with DRAINING.
// Running calls finish, and streams end after the work that they have begun. When ctx ends, Drain cuts off
// the remaining calls.
func (s *Server) Drain(ctx context.Context) error {
	s.beginStop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.grpc.Drain()
	}()
	var err error
	select {
	case <-done:
	case <-ctx.Done():
		err = fmt.Errorf("drain: calls cut off: %w", context.Cause(ctx))
		s.grpc.Close()
		<-done
	}
	s.progress.readIndexCalls.Close()
	s.goroutines.Wait()
	return err
}

// Close cuts off all connections and calls. It waits until no handler runs.
func (s *Server) Close() error {
	s.beginStop()
	s.grpc.Close()
	s.progress.readIndexCalls.Close()
	s.goroutines.Wait()
	return nil
}

// SetRates changes the rate limits of each principal.
func (s *Server) SetRates(r throttle.Rates) { s.rates.Set(r) }

// address returns the RPC address of the node with that id, or "" if it is unknown.
func (s *Server) address(id string) string {
	if id == "" {
		return ""
	}
	return s.cfg.Addresses(id)
}

// checkLeader returns NotLeader unless this node leads and has applied an entry of its own term.
func (s *Server) checkLeader() error {
	v := s.replica.View()
	if v.IsLeader {
		return nil
	}
	leader := v.LeaderID
	if leader == s.cfg.NodeID {
		leader = "" // elected, but not yet ready to serve as leader
	}
	return apierr.NotLeader{Leader: leader, Address: s.address(leader), Term: v.Term}
}
