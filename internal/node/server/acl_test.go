package server_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// policyRig is a server with a policy.
type policyRig struct {
	*rig
	authz *authz.Authorizer
	file  string
	log   *testutil.Log
	reg   *prometheus.Registry
}

func startWithPolicy(t testing.TB, policy string, tweak ...func(*server.Config)) *policyRig {
	t.Helper()
	p := &policyRig{file: filepath.Join(t.TempDir(), "policy.csv"), log: new(testutil.Log), reg: prometheus.NewRegistry()}
	require.NoError(t, os.WriteFile(p.file, []byte(policy), 0o600))
	a, err := authz.Open(authz.Options{Files: authz.Files{Policy: p.file}})
	require.NoError(t, err)
	p.authz = a
	p.rig = start(t, append(tweak, func(c *server.Config) {
		c.Authz, c.Registerer = a, p.reg
		c.Logger = hclog.New(&hclog.LoggerOptions{Output: p.log, Level: hclog.Debug})
	})...)
	return p
}

func (p *policyRig) reload(policy string) {
	p.t.Helper()
	require.NoError(p.t, os.WriteFile(p.file, []byte(policy), 0o600))
	require.NoError(p.t, p.authz.Reload())
}

func (p *policyRig) as(name string) logv1.LogClient {
	return logv1.NewLogClient(p.dial(tlsconf.RoleClient, name))
}

func requireDenied(t *testing.T, err error, parts ...string) {
	t.Helper()
	require.Equal(t, codes.PermissionDenied, status.Code(err), "%v", err)
	for _, part := range parts {
		require.ErrorContains(t, err, part)
	}
}

const aliceAndBob = "p, alice, *, produce\np, alice, *, consume\np, bob, *, produce\np, bob, *, consume\np, p1, *, impersonate\n"

func TestAPolicyAllowsAndDeniesCalls(t *testing.T) {
	p := startWithPolicy(t, "p, alice, *, produce\np, bob, *, consume\np, p1, *, impersonate\n")
	_, err := p.as("alice").Produce(ctxOf(t), &logv1.ProduceRequest{})
	require.NoError(t, err)
	_, err = p.as("bob").Produce(ctxOf(t), &logv1.ProduceRequest{})
	requireDenied(t, err, "bob may not produce")
	_, err = p.as("bob").Consume(ctxOf(t), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = p.as("alice").Consume(ctxOf(t), &logv1.ConsumeRequest{})
	requireDenied(t, err, "alice may not consume")

	_, err = p.proxyFor("p1", "bob").FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", WithHoles: true})
	require.NoError(t, err)
	_, err = p.proxyFor("p1", "alice").FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", WithHoles: true})
	requireDenied(t, err, "alice, calling through p1, may not consume")
	_, err = p.proxyFor("p2", "bob").FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", WithHoles: true})
	requireDenied(t, err, "p2 may not impersonate")
	stream, err := p.proxyFor("p1", "bob").Append(ctxOf(t))
	require.NoError(t, err)
	_, err = stream.Recv()
	requireDenied(t, err, "bob, calling through p1, may not produce")
}

// The rights of open streams are checked again after a reload, and only then.
func TestStreamsEndWhenTheirCallerLosesItsRight(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob)
	p.put("one")
	type stream struct {
		// next returns nil if the stream goes on, that is, if it gets a response about another record.
		next func() error
	}
	produceOn := func(name string) stream {
		s, err := p.as(name).ProduceStream(ctxOf(t))
		require.NoError(t, err)
		return stream{func() error {
			_ = s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(name)}}) // Recv returns the error
			_, err := s.Recv()
			return err
		}}
	}
	appendOn := func(name string) stream {
		s, err := p.proxyFor("p1", name).Append(ctxOf(t))
		require.NoError(t, err)
		return stream{func() error {
			_ = s.Send(batch(0, "a"))
			_, err := s.Recv()
			return err
		}}
	}
	consumeOn := func(name string) stream {
		s, err := p.as(name).ConsumeStream(ctxOf(t), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		return stream{func() error {
			p.put("more")
			_, err := s.Recv()
			return err
		}}
	}
	fetchOn := func(name string) stream {
		s, err := p.proxyFor("p1", name).FetchTopicStream(ctxOf(t), &nodev1.FetchRequest{Topic: "default", HeartbeatMs: 10, WithHoles: true})
		require.NoError(t, err)
		return stream{func() error { _, err := s.Recv(); return err }}
	}
	open := func(name string) map[string]stream {
		return map[string]stream{
			"ProduceStream": produceOn(name), "Append": appendOn(name), "ConsumeStream": consumeOn(name), "FetchStream": fetchOn(name),
		}
	}
	alice, bob := open("alice"), open("bob")
	for range 3 {
		for name, s := range alice {
			require.NoError(t, s.next(), name)
		}
		for name, s := range bob {
			require.NoError(t, s.next(), name)
		}
		p.reload(aliceAndBob + "p, carol, *, produce\n") // changes nothing for alice and bob
	}
	p.reload("p, alice, *, produce\np, alice, *, consume\np, p1, *, impersonate\n")
	for name, s := range bob {
		var err error
		for range 10_000 { // messages that were in flight may still arrive
			if err = s.next(); err != nil {
				break
			}
		}
		requireDenied(t, err, "bob", "may not")
		_ = name
	}
	for name, s := range alice {
		require.NoError(t, s.next(), "%s of alice, whose rights are unchanged", name)
	}
}

