// Package kafka_test tests the Kafka listener from outside, on a cluster in the test's process.
package kafka_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

// testTimeout is the longest wait for anything that must happen.
const testTimeout = time.Minute

// cluster has nodes and a first proxy. Its clients are the principal proxy1, which may do everything.
type cluster struct {
	*devcluster.Cluster
	t      testing.TB
	dir    string
	broker string         // the first proxy's Kafka listener
	log    *client.Client // a native client of that proxy
}

// oneNode is an option for the tests that need no failover. Such a cluster starts much faster.
func oneNode(o *devcluster.Options) {
	o.Nodes = 1
	o.Heartbeat = 0
}

// start starts a cluster, of three nodes unless changes say otherwise.
func start(t testing.TB, changes ...func(*devcluster.Options)) *cluster {
	t.Helper()
	c := &cluster{t: t}
	c.Cluster = clustertest.Start(t, append(changes, func(o *devcluster.Options) {
		o.Kafka = []string{"127.0.0.1:0"}
		c.dir = o.Dir
		configure := o.Configure
		o.Configure = func(n *config.Node) {
			// A parallel test could take a port that the system has chosen, while its node is down.
			n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t)
			if configure != nil {
				configure(n)
			}
		}
	})...)
	// A follower that has never caught up serves no reads, and some tests leave it no leader to catch up with.
	for _, n := range c.Nodes() {
		require.Eventually(t, func() bool { return n.Agent().View().Ready }, testTimeout, 5*time.Millisecond)
	}
	c.broker = c.Kafka()[0]
	c.log = clustertest.Dial(t, c.Cluster)
	return c
}

// sidecar is a further proxy. Its Close acts like a kill.
type sidecar struct {
	*proxy.Proxy
	broker   string
	registry *prometheus.Registry
	lines    *lockedBuffer // its log
}

// addProxy starts another proxy with the certificate of the first. Set its Principal to test permissions.
func (c *cluster) addProxy(changes ...func(*config.Proxy)) *sidecar {
	c.t.Helper()
	conf := config.DefaultProxy()
	conf.Listener.Address = "127.0.0.1:0"
	conf.Kafka.Listen = []string{"127.0.0.1:0"}
	conf.Upstream.TLS = c.certificate("proxy1")
	conf.Discovery = []config.Discovery{{Kind: "static"}}
	for _, n := range c.Nodes() {
		conf.Discovery[0].Nodes = append(conf.Discovery[0].Nodes, n.Addr())
	}
	for _, change := range changes {
		change(&conf)
	}
	require.NoError(c.t, conf.Validate())
	s := &sidecar{registry: prometheus.NewRegistry(), lines: new(lockedBuffer)}
	var err error
	s.Proxy, err = proxy.Open(conf, proxy.Deps{NoAdmin: true, Registry: s.registry, Logger: hclog.New(&hclog.LoggerOptions{Output: s.lines})})
	require.NoError(c.t, err)
	s.broker = s.KafkaAddrs()[0]
	ended := make(chan error, 1)
	go func() { ended <- s.Run(context.Background()) }()
	c.t.Cleanup(func() { require.NoError(c.t, errors.Join(s.Close(), <-ended)) })
	s.awaitLine(c.t, "produces go to the leader")
	return s
}

func (s *sidecar) awaitLine(t testing.TB, text string) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Contains(s.lines.String(), text) }, testTimeout, 5*time.Millisecond, "no %q in:\n%s", text, s.lines)
}

// certificate returns the files of proxy1, client or admin.
func (c *cluster) certificate(name string) config.TLS {
	ca := c.Files(tlsconf.RoleAdmin).CA
	stem := filepath.Join(filepath.Dir(ca), name)
	return config.TLS{CAFile: ca, CertFile: stem + ".pem", KeyFile: stem + "-key.pem"}
}

// withRules is an option that adds lines to the nodes' policy.
func withRules(t testing.TB, rules ...string) func(*devcluster.Options) {
	return func(o *devcluster.Options) {
		var once sync.Once
		configure := o.Configure
		o.Configure = func(n *config.Node) {
			once.Do(func() {
				policy, err := os.ReadFile(n.ACL.Policy)
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(n.ACL.Policy, fmt.Appendln(policy, strings.Join(rules, "\n")), 0o600))
			})
			if configure != nil {
				configure(n)
			}
		}
	}
}

// killLeader kills the leader, and returns it.
func (c *cluster) killLeader() *devcluster.Node {
	c.t.Helper()
	leader, err := c.WaitLeader(c.t.Context())
	require.NoError(c.t, err)
	require.NoError(c.t, leader.Kill())
	return leader
}

// createTopic creates a topic through the listener. Each setting is name=value.
func (c *cluster) createTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	conn := dial(c.t, c.broker)
	defer conn.Close()
	created := ask[*kmsg.CreateTopicsResponse](conn, &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).Topics[0]
	require.NoError(c.t, kerr.ErrorForCode(created.ErrorCode), *cmp.Or(created.ErrorMessage, new(string)))
}

// newClient returns a franz-go client, which ends with the test.
func newClient(t testing.TB, broker string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(broker))...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// rawConn sends requests in the version that they have, and retries nothing.
type rawConn struct {
	net.Conn
	t              testing.TB
	sent, received int32
}

func dial(t testing.TB, broker string) *rawConn {
	t.Helper()
	conn, err := net.Dial("tcp", broker)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return &rawConn{Conn: conn, t: t}
}

func (c *rawConn) send(req kmsg.Request) {
	c.t.Helper()
	correlation := int32(-1)
	if produce, ok := req.(*kmsg.ProduceRequest); !ok || produce.Acks != 0 {
		c.sent++
		correlation = c.sent
	}
	_, err := c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, correlation))
	require.NoError(c.t, err)
}

func (c *rawConn) readFrame() ([]byte, error) {
	var size uint32
	if err := cmp.Or(c.SetReadDeadline(time.Now().Add(testTimeout)), binary.Read(c, binary.BigEndian, &size)); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(c, frame)
	return frame, err
}

// requireClosed fails unless the proxy closes the connection without a further response.
func (c *rawConn) requireClosed() {
	c.t.Helper()
	_, err := c.readFrame()
	require.Error(c.t, err)
	require.NotErrorIs(c.t, err, os.ErrDeadlineExceeded)
}

// receive returns the next response, which must be that to req.
func receive[Resp kmsg.Response](c *rawConn, req kmsg.Request) Resp {
	c.t.Helper()
	frame, err := c.readFrame()
	require.NoError(c.t, err)
	c.received++
	require.Equal(c.t, c.received, int32(binary.BigEndian.Uint32(frame)), "responses keep the order of their requests")
	frame = frame[4:]
	if req.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		frame = frame[1:]
	}
	resp := req.ResponseKind()
	require.NoError(c.t, resp.ReadFrom(frame))
	return resp.(Resp)
}

// ask sends req, and returns its response.
func ask[Resp kmsg.Response](c *rawConn, req kmsg.Request) Resp {
	c.t.Helper()
	c.send(req)
	return receive[Resp](c, req)
}

type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
