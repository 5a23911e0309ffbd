package mirror

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/mirrorcall"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// testTimeout ends a test that hangs.
const testTimeout = time.Minute

// site is a cluster of one node, with a certificate authority of its own. Its client is an administrator's.
type site struct {
	*client.Client
	t        *testing.T
	cluster  *devcluster.Cluster
	endpoint config.MirrorCluster
}

func newSite(t *testing.T, changes ...func(*config.Node)) *site {
	t.Helper()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes, o.Heartbeat, o.Logger = 1, 50*time.Millisecond, nil
		o.Kafka = []string{"127.0.0.1:0"}
		o.Configure = func(n *config.Node) {
			n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t)
			n.Log.SegmentSize, n.Log.CacheSize = 2*config.MiB, config.MiB
			for _, change := range changes {
				change(n)
			}
		}
	})
	files, address := c.Files(tlsconf.RoleAdmin), c.Nodes()[0].Addr()
	source, err := tlsconf.Load(files)
	require.NoError(t, err)
	conn, err := client.Dial(address, source.Client(tlsconf.ALPNgRPC, "", ""))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return &site{conn, t, c, config.MirrorCluster{Addresses: []string{address}, TLS: config.TLS{CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key}}}
}

func twoSites(t *testing.T) (context.Context, *site, *site) {
	t.Helper()
	t.Parallel()
	return testutil.Context(t, 2*testTimeout), newSite(t), newSite(t)
}

func sample(i int) *logv1.Record {
	return &logv1.Record{Value: fmt.Append(nil, "value ", i), Key: fmt.Append(nil, i), Headers: []*logv1.Header{{Key: "n", Value: fmt.Append(nil, i)}}}
}

// produce appends n batches. It writes "default" without enabling topics.
func (s *site) produce(name string, n int) {
	s.t.Helper()
	topic := s.Topic(name)
	if name == "default" {
		topic = s.Log()
	}
	for i := range n {
		_, err := topic.Produce(s.t.Context(), sample(i))
		require.NoError(s.t, err)
	}
}

func (s *site) records(topic string) (all []*logv1.Record, _ error) {
	o, err := s.Topic(topic).Offsets(s.t.Context())
	if err != nil || o.Lowest == o.Next {
		return nil, err
	}
	err = s.Topic(topic).ConsumeRange(s.t.Context(), o.Lowest, o.Next, func(r *logv1.Record) error {
		all = append(all, r)
		return nil
	})
	return all, err
}

func (s *site) describe(req *nodev1.DescribeRequest) (*nodev1.Description, error) {
	return mirrorcall.Pager{}.Describe(s.t.Context(), nodev1.NewMirrorClient(s.Conn()), req)
}

func (s *site) read(req *nodev1.ReadRequest) (nodev1.Mirror_ReadPagesClient, error) {
	return mirrorcall.Pager{}.Read(s.t.Context(), nodev1.NewMirrorClient(s.Conn()), req)
}

// expire has the topics drop all their records.
func (s *site) expire(topics ...string) {
	s.t.Helper()
	for _, name := range topics {
		_, err := s.Topic(name).SetRetention(s.t.Context(), time.Second)
		require.NoError(s.t, err)
	}
	for _, name := range topics {
		require.Eventually(s.t, func() bool { r, err := s.records(name); return err == nil && r == nil }, testTimeout, 20*time.Millisecond)
		_, err := s.Topic(name).SetRetention(s.t.Context(), 0)
		require.NoError(s.t, err)
	}
}

// restart kills the node, and waits until it leads again.
func (s *site) restart() {
	s.t.Helper()
	if node := s.cluster.Nodes()[0]; node.Running() {
		require.NoError(s.t, node.Kill())
	}
	require.NoError(s.t, s.cluster.Nodes()[0].Revive())
	testutil.Eventually(s.t, testTimeout, func() error {
		s.Conn().ResetConnectBackoff()
		_, err := s.Topics(s.t.Context(), "")
		return err
	})
	_, err := s.cluster.WaitLeader(testutil.Context(s.t, testTimeout)) // a new leader serves reads a moment before cursors
	require.NoError(s.t, err)
}

// checkEqual returns an error unless the topics have equal records in both sites, and at least one.
func checkEqual(a, b *site, topics ...string) error {
	for _, topic := range topics {
		want, err := a.records(topic)
		if err != nil {
			return err
		}
		got, err := b.records(topic)
		if err != nil {
			return err
		}
		if len(want) == 0 || !slices.EqualFunc(want, got, func(x, y *logv1.Record) bool { return proto.Equal(x, y) }) {
			return fmt.Errorf("topic %s differs: %d and %d records", topic, len(want), len(got))
		}
	}
	return nil
}

func awaitEqual(a, b *site, topics ...string) {
	a.t.Helper()
	testutil.Eventually(a.t, testTimeout, func() error { return checkEqual(a, b, topics...) })
}

func newMirror(from, to *site, patterns ...string) *Mirror {
	c := config.DefaultMirror()
	c.Mirror.From, c.Mirror.To, c.Mirror.Topics, c.Mirror.Timeout = from.endpoint, to.endpoint, patterns, testTimeout
	c.Mirror.AdminAddress, c.Mirror.MaxLag = "127.0.0.1:0", time.Hour
	m, err := Open(c, hclog.New(&hclog.LoggerOptions{Output: from.t.Output()}))
	require.NoError(from.t, err)
	m.period = 30 * time.Millisecond
	m.LeaveNoGap()                                 // the harder case for a failback, since both clusters then use the same offsets
	m.source.pageBytes, m.target.pageBytes = 1, 64 // so that small states take many pages
	from.t.Cleanup(m.Close)
	return m
}

// background runs f in a goroutine until the test calls stop or ends. Both returned functions wait for f and return its
// error.
func background(t *testing.T, f func(context.Context) error) (stop, wait func() error) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*testTimeout)
	done := make(chan error, 1)
	go func() { done <- f(ctx) }()
	wait = sync.OnceValue(func() error { return <-done })
	stop = func() error { cancel(); return wait() }
	t.Cleanup(func() { _ = stop() })
	return stop, wait
}

// mirrorOnce runs a mirror until it has caught up, and returns its status.
func mirrorOnce(from, to *site, patterns ...string) Status {
	from.t.Helper()
	m := newMirror(from, to)
	require.NoError(from.t, m.run(testutil.Context(from.t, testTimeout), &task{patterns: patterns, isCatchUp: true}))
	return m.Last()
}

func topicOf(s Status, name string) TopicStatus {
	for _, t := range s.Topics {
		if t.Name == name {
			return t
		}
	}
	return TopicStatus{}
}

func awaitState(t *testing.T, m *Mirror, name string, state State) (got TopicStatus) {
	t.Helper()
	testutil.Eventually(t, testTimeout, func() error {
		got = topicOf(m.Last(), name)
		if got.State != state {
			return fmt.Errorf("%+v", m.Last())
		}
		return nil
	})
	return got
}