// A read that has waited returns no record that arrived after its caller lost the right.
func TestAWaitingReadIsAuthorizedAgain(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob)
	p.becomeFollower()         // a follower waits; a leader would respond that there is no such position
	got := make(chan error, 1) // buffered, so that the goroutine never blocks
	go func() {
		_, err := p.proxyFor("p1", "bob").FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", MinPosition: 1, WaitMs: 20_000, WithHoles: true})
		got <- err
	}()
	require.Eventually(t, func() bool { return p.waiting() == 1 }, 20*time.Second, 5*time.Millisecond)
	p.reload("p, alice, *, consume\np, p1, *, impersonate\n")
	p.put("too late for bob")
	requireDenied(t, <-got, "bob, calling through p1, may not consume")
}

// Streams also end when their proxy loses the permission to impersonate.
func TestStreamsEndWhenTheirProxyMayNotImpersonate(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob)
	s, err := p.proxyFor("p1", "alice").FetchTopicStream(ctxOf(t), &nodev1.FetchRequest{Topic: "default", HeartbeatMs: 10, WithHoles: true})
	require.NoError(t, err)
	_, err = s.Recv()
	require.NoError(t, err)
	p.reload("p, alice, *, consume\n")
	for err == nil {
		_, err = s.Recv()
	}
	requireDenied(t, err, "p1 may not impersonate")
}

// A submitted batch is acknowledged before its stream ends, so no appended batch is reported as refused.
func TestSubmittedBatchesAreAcknowledgedBeforeADenial(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob)
	p.hold()
	s, err := p.proxyFor("p1", "bob").Append(ctxOf(t))
	require.NoError(t, err)
	for i := range 3 {
		require.NoError(t, s.Send(batch(uint64(i), "a")))
	}
	taken := []*pendingBatch{<-p.arrived, <-p.arrived, <-p.arrived}
	p.reload("p, alice, *, produce\np, p1, *, impersonate\n")
	require.Eventually(t, func() bool { return len(p.log.With("denied", "bob")) == 1 }, 20*time.Second, 5*time.Millisecond)
	require.NoError(t, s.Send(batch(3, "a")))
	for i, b := range taken {
		p.settle(b, nil)
		ack, err := s.Recv()
		require.NoError(t, err)
		require.Equal(t, uint64(i), ack.GetFirstSequence())
	}
	_, err = s.Recv()
	requireDenied(t, err, "bob, calling through p1, may not produce")
	require.Equal(t, 3, p.count(), "a batch was submitted after the rules had changed")
}

// The stream of a reader that does not read also ends, and soon.
func TestAStuckReaderIsCutOff(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob) // with a send timeout of half a minute
	for range 64 {
		p.put(strings.Repeat("x", 64<<10))
	}
	narrow := p.dial(tlsconf.RoleClient, "bob", grpc.WithStaticStreamWindowSize(64<<10)) // a larger window might hold all records
	s, err := logv1.NewLogClient(narrow).ConsumeStream(ctxOf(t), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = s.Recv()
	require.NoError(t, err)
	p.reload("p, alice, *, consume\n")
	require.Eventually(t, func() bool { return len(p.log.With("denied", "bob")) == 1 }, 20*time.Second, 5*time.Millisecond)
	// The handler returns although the client does not read, and long before the send timeout.
	require.Eventually(t, func() bool { return handled(t, p.reg, "ConsumeStream", "PermissionDenied") == 1 }, 20*time.Second, 5*time.Millisecond)
	for err == nil {
		_, err = s.Recv()
	}
	requireDenied(t, err, "bob may not consume")
}

