package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/health"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/cluster"
	"github.com/logd-io/logd/internal/node/server/produce"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/process/telemetry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Server serves a node's RPC port. Serve runs it; Drain and Close end it.
type Server struct {
	replica  cluster.State
	grpc     *rpcserver.Server
	creds    *serverCreds
	clients  clients
	rates    *throttle.Throttle
	streams  *call.Supervisor
	progress *progress.Tracker
	health   *health.Server

	draining  chan struct{} // closed by SetDraining; views and health then report draining
	drainOnce sync.Once
}

// New returns a server. It handles no calls until Serve.
func New(cfg Config) (*Server, error) {
	cfg.setDefaults()
	lacksStorage := cfg.Replica == nil || cfg.Log == nil || cfg.Promises == nil
	lacksTransport := cfg.TLS == nil || cfg.RaftConn == nil
	switch {
	case lacksStorage, lacksTransport:
		return nil, errors.New("server: Replica, Log, Promises, TLS and RaftConn are needed")
	case cfg.MaxRecordBytes < 0 || cfg.MaxRecordBytes > MaxRecordBytes:
		return nil, fmt.Errorf("server: records of %d bytes, at most %d", cfg.MaxRecordBytes, MaxRecordBytes)
	}
	s := &Server{
		replica: cfg.Replica, health: health.NewServer(), draining: make(chan struct{}),
		clients:  clients{self: cfg.NodeID, replica: cfg.Replica, logger: cfg.Logger},
		streams:  call.NewSupervisor(cfg.Authz, cfg.SendTimeout, cfg.Logger),
		progress: progress.New(cfg.NodeID, cfg.Replica, cfg.Log, cfg.ReadIndex, cfg.Logger),
	}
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
	s.creds = newServerCreds(&cfg, conns)
	table, err := s.register(&cfg)
	if err != nil {
		return nil, err
	}
	s.grpc = rpcserver.New(rpcserver.Config{
		Services: table, Handshake: s.creds.accept, HandshakeTimeout: cfg.HandshakeTimeout,
		Opened: func(conn *rpcserver.Conn) (closed func()) {
			if conn.AuthInfo().(peerInfo).identity.IsEnrolled() {
				return closeAtExpiry(conn, cfg.Logger)
			}
			return s.clients.track(conn)
		},
		MaxStreams: int(cfg.MaxConcurrentStreams), MaxMessageBytes: produce.MaxMessage, MaxHeaderBytes: maxHeaderBytes,
		MaxMessageBytesOf: map[string]int{
			nodev1.Node_Append_FullMethodName: produce.MaxKafkaMessage, nodev1.Node_AppendKafka_FullMethodName: produce.MaxKafkaMessage,
			nodev1.Mirror_Copy_FullMethodName: maxCopyBytes,
		},
		StreamWindow: streamWindowBytes, ConnWindow: connWindowBytes,
		PingTime: pingTime, PingTimeout: pingTimeout, MinPingInterval: minPingInterval,
		MaxAge: cfg.ConnectionAge, AgeGrace: ageGrace, Workers: streamWorkers,
		Account:   func(info credentials.AuthInfo) *membudget.Account { return accountOf(memory, info) },
		CallBytes: membudget.CallBytes, IsEssential: isEssential,
		ProduceStreams: []string{logv1.Log_ProduceStream_FullMethodName, logv1.Topics_ProduceStream_FullMethodName, logv1.Topics_ProduceBatchStream_FullMethodName},
		MaxUnreadBytes: rpcserver.MaxUnreadBytes,
	})
	s.setHealth(healthv1.HealthCheckResponse_NOT_SERVING)
	s.health.SetServingStatus(record.HealthLeader, healthv1.HealthCheckResponse_NOT_SERVING)
	return s, nil
}

