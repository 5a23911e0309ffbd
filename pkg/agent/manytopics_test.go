//go:build unix

package agent_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

var manyTopics = flag.Int("topics", 100_000, "topics of BenchmarkManyTopics")

// BenchmarkManyTopics measures one node and its proxy. Each topic has packed records and a lagging cursor of a Kafka group.
// A tenth of them has keep_unfinished and a queue with a scheduled job, a tenth a size, and a tenth an age of its own.
// It ignores b.N, and takes almost three minutes.
func BenchmarkManyTopics(b *testing.B) {
	cluster := clustertest.Start(b, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Configure = func(c *config.Node) {
			c.Retain.Age = 30 * 24 * time.Hour
			c.Log.ScrubRate = 0
		}
	})
	n := crowdedNode{b, cluster.Nodes()[0].Agent(), &erase.Cluster{Conn: testutil.Dial(b, cluster.Proxy(), nil), Timeout: time.Minute}}
	n.fill()
	n.measure("first-survey", func() {
		for !strings.Contains(n.scrape(), "logd_consumers_max_lag_seconds") {
			time.Sleep(time.Second)
		}
	})

	const seconds = 20
	time.Sleep(90 * time.Second) // the loops visit each new topic once, some after a minute's pause
	cpu, elapsed := n.cost(func() { time.Sleep(seconds * time.Second) })
	b.ReportMetric(100*cpu.Seconds()/elapsed.Seconds(), "idle-%core")
	cpu, elapsed = n.cost(func() {
		for i := range seconds {
			require.NoError(b, n.write(i, i+1))
			time.Sleep(time.Second)
		}
	})
	b.ReportMetric(100*cpu.Seconds()/elapsed.Seconds(), "write-a-second-%core")

	// The last survey has expired, so the scrape begins a new one. Its CPU time includes what follows in the background.
	cpu, _ = n.cost(func() {
		began := time.Now()
		n.scrape()
		b.ReportMetric(time.Since(began).Seconds(), "scrape-s")
		time.Sleep(2 * time.Second)
	})
	b.ReportMetric(cpu.Seconds(), "scrape-cpu-s")
	n.measure("erase", n.eraseRecord)
	b.ReportMetric(0, "ns/op")
}

type crowdedNode struct {
	b      *testing.B
	agent  *agent.Agent
	eraser *erase.Cluster
}

// tenant returns names whose order differs from that of their creation.
func tenant(i int) string { return fmt.Sprintf("tenant-%08x", uint32(i)*2654435761) }

func (n crowdedNode) fill() {
	ctx := n.b.Context()
	n.inSteps(1, func(i, _ int) error { return n.create(ctx, i) })
	n.inSteps(record.MaxParts, n.write)
	n.inSteps(100, func(from, to int) error {
		commit := entry.GroupCommit{Group: fmt.Sprint("group", from), Generation: -1}
		for i := from; i < to; i++ {
			commit.Offsets = append(commit.Offsets, entry.GroupOffset{Topic: tenant(i)})
		}
		verdicts, err := n.agent.Replica().CommitOffsets(ctx, commit)
		if err == nil && verdicts[0] != machine.Accepted {
			return fmt.Errorf("commit: %s", verdicts[0])
		}
		return err
	})
	purge, err := n.eraser.Purge(ctx) // it packs all records
	require.NoError(n.b, err)
	_, err = n.eraser.Wait(ctx, purge.GetErasureId())
	require.NoError(n.b, err)
}

// inSteps calls f concurrently for ranges of the topics.
func (n crowdedNode) inSteps(size int, f func(from, to int) error) {
	var g errgroup.Group
	g.SetLimit(128)
	for i := 0; i < *manyTopics; i += size {
		g.Go(func() error { return f(i, min(i+size, *manyTopics)) })
	}
	require.NoError(n.b, g.Wait())
}

// create leaves the topics without settings to their first write.
func (n crowdedNode) create(ctx context.Context, i int) error {
	configs := [10]record.TopicConfig{{KeepUnfinished: true, RetainAge: time.Hour, RetainSize: 1 << 20}, {RetainSize: 1 << 20}, {RetainAge: time.Hour}}
	c := configs[i%10]
	if c == (record.TopicConfig{}) {
		return nil
	}
	err := n.agent.Replica().CreateTopic(ctx, tenant(i), c, 0)
	if err != nil || !c.KeepUnfinished {
		return err
	}
	queue := record.Consumer{Topic: tenant(i), Name: "work", Queue: true}
	_, err = n.agent.Replica().Consumers().Change(ctx, dispatch.Caller{}, queue, dispatch.Change{Op: entry.Ensure})
	return err
}

// write appends two records to each topic of a range.
func (n crowdedNode) write(from, to int) error {
	batch := replica.Batch{Count: 2 * uint32(to-from), Timestamp: time.Now().UnixNano()}
	for i := from; i < to; i++ {
		rec := record.AppendHeader(nil, "text", strings.Repeat(tenant(i), 6))
		p := record.Part{Topic: tenant(i), Count: 2, Records: record.AppendToBatch(record.AppendToBatch(nil, rec), rec)}
		if i%10 == 0 {
			p.Schedule(record.DueAt(time.Now().Add(time.Hour)))
		}
		batch.Parts = append(batch.Parts, p)
	}
	pending, err := n.agent.Replica().Submit(batch)
	if err != nil {
		return err
	}
	result, err := pending.Wait(n.b.Context())
	if err != nil {
		return err
	}
	return result.Parts[0].Err
}

func (n crowdedNode) scrape() string {
	resp, err := http.Get("http://" + n.agent.AdminAddr() + "/metrics")
	require.NoError(n.b, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(n.b, err)
	return string(body)
}

// eraseRecord makes the calls of logd erase -wait.
func (n crowdedNode) eraseRecord() {
	ctx := n.b.Context()
	erasure, err := n.eraser.Erase(ctx, erase.Selection{Topic: tenant(0), Offsets: offsets.Set{{First: 0, Next: 1}}})
	require.NoError(n.b, err)
	_, err = n.eraser.Wait(ctx, erasure.ID)
	require.NoError(n.b, err)
}

func (n crowdedNode) measure(name string, f func()) {
	cpu, elapsed := n.cost(f)
	n.b.ReportMetric(cpu.Seconds(), name+"-cpu-s")
	n.b.ReportMetric(elapsed.Seconds(), name+"-s")
}

// cost returns the CPU time of the process while f runs.
func (n crowdedNode) cost(f func()) (cpu, elapsed time.Duration) {
	used := func() time.Duration {
		var u syscall.Rusage
		require.NoError(n.b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	runtime.GC() // the garbage of earlier phases must not count
	before := used()
	began := time.Now()
	f()
	return used() - before, time.Since(began)
}
