package e2e_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// The three nodes of a released cluster start on their data at new addresses, and have all of its state. That holds
// also after the current code has rewritten the packs, and on a node that joins. Each archive's README.md describes its data.
func TestReleasedClusters(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for archive, format := range map[string]int{format3Cluster: newestFormat, format4Cluster: newestFormat, format5Cluster: newestFormat, format6Cluster: releasedFormat} {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, withLongHeartbeat) // a failover would fail a command
			w.listenForKafka(w.proxy)
			s := w.installCluster(archive)
			w.logd("inspect", "verify", w.Nodes[0].DataDir)
			startedAt := time.Now()
			c := w.startWithClient()
			w.requireFormat(format, w.Nodes...)
			s.requireKafkaMembers(w, startedAt)
			s.requireContents(w, c)

			if format != newestFormat {
				w.switchToNewestFormat()
			}
			w.admin(bin, "topic", "compact", "prices")
			s.requireContents(w, c)
			joiner, err := w.AddNode(0)
			require.NoError(t, err)
			w.startWith(joiner, bin)
			s.requireRecordsOn(w, w.Nodes...)

			s.requireKafkaSessions(w, startedAt)
			s.requireSameCluster(w, c)
			for _, name := range []string{"jobs-early", "jobs-late"} {
				s.Topics[name].Queues["work"].requireDeliveries(w, c.Topic(name).Queue("work"))
			}
			s.requireAppends(w, c)
			w.requireStatesAgreed()
		})
	}
}

// A migration that would give access waits for an operator, and changes nothing until then.
func TestReleasedClusterAwaitsConfirmation(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	w := prepareACLCluster(t, basePolicy+"p, prox*, *, consume\n").world
	s := w.installCluster(format5Cluster)
	w.boot(w.Nodes...)
	for _, n := range w.Nodes {
		w.awaitNotReadyReason(n, `"prox*"`, "run logd operator upgrade")
	}
	upgrade := func(flag string) string {
		f := w.Cert("admin")
		return w.logd("operator", "upgrade", flag, "-address", w.Nodes[0].RPC, "-ca-cert", f.CA, "-cert", f.Cert, "-key", f.Key)
	}
	require.Regexp(t, `(?s)"prox\*".*can switch from format 5`, upgrade("-dry-run"))
	w.requireFormat(entry.Format5, w.Nodes...)

	require.Contains(t, upgrade("-yes"), "has switched")
	require.NoError(t, w.proxy.Start())
	require.NoError(t, w.Ready(w.ctx))
	w.requireFormat(newestFormat, w.Nodes...)
	orders := s.Topics["orders"]
	last, err := w.clientOf(w.proxy).Topic("orders").Read(w.ctx, orders.Next-1) // only the pattern allows that
	require.NoError(t, err)
	require.Equal(t, orders.Records[len(orders.Records)-1], sampleRecordOf(last))
}

// installCluster gives the nodes the data directories of an archive, and returns its contents.
func (w *world) installCluster(archive string) *sample {
	dir := extract(w.t, archive)
	w.installDataDirs(filepath.Join(dir, "d"))
	return readSample(w.t, dir)
}

// requireRecordsOn reads the sample's records from each node itself, since a proxy may ask only one.
func (s *sample) requireRecordsOn(w *world, nodes ...*harness.Node) {
	for _, n := range nodes {
		c := w.directClient(n)
		for name, want := range s.Topics {
			var got sampleTopic
			require.NoError(w.t, c.Topic(name).ConsumeRange(w.ctx, want.Lowest, want.Next, func(r *logv1.Record) error {
				got.Records = append(got.Records, sampleRecordOf(r))
				return nil
			}), "%s on %s", name, n.Name)
			got = got.without(want.Replaced)
			require.Equal(w.t, want.without(want.Replaced).withoutCompacted(got.Records), got.Records, "%s on %s", name, n.Name)
		}
	}
}

func (w *world) directClient(n *harness.Node) *client.Client {
	conf, err := w.TLS("client", n, "h2")
	require.NoError(w.t, err)
	c, err := client.Dial(n.RPC, conf)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = c.Close() })
	return c
}

// requireAppends requires that each topic continues at its stored end.
func (s *sample) requireAppends(w *world, c *client.Client) {
	for name, t := range s.Topics {
		added := &logv1.Record{Key: []byte("new"), Value: []byte("after the upgrade")}
		require.NoError(w.t, c.Topic(name).ProduceAt(w.ctx, "", t.Next, added), name)
	}
}
