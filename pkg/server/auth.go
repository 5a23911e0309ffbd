package server

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"net/url"
	"path"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/logd-io/logd/internal/limits/throttle"
	"github.com/logd-io/logd/internal/observe/loglimit"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/telemetry"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// maxPrincipal limits the bytes of the principal that a proxy claims.
const maxPrincipal = 2048

// caller is the identity on a request's connection, and the principal that the request is for.
type caller struct {
	identity tlsconf.Identity
	// principal is the client for which a proxy makes the call. For other callers it is the name in the
	// certificate.
	principal string
	grant     authz.Grant
	rates     *throttle.Throttle // limits the principal's rates; nil: no limits apply
	connected time.Time          // when its connection was opened
}

// principalHash returns the hash of the principal and of the role and name in the caller's certificate.
// A producer id belongs to one such hash.
func (c caller) principalHash() uint64 {
	return hashNames(c.principal, string(c.identity.Role), c.identity.Name)
}

// hashNames returns a number for the names. The replicated state keeps such numbers, so they may not change.
func hashNames(names ...string) uint64 {
	h := sha256.New()
	for _, s := range names {
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s))))
		h.Write([]byte(s))
	}
	return binary.BigEndian.Uint64(h.Sum(nil))
}

type callerKey struct{}

func callerOf(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

// admit decides whether a request may go on, and puts its caller into the context.
func (s *Server) admit(ctx context.Context, method string) (context.Context, error) {
	p, ok := peer.FromContext(ctx)
	if !ok {
		return nil, apierr.Unauthenticated{Why: "no connection"}
	}
	info, ok := p.AuthInfo.(peerInfo)
	if !ok {
		return nil, apierr.Unauthenticated{Why: "no certificate"}
	}
	id := info.identity
	by := caller{identity: id, principal: id.Name, connected: info.opened}
	authzCaller := authz.Caller{Role: string(id.Role), Name: id.Name}
	if claimed := metadata.ValueFromIncomingContext(ctx, record.MetadataPrincipal); len(claimed) > 0 {
		name, err := principalOf(claimed)
		if err != nil && id.Role == tlsconf.RoleProxy {
			return nil, s.deny(by, method, err)
		}
		by.principal, authzCaller.Principal, authzCaller.Proxied = name, name, true
	}
	grant, err := s.authz.Check(authzCaller, method)
	if err != nil {
		return nil, s.deny(by, method, err)
	}
	by.grant = grant
	if authz.IsPublic(method) {
		return context.WithValue(ctx, callerKey{}, by), nil
	}
	if wait.IsClosed(s.stopping) {
		return nil, apierr.Draining{}
	}
	if authzCaller.Proxied {
		if err := s.checkProxyCluster(ctx, by, method); err != nil {
			return nil, err
		}
	}
	// A proxy's own calls, such as watching the cluster, do not count against its clients' rate limits. Peers and
	// operators have no rate limits, because they must get through especially under load.
	if id.Role == tlsconf.RoleClient || authzCaller.Proxied {
		by.rates = s.rates
		if err := by.rates.Call(by.principal); err != nil {
			return nil, s.toAPIError(err)
		}
	}
	if authz.IsAudited(method) {
		s.audit.allowed(by, method)
	}
	return context.WithValue(ctx, callerKey{}, by), nil
}

// checkProxyCluster refuses a call that a proxy meant for another cluster. All nodes of that cluster may have been
// wiped, and this cluster started at their addresses. This cluster lacks the records that the proxy's clients wrote,
// and must not receive their new ones. The proxy tries another node, as it does when a node is not ready.
func (s *Server) checkProxyCluster(ctx context.Context, by caller, method string) error {
	wantIDs := metadata.ValueFromIncomingContext(ctx, record.MetadataCluster)
	if len(wantIDs) == 0 {
		return nil // an older proxy, or one that knows of no cluster yet
	}
	clusterID := s.view().ClusterID
	if clusterID == "" || slices.Contains(wantIDs, clusterID) {
		return nil
	}
	if _, ok := s.wrongClusterLog.Allow(loglimit.Rule{Period: time.Minute, Burst: 1}, struct{}{}); ok {
		s.logger.Warn("calls for another cluster are refused; restart the proxy if its clients should use this cluster",
			"proxy", by.identity.Name, "method", method, "meant", wantIDs[0], "cluster", clusterID)
	}
	return apierr.Draining{}
}

// principalOf returns the principal that a proxy claims. There must be exactly one.
func principalOf(claimed []string) (string, error) {
	if len(claimed) != 1 || claimed[0] == "" || len(claimed[0]) > maxPrincipal {
		return "", apierr.PermissionDenied{Why: record.MetadataPrincipal + ": exactly one name is needed"}
	}
	// Characters that a header cannot hold are percent-encoded.
	name, err := url.PathUnescape(claimed[0])
	if err != nil {
		return "", apierr.PermissionDenied{Why: record.MetadataPrincipal + ": not percent-encoded"}
	}
	return name, nil
}

// deny audits a denial and returns the error for the caller.
func (s *Server) deny(by caller, method string, err error) error {
	s.audit.denied(by, method, err)
	return apierr.PermissionDenied{Why: err.Error()}
}

// grantWatch keeps checking the grant of an open stream.
type grantWatch struct {
	s  *Server
	by caller
}

// changed returns a channel that is closed when the access rules have changed since the grant was last checked.
func (g *grantWatch) changed() <-chan struct{} { return g.by.grant.Changed() }

// renew renews the grant. It returns the refusal if the stream may not go on.
func (g *grantWatch) renew() error {
	grant, err := g.s.authz.Renew(g.by.grant)
	if err != nil {
		return g.s.deny(g.by, g.by.grant.Method(), err)
	}
	g.by.grant = grant
	return nil
}

// recheckGrant refuses a read whose caller has lost the right while the read waited.
func (s *Server) recheckGrant(by caller) error {
	watch := grantWatch{s, by}
	if wait.IsClosed(watch.changed()) {
		return watch.renew()
	}
	return nil
}

func (s *Server) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (resp any, err error) {
	if s.access.IsEnabled() {
		defer s.logAccess(&ctx, info.FullMethod, time.Now(), &err)
	}
	admitted, err := s.admit(ctx, info.FullMethod)
	if err != nil {
		return nil, err
	}
	ctx = admitted
	if s.cfg.Readers.begin(info.FullMethod) {
		defer s.cfg.Readers.endUnary()
	}
	resp, err = next(ctx, req)
	if err != nil {
		return nil, s.status(info.FullMethod, callerOf(ctx).redact(err))
	}
	return resp, nil
}

// logAccess writes the access log's line for a call that has ended. A refused call is logged under the
// certificate's name.
func (s *Server) logAccess(ctx *context.Context, method string, begin time.Time, err *error) {
	by := callerOf(*ctx).principal
	if p, ok := peer.FromContext(*ctx); ok && by == "" {
		if info, ok := p.AuthInfo.(peerInfo); ok {
			by = info.identity.Name
		}
	}
	s.access.Log(telemetry.Call{Method: path.Base(method), Code: telemetry.CodeOf(*err), Took: time.Since(begin), Principal: by})
}

func (s *Server) interceptStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	ctx := ss.Context()
	if s.access.IsEnabled() {
		defer s.logAccess(&ctx, info.FullMethod, time.Now(), &err)
	}
	admitted, err := s.admit(ctx, info.FullMethod)
	if err != nil {
		return err
	}
	ctx = admitted
	if s.cfg.Readers.begin(info.FullMethod) {
		defer s.cfg.Readers.endStream()
	}
	ss = &callerStream{ServerStream: ss, ctx: ctx}
	if authz.IsPublic(info.FullMethod) {
		return s.runUntilStop(func() error { return next(srv, ss) })
	}
	if err := next(srv, ss); err != nil {
		return s.status(info.FullMethod, callerOf(ctx).redact(err))
	}
	return nil
}

// runUntilStop runs a library's stream handler, and ends the stream when the server stops. A health watch would
// otherwise last until its client leaves, and hold up a drain.
func (s *Server) runUntilStop(handler func() error) error {
	done := make(chan error, 1) // buffered, because this function may return without receiving
	s.goroutines.Go(func() { done <- handler() })
	select {
	case err := <-done:
		return err
	case <-s.stopping:
		return apierr.Draining{}
	}
}

// callerStream is a stream whose context knows the caller.
type callerStream struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // the Context method returns this field
}

func (s *callerStream) Context() context.Context { return s.ctx }

// wrapStream returns the stream with c as its caller, so that the stream ends when c loses its grant.
func (c caller) wrapStream(stream grpc.ServerStream) grpc.ServerStream {
	return &callerStream{ServerStream: stream, ctx: context.WithValue(stream.Context(), callerKey{}, c)}
}
