package kafka_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func dialTLS(t *testing.T, address string, conf *tls.Config) *rawConn {
	t.Helper()
	conn := dial(t, address)
	secure := tls.Client(conn.Conn, conf)
	require.NoError(t, secure.Handshake())
	conn.Conn = secure
	return conn
}

// clientTLS returns the configuration of a client with a certificate of the cluster.
func (c *cluster) clientTLS() *tls.Config {
	files := c.Files(tlsconf.RoleClient)
	conf := tlstest.Trusting(c.t, files.CA)
	conf.ServerName = "127.0.0.1"
	conf.Certificates = []tls.Certificate{tlstest.KeyPair(c.t, files)}
	return conf
}

// requireAdvertises checks all three responses that name the broker.
func requireAdvertises(conn *rawConn, want string) {
	conn.t.Helper()
	listed := ask[*kmsg.MetadataResponse](conn, &kmsg.MetadataRequest{Version: 1}).Brokers[0]
	require.Equal(conn.t, want, fmt.Sprintf("%s:%d", listed.Host, listed.Port), "Metadata")
	found := ask[*kmsg.FindCoordinatorResponse](conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
	require.Equal(conn.t, want, fmt.Sprintf("%s:%d", found.Host, found.Port), "FindCoordinator")
	described := ask[*kmsg.DescribeClusterResponse](conn, new(kmsg.DescribeClusterRequest)).Brokers[0]
	require.Equal(conn.t, want, fmt.Sprintf("%s:%d", described.Host, described.Port), "DescribeCluster")
}

func TestATLSListenerAdvertisesANameOfItsCertificate(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, withRules(t, "p, alice, orders, produce"))
	c.createTopic("orders", 1)
	ca := tlstest.NewCA(t, "public")
	files := ca.Sign(t, &x509.Certificate{DNSNames: []string{"localhost", "*.kafka.test"}})
	tokens := filepath.Join(t.TempDir(), "tokens")
	writeTokens(t, tokens, token)
	var conf config.Proxy
	p := c.addProxy(func(given *config.Proxy) {
		given.Listener.TokenFile = tokens
		given.Listener.TLS = config.TLS{CertFile: files.Cert, KeyFile: files.Key}
		given.Kafka.Listen = []string{"127.0.0.1:0", "127.0.0.1:0=127.0.0.1:19092"}
		conf = *given
	})
	_, port, err := net.SplitHostPort(p.broker)
	require.NoError(t, err)
	connect := func(address, serverName string) *rawConn {
		conn := dialTLS(t, address, &tls.Config{ServerName: serverName, InsecureSkipVerify: true})
		require.Zero(t, logIn(conn, token))
		return conn
	}
	replaceCertificate := func(template *x509.Certificate) {
		next := ca.Sign(t, template)
		testutil.ReplaceFile(t, files.Key, testutil.ReadFile(t, next.Key))
		testutil.ReplaceFile(t, files.Cert, testutil.ReadFile(t, next.Cert))
		_, err := p.Reload(func() (config.Proxy, error) { return conf, nil })
		require.NoError(t, err)
	}

	checking := newClient(t, "localhost:"+port, kgo.DialTLSConfig(tlstest.Trusting(t, ca.CertFile)), kgo.SASL(plain.Auth{User: "any", Pass: token}.AsMechanism()))
	require.NoError(t, checking.ProduceSync(testutil.Context(t, testTimeout), &kgo.Record{Topic: "orders"}).FirstErr())
	named := connect(p.broker, "eu.kafka.test")
	requireAdvertises(named, "eu.kafka.test:"+port)
	requireAdvertises(connect(p.broker, ""), "localhost:"+port)
	requireAdvertises(connect(p.KafkaAddrs()[1], "eu.kafka.test"), "127.0.0.1:19092")

	replaceCertificate(&x509.Certificate{DNSNames: []string{"*.kafka.test"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	requireAdvertises(named, p.broker)
	require.NotContains(t, p.lines.String(), "the certificate lacks")

	replaceCertificate(&x509.Certificate{DNSNames: []string{"other.test"}})
	requireAdvertises(named, p.broker)
	require.Len(t, testutil.LinesWith(p.lines.String(), "the certificate lacks", "other.test", "kafka.listen"), 1)
}

func TestARefusedVersionOfTLSNamesTheSetting(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	for _, tt := range []struct {
		setting     string
		version     uint16
		suites      []uint16
		alert, line string
	}{
		{"", tls.VersionTLS12, nil, "protocol version", "set listener.tls_min_version to 1.2"},
		{"1.3", tls.VersionTLS12, nil, "protocol version", "set listener.tls_min_version to 1.2"},
		{"1.2", tls.VersionTLS11, nil, "protocol version", "listener.tls_min_version cannot be below 1.2"},
		{"1.2", tls.VersionTLS12, []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA}, "handshake failure", "only with ECDHE"},
	} {
		p := c.addProxy(func(conf *config.Proxy) {
			conf.Listener.TLS = c.certificate("proxy1")
			conf.Listener.TLSMinVersion = tt.setting
		})
		old := c.clientTLS()
		old.MinVersion = tt.version
		old.MaxVersion = tt.version
		old.CipherSuites = tt.suites
		for _, address := range []string{p.Addr(), p.broker} {
			// Another failure uses up this minute's general warning.
			stranger := dial(t, address)
			_, err := stranger.Write([]byte("\x01 is no protocol"))
			require.NoError(t, err)
			stranger.requireClosed()

			_, err = tls.Dial("tcp", address, old)
			require.ErrorContains(t, err, tt.alert)
		}
		testutil.Eventually(t, testTimeout, func() error {
			if len(testutil.LinesWith(p.lines.String(), tt.line)) != 2 {
				return fmt.Errorf("not both listeners say %q:\n%s", tt.line, p.lines)
			}
			return nil
		})
	}
}

func TestTLS12HasOnlyECDHEAndAEAD(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("orders", 1)
	p := c.addProxy(func(conf *config.Proxy) {
		conf.Listener.TLS = c.certificate("proxy1")
		conf.Listener.TLSMinVersion = "1.2"
	})
	old := c.clientTLS()
	old.MaxVersion = tls.VersionTLS12
	require.NoError(t, newClient(t, p.broker, kgo.DialTLSConfig(old)).ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())

	for _, address := range []string{p.Addr(), p.broker} {
		require.EqualValues(t, tls.VersionTLS13, dialTLS(t, address, c.clientTLS()).Conn.(*tls.Conn).ConnectionState().Version)
		for _, suite := range slices.Concat(tls.CipherSuites(), tls.InsecureCipherSuites()) {
			only := old.Clone()
			only.CipherSuites = []uint16{suite.ID}
			err := tls.Client(dial(t, address), only).Handshake()
			isAEAD := strings.Contains(suite.Name, "_GCM_") || strings.Contains(suite.Name, "_POLY1305_")
			// The certificate has an ECDSA key.
			require.Equal(t, isAEAD && strings.HasPrefix(suite.Name, "TLS_ECDHE_ECDSA_"), err == nil, "%s: %v", suite.Name, err)
		}
	}
}

func TestTheLogNamesAKafkaClientAtTheMainPort(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	request := kmsg.NewRequestFormatter(kmsg.FormatterClientID("shop")).AppendRequest(nil, &kmsg.ApiVersionsRequest{Version: 3}, 1)
	withTLS := func(conf *config.Proxy) { conf.Listener.TLS = c.certificate("proxy1") }
	requireNamed := func(p *sidecar, conn *rawConn, writes ...[]byte) {
		for _, part := range writes {
			_, err := conn.Write(part)
			require.NoError(t, err)
		}
		conn.requireClosed()
		p.awaitLine(t, `the Kafka client \"shop\"`)
		p.awaitLine(t, "give the client the address of kafka.listen, "+p.broker)
	}

	p := c.addProxy()
	requireNamed(p, dial(t, p.Addr()), request)
	p = c.addProxy(withTLS)
	requireNamed(p, dial(t, p.Addr()), request)
	p = c.addProxy(withTLS)
	requireNamed(p, dialTLS(t, p.Addr(), c.clientTLS()), request[:4], request[4:])

	p = c.addProxy(withTLS, func(conf *config.Proxy) { conf.Listener.HTTP = false })
	_, err := tls.Dial("tcp", p.Addr(), c.clientTLS())
	require.Error(t, err)
	p.awaitLine(t, "if this is a Kafka client, give the client the address of kafka.listen")
}
