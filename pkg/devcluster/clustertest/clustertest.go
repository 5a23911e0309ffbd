// Package clustertest gives a Go test a real cluster: three nodes and a proxy, in the process of the
// test, on ports that are free.
//
//	func TestOrdersAreKept(t *testing.T) {
//		cluster := clustertest.Start(t)
//		log := clustertest.Dial(t, cluster)
//		...
//		leader, err := cluster.WaitLeader(t.Context())
//		...
//		leader.Kill()
//	}
//
// Promised to importers.
package clustertest

import (
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// readyTimeout is how long a cluster may take to elect a leader on a busy machine.
const readyTimeout = time.Minute

// Start starts a cluster and waits until it takes records. The cluster ends with the test, which fails
// if a node or the proxy ended by itself. With -test.v, the cluster logs to the test's log.
//
// Each function in changes may modify the options before the cluster starts.
func Start(t testing.TB, changes ...func(*devcluster.Options)) *devcluster.Cluster {
	t.Helper()
	opt := devcluster.Options{Dir: t.TempDir(), AnyPort: true, Heartbeat: time.Second}
	if testing.Verbose() {
		out := &output{w: t.Output()}
		t.Cleanup(out.end)
		opt.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: out})
	}
	for _, change := range changes {
		change(&opt)
	}
	c, err := devcluster.Start(opt)
	if err != nil {
		t.Fatalf("start a cluster: %v", err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("stop the cluster: %v", err)
		}
		select {
		case err := <-c.Failed():
			t.Errorf("a part of the cluster ended by itself: %v", err)
		default:
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), readyTimeout)
	defer cancel()
	if err := c.Ready(ctx); err != nil {
		t.Fatalf("the cluster does not take records: %v", err)
	}
	return c
}

// Dial returns a client of the cluster's proxy, which ends with the test.
func Dial(t testing.TB, c *devcluster.Cluster) *client.Client {
	t.Helper()
	log, err := client.Dial(c.Proxy(), nil)
	if err != nil {
		t.Fatalf("connect to the cluster: %v", err)
	}
	t.Cleanup(func() {
		if err := log.Close(); err != nil {
			t.Errorf("disconnect from the cluster: %v", err)
		}
	})
	return log
}

// output is the log of a test. It drops the lines that timers of gossip write after the test has ended,
// since package testing panics at them.
type output struct {
	mu sync.Mutex
	w  io.Writer // guarded by mu
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(b)
}

func (o *output) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w = io.Discard
}
