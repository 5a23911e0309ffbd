package httpdoor_test

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func enableTLS(c *config.Proxy) { c.Listener.TLS = c.Upstream.TLS }

// tls returns the configuration of a client with a certificate of that role, or without one.
func (w fixture) tls(role tlsconf.Role, protocols ...string) *tls.Config {
	conf := tlstest.Trusting(w, w.cluster.Files(tlsconf.RoleClient).CA)
	conf.NextProtos = protocols
	if role != "" {
		conf.Certificates = []tls.Certificate{tlstest.KeyPair(w, w.cluster.Files(role))}
	}
	return conf
}

func (w fixture) topics(addr string, conf *tls.Config) logv1.TopicsClient {
	return logv1.NewTopicsClient(testutil.Dial(w, addr, credentials.NewTLS(conf)))
}

func (s proxyClient) withTLS(conf *tls.Config) proxyClient {
	return s.withTransport("https://"+s.Addr(), &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: len(conf.NextProtos) == 2})
}

func testCertificatesNameTheCaller(w fixture) {
	const records = "/v1/topics/certified/records"
	s := w.start(enableTLS)
	for _, protocols := range [][]string{nil, {"http/1.1"}, {"h2", "http/1.1"}} {
		// A request id belongs to its principal, so each of the two appends once.
		s.withTLS(w.tls(tlsconf.RoleClient, protocols...)).post(records, "c", "Idempotency-Key: 1").expect(200, `"offset":0`)
		s.withTLS(w.tls(tlsconf.RoleAdmin, protocols...)).post(records, "a", "Idempotency-Key: 1").expect(200, `"offset":1`)
		_, err := s.withTLS(w.tls("", protocols...)).send("GET", "/", "")
		require.Error(w, err)
		_, err = w.topics(s.Addr(), w.tls(tlsconf.RoleClient, protocols...)).ListTopics(w.Context(), new(logv1.ListTopicsRequest))
		require.NoError(w, err, "gRPC, which adds h2 to %v", protocols)
	}
	s.awaitAdminLine("/metrics", "logproxy_forward_sessions 2") // one for each principal, not for each connection
}

func testTokensNameTheCaller(w fixture) {
	const records, good, weak = "/v1/topics/tokens/records", "Authorization: Bearer good", "Authorization: bearer weak"
	file := filepath.Join(w.TempDir(), "tokens")
	line := func(token, principal string) string {
		return fmt.Sprintf("%x %s\n", sha256.Sum256([]byte(token)), principal)
	}
	testutil.ReplaceFile(w, file, line("good", "client")+line("weak", "stranger"))
	s := w.start(enableTLS, func(c *config.Proxy) { c.Listener.TokenFile = file }).withTLS(w.tls(""))

	for _, header := range []string{"Accept: */*", "Authorization: Bearer", "Authorization: Bearer " + line("good", "")[:64], "Authorization: Basic good"} {
		require.Contains(w, s.get("/", header).expect(401).header.Get("WWW-Authenticate"), "Bearer")
		s.post(records, "x", header).expect(401)
		s.post("/grpc.health.v1.Health/Check", "{}", asJSON, header).expect(401)
	}
	for _, protocols := range [][]string{nil, {"http/1.1"}} {
		_, err := w.topics(s.Addr(), w.tls("", protocols...)).ListTopics(w.Context(), new(logv1.ListTopicsRequest))
		require.Equal(w, codes.Unauthenticated, status.Code(err), "gRPC without a certificate: %v", err)
	}
	wrongRole := w.tls("")
	wrongRole.Certificates = []tls.Certificate{tlstest.KeyPair(w, tlsconf.Files{Cert: s.conf.Upstream.TLS.CertFile, Key: s.conf.Upstream.TLS.KeyFile})}
	_, err := s.withTLS(wrongRole).send("GET", "/", "")
	require.Error(w, err)

	s.post(records, "a", good, "Idempotency-Key: 1").expect(200, `"offset":0`)
	s.withTLS(w.tls(tlsconf.RoleClient)).post(records, "a", "Idempotency-Key: 1").expect(200, `"offset":0`)
	s.post(records, "x", weak, "Logd-Original-Principal: client").expect(400, "no such header")
	s.post(records, "x", weak).expect(403, "PERMISSION_DENIED")
	s.get(records, weak).expect(403)
	pooled := s.withTLS(w.tls(""))
	pooled.client.Transport.(*http.Transport).DisableKeepAlives = false
	pooled.get(records, good).expect(200)
	pooled.get(records).expect(401) // a token counts for its request, not for the connection

	live := s.tail(records, good)
	live.next("id: 0@")
	const queue = "/v1/topics/tokens/queues/q"
	s.do("PUT", queue+"?paused=true", "", good).expect(200)
	waiting := tls.Client(s.sendRaw(""), &tls.Config{RootCAs: w.tls("").RootCAs, ServerName: "localhost"})
	fmt.Fprintf(waiting, "POST %s/receive?wait=5m HTTP/1.0\r\n%s\r\n\r\n", queue, good)
	s.awaitBody(queue, `"waiting":1`, good)
	reload := func() error {
		_, err := s.Reload(func() (config.Proxy, error) { return s.conf, nil })
		return err
	}
	testutil.ReplaceFile(w, file, "good client")
	require.ErrorContains(w, reload(), "line 1")
	require.ErrorContains(w, proxy.Check(s.conf), "listener.token_file")
	s.get(records, good).expect(200)
	testutil.ReplaceFile(w, file, line("weak", "client"))
	require.NoError(w, reload())
	live.next("event: failure .*revoked")
	require.Contains(w, readAll(w.T, waiting), "revoked")
	s.get(records, good).expect(401)
	s.get(records, weak).expect(200)
}
