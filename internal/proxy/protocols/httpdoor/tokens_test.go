package httpdoor_test

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestTokensOverGRPCAndHTTP(t *testing.T) {
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })
	for _, kind := range []string{"plaintext", "public", "mutual", "balancer"} {
		for name, test := range map[string]func(tokenListener){"identity": testTokenIdentity, "limits": testTokenLimits, "revocation": testTokenRevocation} {
			t.Run(kind+"/"+name, func(t *testing.T) { test(startTokenListener(fixture{t, c}, kind, kind+"-"+name)) })
		}
	}
}

// tokenListener is a proxy on which each principal's name is also its token. A principal may have three connections.
type tokenListener struct {
	proxyClient
	tls   *tls.Config
	topic string
}

func writeTokens(t *testing.T, file string, principals ...string) {
	text := ""
	for _, name := range principals {
		text += fmt.Sprintf("%x %s\n", sha256.Sum256([]byte(name)), name)
	}
	testutil.ReplaceFile(t, file, text)
}

func startTokenListener(w fixture, kind, topic string) tokenListener {
	l := tokenListener{topic: topic}
	l.proxyClient = w.start(func(c *config.Proxy) {
		c.Listener.TokenFile, c.Limits.MaxConnections = filepath.Join(w.TempDir(), "tokens"), 6
		writeTokens(w.T, c.Listener.TokenFile, "client", "admin", "stranger")
		switch kind {
		case "plaintext":
			c.Listener.AllowPlaintext = true
		case "public":
			c.Listener.TLS, l.tls = config.TLS{CertFile: c.Upstream.TLS.CertFile, KeyFile: c.Upstream.TLS.KeyFile}, w.tls("")
		case "mutual":
			c.Listener.TLS, l.tls = c.Upstream.TLS, w.tls("")
		case "balancer":
			c.Listener.TLS, l.tls = c.Upstream.TLS, w.tls("", "h2", "http/1.1")
		}
		require.NoError(w, c.Validate())
	})
	if l.tls != nil {
		l.proxyClient = l.withTLS(w.tls(""))
	}
	return l
}

func (l tokenListener) dial(token string) *client.Client {
	c, err := client.Dial(l.Addr(), l.tls, client.WithToken(token))
	require.NoError(l.t, err)
	l.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (l tokenListener) reflect(c *client.Client) error {
	stream, err := reflectionv1.NewServerReflectionClient(c.Conn()).ServerReflectionInfo(l.t.Context())
	if err == nil {
		_ = stream.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: new(reflectionv1.ServerReflectionRequest_ListServices)}) // Recv has the error
		_, err = stream.Recv()
	}
	return err
}

func testTokenIdentity(l tokenListener) {
	t, shared := l.t, l.dial("")
	produce := func(token string) (uint64, error) {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+token, "logd-request-id", l.topic)
		resp, err := logv1.NewTopicsClient(shared.Conn()).Produce(ctx, &logv1.TopicProduceRequest{Topic: l.topic, Record: &logv1.Record{Value: []byte("a")}})
		return resp.GetOffset(), err
	}
	// A request id belongs to its principal, also where principals share a connection.
	for i, token := range []string{"client", "admin", "client"} {
		offset, err := produce(token)
		require.NoError(t, err)
		require.EqualValues(t, i%2, offset)
	}
	records := "/v1/topics/" + l.topic + "/records"
	l.post(records, "a", "Authorization: Bearer admin", "Idempotency-Key: "+l.topic).expect(200, `"offset":1`)
	l.awaitAdminLine("/metrics", "logproxy_forward_sessions 2")
	for token, want := range map[string]string{"": "no token", "guess": "token is wrong", "stranger": "may not produce"} {
		_, err := produce(token)
		require.ErrorContains(t, err, want)
	}
	l.get(records).expect(401, "no token")
	l.awaitAdminLine("/metrics", `logproxy_requests_total\{code="Unauthenticated",.*\} 2`)
	require.Equal(t, codes.Unauthenticated, status.Code(l.reflect(shared)))
	require.NoError(t, l.reflect(l.dial("client\r\n")))
	require.ErrorContains(t, l.reflect(l.dial("cli\nent")), "one word")

	byName := http.StatusOK
	if l.conf.Listener.TLS.CAFile != "" { // a browser shows a certificate by itself
		byName = http.StatusForbidden
	}
	l.get(records, "Authorization: Bearer admin", "Host: logd_1:8410").expect(byName)

	if l.tls != nil {
		l.tls = nil
		require.ErrorContains(t, l.reflect(l.dial("client")), "connected in plaintext")
	} else {
		l.tls = new(tls.Config)
		require.True(t, client.RefusedByTLS(l.reflect(l.dial("client"))))
	}
}

func testTokenLimits(l tokenListener) {
	t := l.t
	check := func(c *client.Client) error {
		_, err := healthv1.NewHealthClient(c.Conn()).Check(t.Context(), new(healthv1.HealthCheckRequest))
		return err
	}
	unfinished := l.dial("")
	for range 4 {
		_, err := unfinished.Conn().NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true}, healthv1.Health_Check_FullMethodName)
		require.NoError(t, err)
	}
	require.Equal(t, apierr.ReasonOverloaded, apierr.ReasonOf(check(unfinished)))
	for range 6 { // probes take none of the clients' connections
		require.NoError(t, check(l.dial("")))
	}
	for range 3 {
		require.NoError(t, l.reflect(l.dial("client")))
	}
	require.ErrorContains(t, l.reflect(l.dial("client")), "3 connections")
	require.NoError(t, l.reflect(l.dial("admin")))
}

func testTokenRevocation(l tokenListener) {
	t, ctx, topics := l.t, l.t.Context(), logv1.NewTopicsClient(l.dial("client").Conn())
	produces, err := topics.ProduceStream(ctx)
	require.NoError(t, err)
	require.NoError(t, produces.Send(&logv1.TopicProduceRequest{Topic: l.topic, Record: &logv1.Record{Value: []byte("a")}}))
	_, err = produces.Recv()
	require.NoError(t, err)
	tail, err := topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: l.topic})
	require.NoError(t, err)
	_, err = tail.Recv()
	require.NoError(t, err)
	queue, asAdmin, received := "/v1/topics/"+l.topic+"/queues/q", "Authorization: Bearer admin", make(chan error, 1)
	l.client.Transport.(*http.Transport).DisableKeepAlives = false // closed connections count for a moment
	l.do("PUT", queue+"?paused=true", "", asAdmin).expect(200)
	go func() {
		_, err := topics.Receive(ctx, &logv1.ReceiveRequest{Topic: l.topic, Queue: "q", WaitMs: 300_000})
		received <- err
	}()
	l.awaitBody(queue, `"waiting":1`, asAdmin)

	writeTokens(t, l.conf.Listener.TokenFile, "admin")
	_, err = l.Reload(func() (config.Proxy, error) { return l.conf, nil })
	require.NoError(t, err)
	require.ErrorContains(t, <-received, "revoked")
	_, err = tail.Recv()
	require.ErrorContains(t, err, "revoked")
	_, err = produces.Recv()
	require.Equal(t, apierr.ReasonOutcomeUnknown, apierr.ReasonOf(err))
	_, err = topics.ListTopics(ctx, new(logv1.ListTopicsRequest))
	require.Equal(t, codes.Unauthenticated, status.Code(err))
	require.NoError(t, l.reflect(l.dial("admin")))
}