func TestAuditNamesCertificateAndPrincipal(t *testing.T) {
	p := startWithPolicy(t, "p, alice, *, produce\np, p1, *, impersonate\np, ops, *, admin\np, n2, *, join\n")
	_, err := p.proxyFor("p1", "mallory").FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", WithHoles: true})
	requireDenied(t, err)
	require.Len(t, p.log.With("[WARN]", "audit: denied", "method=/node.v1.Node/FetchTopic", "/proxy/p1", "principal=mallory", "may not consume"), 1)
	_, err = p.as("alice").Consume(ctxOf(t), &logv1.ConsumeRequest{})
	requireDenied(t, err)
	require.Len(t, p.log.With("audit: denied", "/client/alice", "principal=alice"), 1)
	as := metadata.AppendToOutgoingContext(ctxOf(t), "logd-original-principal", "root")
	_, err = p.as("alice").Consume(as, &logv1.ConsumeRequest{})
	requireDenied(t, err)
	require.Len(t, p.log.With("audit: denied", "/client/alice", "principal=root"), 1)

	two := metadata.AppendToOutgoingContext(ctxOf(t), "logd-original-principal", "a", "logd-original-principal", "b")
	_, err = nodev1.NewNodeClient(p.dial(tlsconf.RoleProxy, "p1")).FetchTopic(two, &nodev1.FetchRequest{Topic: "default", WithHoles: true})
	requireDenied(t, err)
	require.Len(t, p.log.With("audit: denied", "/proxy/p1", "exactly one name is needed"), 1)

	_, err = nodev1.NewNodeClient(p.dial(tlsconf.RoleAdmin, "ops")).RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
	require.NoError(t, err)
	require.Len(t, p.log.With("[INFO]", "audit: allowed", "RemovePeer", "/admin/ops", "principal=ops"), 1)
	_, err = nodev1.NewNodeClient(p.dial(tlsconf.RoleStorage, "n2")).Join(ctxOf(t), &nodev1.JoinRequest{Id: otherID})
	require.NoError(t, err)
	require.Len(t, p.log.With("audit: allowed", "Join", "/storage/n2"), 1)
	_, err = p.as("alice").Produce(ctxOf(t), &logv1.ProduceRequest{})
	require.NoError(t, err)
	require.Empty(t, p.log.With("audit: allowed", "Produce"), "allowed produce calls are not audited")
}

// A caller that is refused ten thousand times neither fills the disk nor hides other callers' lines.
func TestAuditIsBounded(t *testing.T) {
	p := startWithPolicy(t, "p, ops, *, admin\n")
	mallory := p.as("mallory")
	began := time.Now()
	for range 500 {
		_, err := mallory.Produce(ctxOf(t), &logv1.ProduceRequest{})
		requireDenied(t, err)
	}
	_, err := p.as("bob").Produce(ctxOf(t), &logv1.ProduceRequest{})
	requireDenied(t, err)
	windows := int(time.Since(began)/time.Second) + 2
	require.LessOrEqual(t, len(p.log.With("audit: denied", "mallory")), 5*windows)
	require.Len(t, p.log.With("audit: denied", "bob"), 1)
	_, err = nodev1.NewNodeClient(p.dial(tlsconf.RoleAdmin, "ops")).RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
	require.NoError(t, err)
	require.Len(t, p.log.With("audit: allowed", "ops"), 1)
}

// Calls and streams that arrive during a reload are decided by the old rules or by the new ones. A stream
// that the new rules refuse does not go on under the old ones.
func TestCallsRaceReloads(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob)
	p.put("one")
	ctx, cancel := context.WithCancel(ctxOf(t))
	var wg sync.WaitGroup
	for i := range 4 {
		c := p.as([]string{"alice", "bob"}[i%2])
		wg.Go(func() {
			for ctx.Err() == nil {
				s, err := c.ConsumeStream(ctx, &logv1.ConsumeRequest{})
				for err == nil {
					_, err = s.Recv()
				}
				if code := status.Code(err); code != codes.PermissionDenied && code != codes.Canceled || i%2 == 0 && code != codes.Canceled {
					t.Errorf("%d: %v", i, err)
					return
				}
			}
		})
	}
	for i := range 60 {
		p.reload(aliceAndBob + fmt.Sprintf("p, u%d, *, consume\n", i))
		p.put("more")
		p.reload("p, alice, *, consume\n")
	}
	// After the last reload, bob may not read any more.
	denied, err := p.as("bob").ConsumeStream(ctx, &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = denied.Recv()
	requireDenied(t, err)
	cancel()
	wg.Wait()
}

func TestNarrowingAProxyEndsOnlyTheStreamsOfOtherPrincipals(t *testing.T) {
	p := startWithPolicy(t, aliceAndBob)
	follow := func(principal string) nodev1.Node_FetchTopicStreamClient {
		s, err := p.proxyFor("p1", principal).FetchTopicStream(ctxOf(t), &nodev1.FetchRequest{Topic: "default", HeartbeatMs: 10, WithHoles: true})
		require.NoError(t, err)
		_, err = s.Recv()
		require.NoError(t, err)
		return s
	}
	alice, bob := follow("alice"), follow("bob")
	p.reload(strings.Replace(aliceAndBob, "*, impersonate", "alice, impersonate.as", 1))
	var err error
	for err == nil {
		_, err = bob.Recv()
	}
	requireDenied(t, err, "p1 may not impersonate bob")
	p.put("afterwards")
	for {
		got, err := alice.Recv()
		require.NoError(t, err)
		if strings.Contains(got.String(), "afterwards") {
			return
		}
	}
}