// register returns the table of all methods, inside their interceptors.
func (s *Server) register(cfg *Config) (*services.Table, error) {
	own := []grpc.ServiceDesc{logv1.Log_ServiceDesc, logv1.Topics_ServiceDesc, logv1.Jobs_ServiceDesc, logv1.Keys_ServiceDesc, logv1.Groups_ServiceDesc,
		logv1.Transactions_ServiceDesc,
		nodev1.Node_ServiceDesc, nodev1.Mirror_ServiceDesc, nodev1.Kafka_ServiceDesc}
	g := &gate{
		guard: call.NewGuard(cfg.Authz, cfg.Replica.Topics(), cfg.Logger.Named("audit"), cfg.Registerer), rates: s.rates, streams: s.streams,
		errors: call.Errors{Address: cfg.address, Catalog: cfg.Replica.Topics(), Logger: cfg.Logger}, readers: cfg.Readers, clusterID: s.progress.ClusterID,
		access: telemetry.NewAccessLog(cfg.Logger.Named("access")), logger: cfg.Logger,
	}
	unary := []grpc.UnaryServerInterceptor{g.interceptUnary}
	stream := []grpc.StreamServerInterceptor{g.interceptStream}
	if cfg.Registerer != nil {
		calls, err := telemetry.ServerCalls(cfg.Registerer, append(own,
			healthv1.Health_ServiceDesc, reflectionv1.ServerReflection_ServiceDesc, reflectionv1alpha.ServerReflection_ServiceDesc)...)
		if err != nil {
			return nil, err
		}
		unary = append([]grpc.UnaryServerInterceptor{calls.UnaryServer}, unary...)
		stream = append([]grpc.StreamServerInterceptor{calls.StreamServer}, stream...)
	}
	stream = append([]grpc.StreamServerInterceptor{refuseRemoved}, stream...)
	table := services.New(services.Config{Codec: call.Codec{}, Unary: unary, Stream: stream, Stats: cfg.Tracing.ServerStats()})
	handlers := routes(cfg, s.streams, s.progress, g.errors, s.draining)
	for _, desc := range own {
		if err := handlers.register(table, desc); err != nil {
			return nil, err
		}
	}
	registerRemoved(table)
	healthv1.RegisterHealthServer(table, probedHealth{s.health, s.progress})
	reflection.Register(table)
	return table, nil
}

// Serve accepts connections on lis until Drain or Close, and then returns nil. It closes lis.
func (s *Server) Serve(lis net.Listener) error {
	done := make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() { s.followReadiness(done) })
	watch.Go(func() { s.clients.followLeader(done) })
	err := s.grpc.Serve(netlimit.Listener{Listener: lis, PendingConns: s.creds.conns.unidentified, Handshakes: s.creds.turns})
	close(done)
	watch.Wait()
	return err
}

// followReadiness updates the health status whenever the replica's view changes.
func (s *Server) followReadiness(done <-chan struct{}) {
	for {
		// Take the channel before the view. A change between the two would otherwise leave the status stale.
		changed := s.replica.Changes()
		state, leaderState := healthv1.HealthCheckResponse_NOT_SERVING, healthv1.HealthCheckResponse_NOT_SERVING
		v := s.replica.View()
		isDraining := v.Draining || wait.IsClosed(s.draining)
		if v.Ready && v.EmptyLog == "" && !isDraining {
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
			s.health.Shutdown() // NOT_SERVING permanently
			return
		case <-done:
			return
		}
	}
}

func (s *Server) setHealth(state healthv1.HealthCheckResponse_ServingStatus) {
	for _, name := range []string{"", logv1.Log_ServiceDesc.ServiceName, logv1.Topics_ServiceDesc.ServiceName, logv1.Jobs_ServiceDesc.ServiceName,
		logv1.Keys_ServiceDesc.ServiceName, logv1.Groups_ServiceDesc.ServiceName, logv1.Transactions_ServiceDesc.ServiceName,
		nodev1.Node_ServiceDesc.ServiceName} {
		s.health.SetServingStatus(name, state)
	}
}

// SetDraining announces, through health and WatchCluster, that this node is about to stop. The server
// still handles requests.
func (s *Server) SetDraining() {
	s.drainOnce.Do(func() {
		close(s.draining)
		s.health.Shutdown()
	})
}

// Drain stops the server gracefully. It accepts no more connections, and refuses new calls with DRAINING.
// Running calls finish, and streams end after the work that they have begun. When ctx ends, Drain cuts off
// the remaining calls.
func (s *Server) Drain(ctx context.Context) error {
	s.SetDraining()
	// End the streams first. The drain waits for every call, and a reader at the tail would never finish.
	s.streams.Stop()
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
	s.progress.Close()
	s.streams.Wait()
	return err
}

// Close cuts off all connections and calls. It waits until no handler runs.
func (s *Server) Close() error {
	s.SetDraining()
	s.streams.Stop()
	s.grpc.Close()
	s.progress.Close()
	s.streams.Wait()
	return nil
}

// SetRates changes the rate limits of each principal.
func (s *Server) SetRates(r throttle.Rates) { s.rates.Set(r) }
