package kafka_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func emptyRevokedFile(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "revoked")
	testutil.ReplaceFile(t, path, "")
	return path
}

// withRevokedFiles is an option that gives each node an empty revoked_file of its own.
func withRevokedFiles(t *testing.T) func(*devcluster.Options) {
	return func(o *devcluster.Options) {
		o.Configure = func(n *config.Node) { n.RevokedFile = emptyRevokedFile(t) }
	}
}

func awaitRevocation(t *testing.T, n *devcluster.Node) {
	testutil.Eventually(t, testTimeout, func() error {
		if testutil.Scrape(t.Context(), t, n.Agent().AdminAddr())["logd_revocations"] == 0 {
			return errors.New("the node has not read its revoked_file")
		}
		return nil
	})
}

func loadSource(t *testing.T, files config.TLS) *tlsconf.Source {
	source, err := tlsconf.Load(tlsconf.Files{CA: files.CAFile, Cert: files.CertFile, Key: files.KeyFile})
	require.NoError(t, err)
	return source
}

func keyLine(t *testing.T, files config.TLS) string {
	leaf, _ := loadSource(t, files).Certificates()
	return "key " + revoked.KeyOf(leaf).String()
}

// dialAs returns a plain gRPC client with one of the cluster's certificates.
func (c *cluster) dialAs(t *testing.T, name, address string) logv1.LogClient {
	return logv1.NewLogClient(testutil.Dial(t, address, credentials.NewTLS(loadSource(t, c.certificate(name)).Client(tlsconf.ALPNgRPC, "", ""))))
}

