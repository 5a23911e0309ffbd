package e2e_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// openFiles returns how many file descriptors a process has open.
func openFiles(p *harness.Process) int {
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.PID()))
	if err != nil {
		return 0
	}
	return len(open)
}

// flood keeps n silent connections open on each address, and replaces each one that is closed. The returned
// function ends it.
func flood(ctx context.Context, n int, addresses ...string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for i := range n * len(addresses) {
		wg.Go(func() {
			for ctx.Err() == nil {
				conn, err := new(net.Dialer).DialContext(ctx, "tcp", addresses[i%len(addresses)])
				if err == nil {
					end := context.AfterFunc(ctx, func() { _ = conn.Close() })
					_, _ = conn.Read(make([]byte, 1)) // until either side closes it
					end()
					_ = conn.Close()
				}
				select { // pause, to leave CPU for the processes under test
				case <-time.After(100 * time.Millisecond):
				case <-ctx.Done():
				}
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}

// An attacker who reaches the ports without a certificate can keep others out for a while, but takes no file
// descriptors from the log. The node can still open segments.
func TestFloodLeavesFileDescriptorsForTheLog(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	for _, n := range w.Nodes {
		appendConfig(t, n, "log { segment_size = \"64KiB\" }\n"+keepInLog)
	}
	const limit = 200
	for _, n := range w.Nodes {
		n.Args = append([]string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, limit), n.Path}, n.Args...)
		n.Path = "/bin/sh"
	}
	w.up()
	tr := w.load()
	tr.more(1000)
	leader := w.leader()
	before := w.stats(leader).GetSegments()
	filesBefore := openFiles(leader.Process)
	stop := flood(w.ctx, limit/2, leader.RPC, leader.Gossip, leader.Admin)
	w.until("the flood's connections are open", func() error {
		if n := openFiles(leader.Process); n < filesBefore+limit/8 {
			return fmt.Errorf("%d files open, %d without a flood", n, filesBefore)
		}
		return nil
	})
	tr.more(500)
	w.until("the leader opens another segment", func() error {
		if n := w.stats(leader).GetSegments(); n <= before {
			return fmt.Errorf("%d segments, %d before the flood", n, before)
		}
		return nil
	})
	stop()
	for _, n := range w.Nodes {
		require.True(t, n.IsRunning(), "%s ended:\n%s", n.Name, n.Tail(20))
	}
	tr.finish()
}
