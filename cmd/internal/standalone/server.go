// Package standalone is logd serve: a durable node and its proxy in one process.
//
// The data directory is that of an ordinary node, so logd inspect reads it and logd agent can take it over. This
// package adds the file token and the folder serve. Each start checks the files in that folder and makes them again
// if necessary, so a crash needs no recovery. No file holds a path or the machine's name.
//
// The proxy reaches the node over mutual TLS on loopback, as in a cluster. Other users of the machine therefore
// cannot bypass the token.
package standalone

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/proxy"
)

// Deps holds what a server takes from its process.
type Deps struct {
	Logger   hclog.Logger
	Registry *prometheus.Registry // nil: the server makes one
	Tracing  *telemetry.Tracing   // nil: no tracing
	Build    telemetry.Build
	Token    string                       // the value of TokenVariable
	Load     func() (config.Serve, error) // reads the configuration again
}

// Server is a node and its proxy.
type Server struct {
	conf     config.Serve // as at the start
	deps     Deps
	dir      dir
	lock     io.Closer
	nodeName string
	tokens   tokenSource

	node         *agent.Agent
	proxy        *proxy.Proxy
	proxyMetrics *prometheus.Registry
	reloadNode   func() (telemetry.ReloadResult, error) // calls reloadProxy

	mu   sync.Mutex   // held during a reload, and while generated files are written
	live config.Serve // guarded by mu
}

// Open prepares the data directory and binds the ports. conf and deps.Token must have passed Check.
func Open(conf config.Serve, deps Deps) (_ *Server, err error) {
	s := &Server{conf: conf, live: conf, deps: deps, dir: dir(conf.DataDir), tokens: tokenSourceOf(conf, deps.Token), proxyMetrics: newProxyRegistry(deps.Build)}
	// The lock comes first, or a second server would rewrite the tokens and certificates of a running one.
	s.nodeName, s.lock, err = s.dir.claim()
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	if err := s.generateFiles(); err != nil {
		return nil, s.dir.explain(err)
	}
	logger := quietLogger{Logger: deps.Logger}
	s.node, err = agent.Open(nodeConfig(conf), agent.Deps{
		Logger: logger, Registry: deps.Registry, Tracing: deps.Tracing, Version: deps.Build.Version,
		Standalone: true, Listen: s.listenRPC, OpenAdmin: s.openAdmin, Load: s.reloadProxy,
	})
	if err != nil {
		return nil, err
	}
	if len(conf.Listener.JWT) > 0 && conf.ACL.Policy == "" {
		logger.Warn("there is no acl block, so whoever gets a token for the audience of a jwt block may read and write all topics")
	}
	s.proxy, err = proxy.Open(proxyConfig(conf, s.tokens, s.node.Addr()), proxy.Deps{
		Logger: logger.Named("proxy"), Registry: s.proxyMetrics, Tracing: deps.Tracing, Version: deps.Build.Version, NoAdmin: true,
		KeysDir: dir(conf.DataDir).generated(""),
	})
	if errors.Is(err, syscall.EADDRINUSE) {
		flag := "-listen"
		if errors.Is(err, proxy.ErrKafkaListen) {
			flag = "-kafka"
		}
		err = fmt.Errorf("%w: stop the program that uses it, or choose another address with %s", err, flag)
	}
	if err != nil {
		return nil, err
	}
	if conf.ACL.Policy != "" {
		for _, doubt := range agent.PolicyWarnings(nodeConfig(conf)) {
			logger.Warn(agent.PolicyWarningMessage, "policy", doubt)
		}
	}
	return s, nil
}

func (s *Server) generateFiles() error {
	if s.tokens == fromFile {
		if err := s.dir.generateToken(false); err != nil {
			return err
		}
	}
	if err := errors.Join(s.dir.publishTokens(s.tokens, s.deps.Token), s.dir.writePolicy(s.conf)); err != nil {
		return err
	}
	err := s.dir.renewCertificates(s.nodeName)
	if files.IsDiskFull(err) { // the old certificates may still be valid, and only a running node frees space
		s.deps.Logger.Error(renewalFailed, "err", err)
		return nil
	}
	return err
}

const renewalFailed = "cannot renew the internal certificates; retrying every minute"