// openStream returns a stream that has delivered the first record, and now waits.
func openStream(t *testing.T, log logv1.LogClient) grpc.ServerStreamingClient[logv1.ConsumeResponse] {
	stream, err := log.ConsumeStream(testutil.Context(t, testTimeout), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = stream.Recv()
	require.NoError(t, err)
	return stream
}

func requireStreamEnds(t *testing.T, stream grpc.ServerStreamingClient[logv1.ConsumeResponse]) error {
	_, err := stream.Recv()
	require.Error(t, err)
	require.NotContains(t, err.Error(), "deadline")
	return err
}

func (c *cluster) produceOne() {
	c.t.Helper()
	_, err := c.log.Topic("default").Produce(c.t.Context(), &logv1.Record{Value: []byte("first")})
	require.NoError(c.t, err)
}

func TestARevokedCertificateLosesItsConnectionsInEveryProtocol(t *testing.T) {
	t.Parallel()
	for _, by := range []string{"key", "principal"} {
		t.Run(by, func(t *testing.T) {
			t.Parallel()
			c := start(t, oneNode, withRevokedFiles(t))
			c.produceOne()
			node := c.Nodes()[0]
			// With one file for both, the node could be first, and end the proxy's calls with an error instead of their connections.
			proxyFile := emptyRevokedFile(t)
			gateway := c.addProxy(func(conf *config.Proxy) {
				conf.Listener.TLS = c.certificate("proxy1")
				conf.RevokedFile = proxyFile
			})
			anyProtocol := loadSource(t, c.certificate("client")).Client("", "", "")

			logs := []logv1.LogClient{c.dialAs(t, "client", gateway.Addr()), c.dialAs(t, "client", node.Addr())}
			streams := []grpc.ServerStreamingClient[logv1.ConsumeResponse]{openStream(t, logs[0]), openStream(t, logs[1])}
			others := []grpc.ServerStreamingClient[logv1.ConsumeResponse]{
				openStream(t, c.dialAs(t, "admin", gateway.Addr())), openStream(t, c.dialAs(t, "admin", node.Addr())),
			}
			web := &http.Client{Transport: &http.Transport{TLSClientConfig: anyProtocol, DisableKeepAlives: true}, Timeout: testTimeout}
			tailURL := "https://" + gateway.Addr() + "/v1/topics/default/records"
			tail, err := testutil.Open(t.Context(), web, tailURL, "Accept", "text/event-stream")
			require.NoError(t, err)
			defer tail.Body.Close()
			require.Equal(t, http.StatusOK, tail.StatusCode)
			kafka := dial(t, gateway.broker)
			kafka.Conn = tls.Client(kafka.Conn, anyProtocol)
			require.NotEmpty(t, ask[*kmsg.ApiVersionsResponse](kafka, new(kmsg.ApiVersionsRequest)).ApiKeys)

			line := "principal client"
			if by == "key" {
				line = keyLine(t, c.certificate("client"))
			}
			files := []string{proxyFile, node.Config().RevokedFile}
			for i, log := range logs {
				testutil.ReplaceFile(t, files[i], line)
				_ = requireStreamEnds(t, streams[i])
				_, err := log.Consume(t.Context(), &logv1.ConsumeRequest{})
				require.Error(t, err)
			}
			_, err = io.Copy(io.Discard, tail.Body)
			require.ErrorIs(t, err, io.ErrUnexpectedEOF)
			kafka.requireClosed()
			_, err = testutil.Fetch(t.Context(), web, tailURL)
			require.Error(t, err)
			gateway.awaitLine(t, "is revoked")

			c.produceOne()
			for _, stream := range others {
				_, err := stream.Recv()
				require.NoError(t, err)
			}
		})
	}
}

// A proxy's own file ends the calls of a token's principal. The nodes' file ends them too, if the proxy has missed the change.
func TestARevokedPrincipalLosesItsCallsInEveryProtocol(t *testing.T) {
	t.Parallel()
	for at, want := range map[string]codes.Code{"proxy": codes.Unauthenticated, "node": codes.PermissionDenied} {
		t.Run(at, func(t *testing.T) {
			t.Parallel()
			c := start(t, oneNode, withRevokedFiles(t), withRules(t, "p, alice, *, consume"))
			c.produceOne()
			c.createTopic("orders", 1)
			files := map[string]string{"proxy": emptyRevokedFile(t), "node": c.Nodes()[0].Config().RevokedFile}
			tokens := filepath.Join(t.TempDir(), "tokens")
			writeTokens(t, tokens, token)
			gateway := c.addProxy(func(conf *config.Proxy) {
				conf.Listener.TokenFile = tokens
				conf.Listener.AllowPlaintext = true
				conf.RevokedFile = files["proxy"]
			})
			log := logv1.NewLogClient(testutil.Dial(t, gateway.Addr(), nil, client.WithToken(token)))
			stream := openStream(t, log)
			tailURL := "http://" + gateway.Addr() + "/v1/topics/default/records"
			tail, err := testutil.Open(testutil.Context(t, testTimeout), testutil.OneShot(), tailURL, "Accept", "text/event-stream", "Authorization", "Bearer "+token)
			require.NoError(t, err)
			defer tail.Body.Close()
			require.Equal(t, http.StatusOK, tail.StatusCode)
			kafka := dial(t, gateway.broker)
			require.Zero(t, logIn(kafka, token))

			testutil.ReplaceFile(t, files[at], "principal Alice")
			require.Equal(t, want, status.Code(requireStreamEnds(t, stream)))
			_, err = log.Consume(t.Context(), &logv1.ConsumeRequest{})
			require.Equal(t, want, status.Code(err))
			require.ErrorContains(t, err, "is revoked")
			events, err := io.ReadAll(tail.Body)
			require.NoError(t, err)
			require.Contains(t, string(events), "revoked")
			require.Contains(t, testutil.Get(t.Context(), t, tailURL, "Authorization", "Bearer "+token).Body, "is revoked")
			if at == "proxy" {
				requireEnds(kafka)
				require.Equal(t, kerr.SaslAuthenticationFailed.Code, logIn(dial(t, gateway.broker), token))
			} else {
				require.Equal(t, kerr.TopicAuthorizationFailed.Code, ask[*kmsg.FetchResponse](kafka, endlessFetch("orders")).Topics[0].Partitions[0].ErrorCode)
			}
			c.produceOne() // other principals go on

			testutil.ReplaceFile(t, files[at], "")
			testutil.Eventually(t, testTimeout, func() error {
				_, err := log.Consume(t.Context(), &logv1.ConsumeRequest{})
				return err
			})
		})
	}
}

// The thief's node has no list, so the others must end the connections in both directions.
func TestARevokedNodeNeitherLeadsNorGetsRecords(t *testing.T) {
	t.Parallel()
	for _, isLeader := range []bool{true, false} {
		t.Run(fmt.Sprint("leader=", isLeader), func(t *testing.T) {
			t.Parallel()
			c := start(t, withRevokedFiles(t))
			c.produceOne()
			leader, err := c.WaitLeader(t.Context())
			require.NoError(t, err)
			at := slices.IndexFunc(c.Nodes(), func(n *devcluster.Node) bool { return (n == leader) == isLeader })
			stolen := c.Nodes()[at]
			others := slices.Delete(slices.Clone(c.Nodes()), at, at+1)
			proxyFile := emptyRevokedFile(t)
			p := c.addProxy(func(conf *config.Proxy) { conf.RevokedFile = proxyFile })
			thief := c.dialAs(t, "client", stolen.Addr())
			openStream(t, thief)

			line := keyLine(t, stolen.Config().TLS)
			for _, n := range others {
				testutil.ReplaceFile(t, n.Config().RevokedFile, line)
			}
			testutil.ReplaceFile(t, proxyFile, line)
			p.awaitLine(t, "is revoked")
			for _, n := range others {
				awaitRevocation(t, n)
			}
			log := logv1.NewLogClient(testutil.Dial(t, p.Addr(), nil))
			testutil.Eventually(t, testTimeout, func() error {
				_, err := log.Produce(t.Context(), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("secret")}})
				return err
			})
			testutil.Eventually(t, testTimeout, func() error {
				if stolen.Agent().View().LeaderID != "" {
					return errors.New("the revoked node still has a leader")
				}
				return nil
			})
			offsets, err := thief.GetOffsets(t.Context(), &logv1.GetOffsetsRequest{})
			require.NoError(t, err)
			require.EqualValues(t, 1, offsets.GetNext())

			for _, n := range others {
				testutil.ReplaceFile(t, n.Config().RevokedFile, "")
			}
			testutil.Eventually(t, testTimeout, func() error {
				_, err := thief.Consume(t.Context(), &logv1.ConsumeRequest{Offset: 1})
				return err
			})
		})
	}
}
