package identity_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/issuertest"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/test/identity/provider"
)

// timeout only ends a wait that hangs.
const timeout = time.Minute

const policy = `p, *, *, join
p, proxy1, *, impersonate
p, proxy1, *, produce
p, proxy1, *, consume
p, shop, *, produce
p, shop, *, consume
p, sso:billing:*, *, produce
p, sso:billing:*, *, consume
p, k8s:system:serviceaccount:shop:api, audit, produce
`

// gateway is a proxy with two jwt blocks and a token file, in front of its own node.
type gateway struct {
	*proxy.Proxy
	t       *testing.T
	cluster *devcluster.Cluster
	issuer  *issuertest.Issuer
	conf    config.Proxy
	metrics *prometheus.Registry
	log     *testutil.Log
}

func startGateway(t *testing.T) *gateway {
	t.Helper()
	acl := config.ACL{Model: provider.File(t, provider.Model), Policy: provider.File(t, policy)}
	g := &gateway{t: t, issuer: issuertest.Start(t), conf: config.DefaultProxy(), log: new(testutil.Log)}
	g.cluster = clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Heartbeat = 0
		o.Configure = func(n *config.Node) {
			n.ACL = acl
			n.Topics.MaxPerPrincipal = 1
			n.Declared = []config.Topic{{Name: "audit", AppendOnly: true}, {Name: "orders"}, {Name: "wide", Partitions: 3}}
		}
	})
	files := g.cluster.Files("proxy1")
	g.conf.Upstream.TLS = config.TLS{CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key}
	g.conf.Discovery = []config.Discovery{{Kind: "static", Nodes: []string{g.cluster.Nodes()[0].Addr()}}}
	g.conf.DataDir = t.TempDir()
	g.conf.Admin.Address = "127.0.0.1:0"
	g.conf.Kafka.Listen = []string{"127.0.0.1:0"}
	g.conf.Listener = config.Listener{Address: "127.0.0.1:0", HTTP: true, AllowPlaintext: true, TokenFile: provider.File(t, ""), JWT: []config.JWT{
		{Name: "sso", Issuer: g.issuer.URL, Audience: issuertest.Audience, Claim: "email", Teams: []string{"billing", "sales"}},
		{Name: "k8s", Issuer: g.issuer.URL, Audience: "k8s"},
	}}
	g.start()
	testutil.Eventually(t, timeout, func() error {
		_, err := g.dial(client.WithToken(g.person("ann", nil))).Topic("orders").Offsets(t.Context())
		return err
	})
	return g
}

// start runs a new proxy with g.conf.
func (g *gateway) start() {
	g.t.Helper()
	require.NoError(g.t, g.conf.Validate())
	g.metrics = prometheus.NewRegistry()
	p, err := proxy.Open(g.conf, proxy.Deps{Registry: g.metrics, Logger: hclog.New(&hclog.LoggerOptions{Output: g.log, Level: hclog.Trace})})
	require.NoError(g.t, err)
	g.Proxy = p
	ended := make(chan error, 1)
	go func() { ended <- p.Run(context.Background()) }()
	g.t.Cleanup(func() { require.NoError(g.t, errors.Join(p.Close(), <-ended)) })
}

// person returns a token of a member of the team billing.
func (g *gateway) person(name string, changes issuertest.Claims) string {
	claims := issuertest.Claims{"email": name + "@example.org", "email_verified": true, "groups": []string{"billing"}}
	maps.Copy(claims, changes)
	return g.issuer.Token(claims)
}

// replaceToken makes a new token for shop, which lasts an hour, and writes it to file. The earlier tokens then expire.
// That needs no timing, unlike a JWT's expiry, and has the same effects.
func (g *gateway) replaceToken(file string) {
	g.t.Helper()
	token := rand.Text()
	before := testutil.ReadFile(g.t, g.conf.Listener.TokenFile)
	var expired string
	for line := range strings.Lines(before) {
		expired += strings.Fields(line)[0] + " shop 2020-01-01\n"
	}
	added := fmt.Sprintf("%x shop %s\n", sha256.Sum256([]byte(token)), time.Now().Add(time.Hour).Format(time.RFC3339))
	g.setTokens(before + added)
	testutil.ReplaceFile(g.t, file, token+"\n")
	g.setTokens(expired + added)
}

// expiredStreams returns how many streams have ended with DRAINING.
func (g *gateway) expiredStreams() float64 {
	return testutil.Sum(g.t, g.metrics, "logproxy_requests_total", "code", codes.Unavailable.String())
}

func (g *gateway) setTokens(lines string) {
	g.t.Helper()
	testutil.ReplaceFile(g.t, g.conf.Listener.TokenFile, lines)
	_, err := g.Reload(func() (config.Proxy, error) { return g.conf, nil })
	require.NoError(g.t, err)
}

func (g *gateway) dial(opts ...grpc.DialOption) *client.Client {
	g.t.Helper()
	c, err := client.Dial(g.Addr(), nil, opts...)
	require.NoError(g.t, err)
	g.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (g *gateway) kafka(token func() string, opts ...kgo.Opt) *kgo.Client {
	g.t.Helper()
	auth := oauth.Oauth(func(context.Context) (oauth.Auth, error) {
		return oauth.Auth{Zid: "admin", Token: token(), Extensions: map[string]string{"a": "b"}}, nil
	})
	c, err := kgo.NewClient(append(opts, kgo.SeedBrokers(g.KafkaAddrs()...), kgo.SASL(auth))...)
	require.NoError(g.t, err)
	g.t.Cleanup(c.Close)
	return c
}

// post appends a record over HTTP, and returns the status and the body.
func post(t *testing.T, address, topic, token string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/v1/topics/"+topic+"/records", strings.NewReader("x"))
	require.NoError(t, err)
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := testutil.OneShot().Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(body)
}

func requirePost(t *testing.T, address, topic, token string, status int, text string) {
	t.Helper()
	got, body := post(t, address, topic, token)
	require.Equal(t, status, got, body)
	require.Contains(t, body, text)
}

// unsigned returns the claims of a token with the algorithm none.
func unsigned(token string) string {
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(token, ".")[1] + "."
}