// Run serves until ctx ends or a part fails. The proxy drains first, so that its calls in flight still reach the node.
func (s *Server) Run(ctx context.Context) error {
	// If ctx stopped the node too, the produces that the proxy is draining would fail.
	nodeCtx, stopNode := context.WithCancel(context.WithoutCancel(ctx))
	ctx, stopProxy := context.WithCancel(ctx)
	var parts sync.WaitGroup
	var nodeErr error
	parts.Go(func() {
		// Without its node, the proxy would keep the process alive and serve nothing.
		defer stopProxy()
		nodeErr = s.node.Run(nodeCtx)
	})
	var upkeep sync.WaitGroup
	upkeep.Go(func() {
		s.repeat(ctx, time.Minute, renewalFailed, func() error { return s.dir.renewCertificates(s.nodeName) })
	})
	if s.tokens == fromFile {
		upkeep.Go(func() {
			s.repeat(ctx, time.Second, "cannot reload the token; the previous one stays valid", func() error { return s.dir.publishTokens(fromFile, "") })
		})
	}
	proxyErr := s.proxy.Run(ctx)
	stopNode()
	parts.Wait()
	if nodeErr == nil { // otherwise the disk may hang, and the process has to end
		upkeep.Wait()
	}
	return errors.Join(nodeErr, proxyErr)
}

// repeat runs a task until ctx ends. It polls, because a long timer would miss a suspended machine or a corrected clock.
func (s *Server) repeat(ctx context.Context, interval time.Duration, failure string, task func() error) {
	tick := wait.NewTicker(interval)
	defer tick.Stop()
	var repeats loglimit.Repeats
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		err := task()
		s.mu.Unlock()
		if err != nil && repeats.Allow(err.Error()) {
			s.deps.Logger.Error(failure, "err", err)
		}
	}
}

// Reload reads the configuration, the files that it names and the token again. If one does not load, no setting changes.
func (s *Server) Reload() (telemetry.ReloadResult, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.dir.renewCertificates(s.nodeName); err != nil {
		s.deps.Logger.Error(renewalFailed, "err", err)
	}
	before := s.live
	result, err := s.reloadNode()
	result.Changed, _ = before.Changed(s.live)
	return result, err
}

// reloadProxy is the last step of the node's reload that can fail, so the node logs and counts the failures of both
// parts. It returns the node's new configuration. mu is held.
func (s *Server) reloadProxy() (config.Node, error) {
	next, err := s.deps.Load()
	if err != nil {
		return config.Node{}, err
	}
	if _, restart := s.live.Changed(next); len(restart) > 0 {
		return config.Node{}, &config.RestartError{Settings: restart}
	}
	if err := errors.Join(Check(next, s.deps.Token), s.dir.publishTokens(s.tokens, s.deps.Token)); err != nil {
		return config.Node{}, err
	}
	if _, err := s.proxy.Reload(func() (config.Proxy, error) { return proxyConfig(next, s.tokens, s.node.Addr()), nil }); err != nil {
		return config.Node{}, err
	}
	s.live = next
	return nodeConfig(next), nil
}

// NotReady returns the reasons why the server cannot serve. There are none if it can.
func (s *Server) NotReady() []string {
	if reasons := s.node.NotReady(); len(reasons) > 0 {
		return reasons
	}
	return s.proxy.NotReady()
}

// Follow calls f at once, and again whenever NotReady may have changed, until ctx ends.
func (s *Server) Follow(ctx context.Context, f func()) {
	var mu sync.Mutex
	inTurn := func() {
		mu.Lock()
		defer mu.Unlock()
		f()
	}
	var node sync.WaitGroup
	node.Go(func() { s.node.Follow(ctx, inTurn) })
	s.proxy.Follow(ctx, inTurn)
	node.Wait()
}

// Addr returns where clients connect: host:port, or unix:// and a path.
func (s *Server) Addr() string { return s.proxy.Addr() }

// AdminAddr returns the host:port of the admin server.
func (s *Server) AdminAddr() string { return s.node.AdminAddr() }

// TokenPlace returns the file, variable or setting that holds the tokens, or "" if clients need none.
func (s *Server) TokenPlace() string {
	switch s.tokens {
	case noToken:
		return ""
	case fromFile:
		return s.dir.file(tokenFile)
	}
	return string(s.tokens)
}

// Close ends the server without draining, and releases what Open acquired.
func (s *Server) Close() (err error) {
	if s.proxy != nil {
		err = s.proxy.Close()
	}
	if s.node != nil {
		err = errors.Join(err, s.node.Close())
	}
	return errors.Join(err, s.lock.Close())
}

// KafkaAddrs returns where Kafka's clients connect.
func (s *Server) KafkaAddrs() []string { return s.proxy.KafkaAddrs() }
