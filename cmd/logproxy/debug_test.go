package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
)

func TestDebug(t *testing.T) {
	logger, err := telemetry.NewLogger(telemetry.LogOptions{Level: "info", Format: "text"})
	require.NoError(t, err)
	addr := startAdmin(t, telemetry.AdminOptions{
		Ready:    func() []string { return []string{"no leader known"} },
		Status:   func() any { return map[string]string{"leader_id": "n1"} },
		Gatherer: telemetry.NewRegistry("logproxy", telemetry.Build{}), Profiling: true, Logger: logger,
	})
	file := filepath.Join(t.TempDir(), "d.tar.gz")
	got := logproxy(t, "debug", "-admin", addr, "-for", "1100ms", "-every", "1s", "-o", file, "-format", "json")
	require.Equal(t, 0, got.code, got.stderr)
	var summary struct {
		File    string
		Missing []struct{ File, Why string }
	}
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &summary))
	require.Equal(t, file, summary.File)
	require.Len(t, summary.Missing, 1, "this admin server serves no events")
	require.Equal(t, "events.jsonl", summary.Missing[0].File)

	files := clitest.Archive(t, file)
	require.ElementsMatch(t, []string{
		"about.json", "readyz.txt", "metrics-0s.prom", "metrics-1s.prom", "log.txt", "cpu.pprof", "heap.pprof", "goroutines.txt",
	}, slices.Collect(maps.Keys(files)))
	require.Equal(t, "no leader known\n", files["readyz.txt"])
	require.Contains(t, files["goroutines.txt"], "telemetry.(*Admin).Run")
	require.NotEmpty(t, files["cpu.pprof"])

	info, err := os.Stat(file)
	require.NoError(t, err)
	require.EqualValues(t, 0o600, info.Mode())
	entries, err := os.ReadDir(filepath.Dir(file))
	require.NoError(t, err)
	require.Len(t, entries, 1, "no temporary file remains")

	got = logproxy(t, "debug", "-admin", addr, "-for", "1s", "-o", file)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "exists")
	require.Equal(t, files, clitest.Archive(t, file), "the existing archive is unchanged")
}

func TestDebugWritesNoFileIfTheProxyIsUnreachable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "d.tar.gz")
	got := logproxy(t, "debug", "-admin", testutil.UnusedAddr(t), "-o", file)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "is it running")
	require.NoFileExists(t, file)
	require.Equal(t, 2, logproxy(t, "debug", "-for", "0s").code)
}

// The command writes an archive that lists the missing files, even if the process sends too little,
// the process goes away, or the user does not wait.
func TestDebugOfAProcessInTrouble(t *testing.T) {
	requests := make(chan struct{}, 2) // 2: one request for the log and one for the events
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/api/status":
			_, _ = io.WriteString(w, "{}")
		case "/metrics":
			w.Header().Set("Content-Length", "1000")
			_, _ = io.WriteString(w, "up 1\n")
		case "/api/monitor", "/api/events":
			w.(http.Flusher).Flush()
			requests <- struct{}{}
			<-r.Context().Done()
		default:
			panic(http.ErrAbortHandler)
		}
	}))
	defer srv.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() { // ends once both requests have arrived
		<-requests
		<-requests
		cancel()
	}()
	var out, errs bytes.Buffer
	code := cli.Main(ctx, "logproxy", "1.2.3", commands(telemetry.ReadBuild("1.2.3")), cli.Env{Stdout: &out, Stderr: &errs},
		[]string{"debug", "-admin", srv.Listener.Addr().String(), "-for", "1h", "-o", "-"})
	require.Equal(t, 0, code, errs.String())
	file := filepath.Join(t.TempDir(), "d.tar.gz")
	require.NoError(t, os.WriteFile(file, out.Bytes(), 0o600))
	files := clitest.Archive(t, file)
	require.Contains(t, files, "about.json")
	require.Equal(t, "up 1\n", files["metrics-0s.prom"])
	require.Contains(t, errs.String(), "missing: metrics-0s.prom: unexpected EOF\n")
	for _, name := range []string{"readyz.txt", "goroutines.txt", "heap.pprof"} {
		require.Contains(t, errs.String(), "missing: "+name+": ")
		require.NotContains(t, files, name)
	}
}
