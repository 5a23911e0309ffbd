package telemetry_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	hclog "github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/admintest"
)

// startMonitoredAdmin starts an admin server with a logger at level warn.
func startMonitoredAdmin(t *testing.T, format string) (*admintest.Server, *telemetry.Logger, *bytes.Buffer) {
	t.Helper()
	var out bytes.Buffer
	l, err := telemetry.NewLogger(telemetry.LogOptions{Name: "logd", Level: "warn", Format: format, Output: &out})
	require.NoError(t, err)
	return admintest.Start(t, telemetry.AdminOptions{Logger: l.Named("admin")}), l, &out
}

// watchLog opens /api/monitor.
func watchLog(t *testing.T, a *admintest.Server, query string) (*bufio.Scanner, context.CancelFunc) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	t.Cleanup(cancel)
	res, err := testutil.Open(ctx, http.DefaultClient, "http://"+a.Addr().String()+"/api/monitor?"+query)
	require.NoError(t, err)
	t.Cleanup(func() { _ = res.Body.Close() })
	require.Equal(t, http.StatusOK, res.StatusCode)
	return bufio.NewScanner(res.Body), cancel
}

func next(t *testing.T, s *bufio.Scanner) string {
	t.Helper()
	require.True(t, s.Scan(), "the stream has ended: %v", s.Err())
	return s.Text()
}

func TestMonitorShowsLinesBelowTheLogLevel(t *testing.T) {
	a, l, out := startMonitoredAdmin(t, "text")
	sub := l.Named("replica").With("node", "n1")
	require.False(t, sub.IsDebug())
	all, stop := watchLog(t, a, "log_level=debug")
	require.Eventually(t, sub.IsDebug, 20*time.Second, time.Millisecond, "IsDebug is true while a watcher wants debug lines")
	raft, _ := watchLog(t, a, "log_level=trace&name=replica.raft&format=json")
	require.Eventually(t, sub.IsTrace, 20*time.Second, time.Millisecond)

	sub.Debug("checkpoint", "index", 7)
	require.Regexp(t, `\[DEBUG\] logd\.replica: checkpoint: node=n1 index=7$`, next(t, all))
	sub.Trace("not for the first")
	sub.Named("raft").Trace("vote", "term", 3)
	require.Regexp(t, `"@module":"logd.replica.raft".*"term":3`, next(t, raft), "the watcher sees only the named logger and its descendants")
	sub.Warn("seen by both")
	require.Contains(t, next(t, all), "seen by both")
	require.Equal(t, 1, strings.Count(out.String(), "\n"), "watchers do not change the level of the log itself: %s", out.String())

	stop()
	require.Eventually(t, func() bool { return sub.IsTrace() && l.Watchers() == 1 }, 20*time.Second, time.Millisecond)
	a.Stop()
	require.Equal(t, "# the process has stopped", next(t, raft))
	require.False(t, raft.Scan())
	require.NoError(t, raft.Err(), "the stream ends cleanly")
	require.Eventually(t, func() bool { return l.Watchers() == 0 }, 20*time.Second, time.Millisecond)
	require.False(t, sub.IsDebug())
}

// Logging never waits for a watcher, and the watcher learns how many lines it missed.
func TestMonitorDropsLinesForASlowWatcher(t *testing.T) {
	a, l, _ := startMonitoredAdmin(t, "text")
	lines, _ := watchLog(t, a, "log_level=debug")
	require.Eventually(t, l.IsDebug, 20*time.Second, time.Millisecond)
	const n = 8000
	pad := strings.Repeat(".", 4<<10) // together, the lines exceed the socket buffers
	done := make(chan struct{})
	go func() {
		defer close(done)
		var writers sync.WaitGroup
		for range 4 {
			writers.Go(func() {
				for range n / 4 {
					l.Debug("a line that is long", "pad", pad)
				}
			})
		}
		writers.Wait()
	}()
	testutil.Receive(t, time.Minute, done, "the end of the writers, although a watcher does not read")
	l.Debug("the last")
	got, dropped := 0, 0
	for lines.Scan() {
		var k int
		line := lines.Text()
		switch {
		case strings.Contains(line, "a line that"):
			got++
		case strings.HasPrefix(line, "# "):
			_, err := fmt.Sscanf(line, "# %d lines were dropped", &k)
			require.NoError(t, err, line)
			dropped += k
		}
		if got+dropped >= n {
			break
		}
	}
	require.NoError(t, lines.Err())
	require.Positive(t, dropped)
	t.Logf("%d lines came, %d were dropped", got, dropped)
	require.GreaterOrEqual(t, got+dropped, n, "every line arrived or was counted as dropped")
}

func TestMonitorIsForThisMachineAndBounded(t *testing.T) {
	a, l, _ := startMonitoredAdmin(t, "text")
	base := "http://" + a.Addr().String() + "/api/monitor"
	code, _ := get(t, base, "evil.example:80")
	require.Equal(t, http.StatusForbidden, code)
	for _, query := range []string{"?log_level=loud", "?log_level=off", "?format=xml", "?name=" + strings.Repeat("x", 300)} {
		code, body := get(t, base+query, "")
		require.Equal(t, http.StatusBadRequest, code, body)
	}
	for range 8 {
		watchLog(t, a, "")
	}
	code, body := get(t, base, "")
	require.Equal(t, http.StatusServiceUnavailable, code)
	require.Contains(t, body, "the limit of 8 clients watching the log")
	require.Equal(t, 8, l.Watchers())
}

func TestMonitorIsNotServedForAPlainLogger(t *testing.T) {
	a := admintest.Start(t, telemetry.AdminOptions{Logger: hclog.New(&hclog.LoggerOptions{Output: io.Discard})})
	code, _ := get(t, "http://"+a.Addr().String()+"/api/monitor", "")
	require.Equal(t, http.StatusNotFound, code)
}

// A client of the admin port that never reads delays neither logging nor the shutdown.
func TestShutdownDoesNotWaitForAWatcherThatHangs(t *testing.T) {
	a, l, _ := startMonitoredAdmin(t, "text")
	conn, err := net.Dial("tcp", a.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "GET /api/monitor?log_level=debug HTTP/1.1\r\nHost: localhost\r\n\r\n")
	require.NoError(t, err)
	require.Eventually(t, l.IsDebug, 20*time.Second, time.Millisecond)
	pad := strings.Repeat(".", 64<<10)
	for range 1000 { // more than the socket buffers and the watcher's queue hold
		l.Debug("a line that is long", "pad", pad)
	}
	a.Stop() // must not wait for the client that does not read
}
