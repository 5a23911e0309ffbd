package partitions

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

const (
	// keyCount is small, so that keys meet again in other partitions.
	keyCount = 10
	// patience is the longest wait for anything that must happen.
	patience = time.Minute
	// noCompaction is a compaction_lag that outlasts the test.
	noCompaction = time.Hour
)

// twin is one of the layouts that get the same calls.
type twin struct {
	name       string // of the topic with keys
	partitions uint32
	followers  []*follower
	rivalries  []*rivalry
	versions   map[string]version // what a client has read of each key
	receipts   map[string]string  // of each key's leased job
}

func (tw *twin) jobTopic() string { return tw.name + "-jobs" }

func (tw *twin) outputTopic() string { return tw.name + "-outputs" }

// world is a cluster with its twins, and the model of all of them.
type world struct {
	t       *testing.T
	ctx     context.Context
	rand    *rand.Rand
	cluster *devcluster.Cluster
	client  *client.Client
	http    *http.Client
	kafka   *kgo.Client
	standby *standby

	model     *model
	twins     []*twin
	growing   *twin
	open      *transaction // or nil
	hasQueues bool
	values    int      // how many the test has made up
	steps     []string // for the report of a failure

	isCompressed bool
	registries   []*prometheus.Registry
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, ctx: t.Context(), rand: rand.New(rand.NewPCG(seed, 0)), model: newModel(), http: &http.Client{Transport: new(http.Transport)}}
	w.cluster = clustertest.Start(t, func(o *devcluster.Options) {
		o.Kafka = []string{"127.0.0.1:0"}
		o.Registry = w.newRegistry
		// A parallel test could take a port that the system has chosen, while its node is down.
		o.Configure = func(n *config.Node) { n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t) }
	})
	w.client = clustertest.Dial(t, w.cluster)
	w.connectKafka()
	t.Cleanup(func() {
		w.kafka.Close()
		w.http.CloseIdleConnections()
		if t.Failed() || testing.Verbose() {
			w.report(seed)
		}
	})
	w.addTwin("one", 1)
	w.addTwin("seven", 7)
	w.growing = w.addTwin("growing", 1)
	w.addStandby()
	return w
}

func (w *world) addTwin(name string, partitions uint32) *twin {
	tw := &twin{name: name, partitions: partitions, versions: map[string]version{}, receipts: map[string]string{}}
	_, err := w.client.Topic(name).CreateWith(w.ctx, client.TopicSettings{
		Partitions: &partitions, Keys: new(logv1.KeyMode_KEY_MODE_NEWEST), CompactionLag: new(noCompaction),
	})
	require.NoError(w.t, err)
	_, err = w.client.Topic(tw.jobTopic()).CreateWith(w.ctx, client.TopicSettings{Partitions: &partitions})
	require.NoError(w.t, err)
	_, err = w.client.Topic(tw.outputTopic()).CreateWith(w.ctx, client.TopicSettings{})
	require.NoError(w.t, err)
	for _, cursor := range slices.Sorted(maps.Keys(rivalries)) {
		tw.rivalries = append(tw.rivalries, w.startRivalry(tw, cursor))
	}
	for _, kind := range followers {
		ctx, stop := context.WithCancel(w.ctx)
		tw.followers = append(tw.followers, &follower{name: kind.name, next: kind.open(w, ctx, tw), stop: stop})
	}
	w.twins = append(w.twins, tw)
	return tw
}

func (w *world) report(seed uint64) {
	w.t.Logf("the steps of seed %d:\n%s", seed, strings.Join(w.steps, "\n"))
	for _, d := range accepted {
		w.t.Log("accepted:", d.why)
	}
}

func (w *world) logf(format string, args ...any) {
	w.steps = append(w.steps, time.Now().Format("15:04:05.000 ")+fmt.Sprintf(format, args...))
}

func keyName(i int) string { return fmt.Sprint("k", i) }

func (w *world) someKey() string { return keyName(w.rand.IntN(keyCount)) }

func (w *world) newValue() string {
	w.values++
	return fmt.Sprint("v", w.values)
}

// someWrites returns new values for up to most different keys. A call keeps no order between partitions, so a key comes once.
func (w *world) someWrites(most int) (writes []write) {
	for _, i := range w.rand.Perm(keyCount)[:1+w.rand.IntN(most)] {
		writes = append(writes, write{keyName(i), w.newValue()})
	}
	return writes
}

func (r write) record() *logv1.Record {
	return &logv1.Record{Key: []byte(r.key), Value: []byte(r.value)}
}

func writeOf(r *logv1.Record) write {
	if r.GetTombstone() {
		return write{string(r.GetKey()), tombstone}
	}
	return write{string(r.GetKey()), string(r.GetValue())}
}
