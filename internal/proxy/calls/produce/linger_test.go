package produce_test

import (
	"bytes"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// slowLog is a proxy whose leader commits one batch at a time.
type slowLog struct {
	t     *testing.T
	proxy *forwardtest.Proxy
	nodes *forwardtest.Cluster
}

func newSlowLog(t *testing.T, commit time.Duration) slowLog {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { time.Sleep(commit); return nil }
	return slowLog{t, forwardtest.NewProxy(t, c, nil), c}
}

// call produces a record, and returns how long that took.
func (l slowLog) call(value string) time.Duration {
	begun := time.Now()
	_, err := l.proxy.Produce(l.t.Context(), forwardtest.Request(value))
	assert.NoError(l.t, err)
	return time.Since(begun)
}

// calls starts n calls, one every gap, and returns how long each took.
func (l slowLog) calls(n int, gap time.Duration) []time.Duration {
	took := make([]time.Duration, n)
	var callers sync.WaitGroup
	for i := range n {
		time.Sleep(gap)
		callers.Go(func() { took[i] = l.call("r") })
	}
	callers.Wait()
	return took
}

// ../DESIGN.md X16
func TestLinger(t *testing.T) {
	const commit = time.Millisecond
	forwardtest.Run(t, "callers that wait for their answers share one commit", func(t *testing.T) {
		l := newSlowLog(t, commit)
		var callers sync.WaitGroup
		for i := range 16 {
			callers.Go(func() {
				for round := range 50 {
					time.Sleep(time.Duration(i+1) * time.Microsecond)
					if took := l.call("r"); round == 25 {
						assert.Less(t, took, commit*11/10)
					}
				}
			})
		}
		callers.Wait()
	})
	for commit, wait := range map[time.Duration]time.Duration{commit: 4 * commit, 100 * commit: 5 * time.Millisecond} {
		forwardtest.Run(t, "the wait is bounded at "+commit.String(), func(t *testing.T) {
			l := newSlowLog(t, commit)
			l.calls(16, time.Microsecond) // their last batch waits for another, so its round trip has two commits
			require.Equal(t, wait+commit, l.call("r"))
			require.Equal(t, commit, l.call("r"))
		})
	}
	forwardtest.Run(t, "a call after the wait is sent at once", func(t *testing.T) {
		l := newSlowLog(t, commit)
		l.calls(16, time.Microsecond)
		time.Sleep(5 * time.Millisecond)
		require.Equal(t, commit, l.call("r"))
	})
	forwardtest.Run(t, "a full batch is sent at once", func(t *testing.T) {
		l := newSlowLog(t, commit)
		l.calls(16, time.Microsecond)
		require.Equal(t, commit, l.call(string(make([]byte, 256<<10))))
	})
	forwardtest.Run(t, "useless waits become rare", func(t *testing.T) {
		l := newSlowLog(t, commit)
		delayed := 0
		for range 200 {
			l.calls(16, time.Microsecond)
			if l.call("r") > commit {
				delayed++
			}
		}
		require.LessOrEqual(t, delayed, 10)
	})
	forwardtest.Run(t, "a steady rate waits only for commits", func(t *testing.T) {
		l := newSlowLog(t, commit)
		l.calls(500, time.Microsecond)
		for _, took := range l.calls(1000, commit/10)[100:990] { // ignore the first and the last calls
			require.LessOrEqual(t, took, 2*commit)
		}
	})
}

// A record that lingers gets its outcome, and is appended at most once, whatever happens meanwhile.
func TestLingerDuringFailuresAndShutdown(t *testing.T) {
	const commit, wait = time.Millisecond, 4 * time.Millisecond
	// run starts a subtest with a stream whose record "x" lingers. It checks that the values in want reach the log from
	// then on.
	run := func(name string, want []string, test func(t *testing.T, l slowLog, recv func() error)) {
		forwardtest.Run(t, name, func(t *testing.T) {
			l := newSlowLog(t, commit)
			l.calls(16, time.Microsecond)
			s, err := l.proxy.ProduceStream(forwardtest.Context(t, time.Second))
			require.NoError(t, err)
			require.NoError(t, s.Send(forwardtest.Request("x")))
			synctest.Wait()
			test(t, l, func() error { _, err := s.Recv(); return err })
			require.Equal(t, want, l.nodes.Values()[16:])
		})
	}
	succeedsAfter := func(t *testing.T, want time.Duration, recv func() error) {
		t.Helper()
		begun := time.Now()
		require.NoError(t, recv())
		require.Equal(t, want, time.Since(begun))
	}
	x, full := []string{"x"}, string(make([]byte, 256<<10))
	run("a drain waits for the record", x, func(t *testing.T, l slowLog, recv func() error) {
		l.proxy.Forwarder.Drain()
		succeedsAfter(t, wait+commit, recv)
		forwardtest.RequireReason(t, apierr.ReasonDraining, recv())
	})
	run("Close refuses the record", []string{}, func(t *testing.T, l slowLog, recv func() error) {
		require.NoError(t, l.proxy.Forwarder.Close())
		forwardtest.RequireReason(t, apierr.ReasonDraining, recv())
	})
	run("a new leader gets the record when the wait ends", x, func(t *testing.T, l slowLog, recv func() error) {
		l.nodes.Lead("b")
		succeedsAfter(t, wait, recv)
	})
	run("the wait ends without a leader", x, func(t *testing.T, l slowLog, recv func() error) {
		l.nodes.Lead("")
		time.AfterFunc(2*wait, func() { l.nodes.Lead("a") })
		succeedsAfter(t, 2*wait+commit, recv)
	})
	run("a refused batch does not linger again", []string{"x", full, "y"}, func(t *testing.T, l slowLog, recv func() error) {
		a, b := l.nodes.Nodes["a"], l.nodes.Nodes["b"]
		// Node a refuses at once, and node b is slow.
		a.Set(func() { b.Set(func() { a.OnAppend, b.OnAppend = nil, a.OnAppend }) })
		l.nodes.Elect("b")
		require.Equal(t, 2*commit, l.call(full), "a full batch ends the wait, and is sent after x")
		require.Equal(t, commit, l.call("y"))
		succeedsAfter(t, 0, recv)
	})
	run("an invalid record in the same batch fails alone", x, func(t *testing.T, l slowLog, recv func() error) {
		a := l.nodes.Nodes["a"]
		a.Set(func() {
			a.OnAppend = func(r *nodev1.AppendRequest) error {
				if bytes.Contains(r.Parts[0].Records, []byte("bad")) {
					return apierr.Invalid{Field: "records"}
				}
				return nil
			}
		})
		bad := forwardtest.ProduceAsync(t, l.proxy, "bad")
		succeedsAfter(t, wait, recv)
		forwardtest.RequireReason(t, apierr.ReasonInvalid, <-bad)
	})
}
