package telemetry_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
)

// stalledPipe imitates a pipe with a stalled reader: Write blocks until the test lets the reading begin.
type stalledPipe struct {
	read  chan struct{} // closed to unblock Write
	lines strings.Builder
}

func (r *stalledPipe) Write(p []byte) (int, error) {
	<-r.read
	return r.lines.Write(p)
}

var missingLinesPattern = regexp.MustCompile(`lines are missing here.*\blines"?[:=](\d+)`)

func TestLoggingDoesNotWaitForAReaderThatHangs(t *testing.T) {
	for format, number := range map[string]string{"text": " n=%d ", "json": `"n":%d,`} {
		t.Run(format, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				r := &stalledPipe{read: make(chan struct{})}
				out := telemetry.NewOutput(r)
				reg := prometheus.NewRegistry()
				l, err := telemetry.NewLogger(telemetry.LogOptions{Name: "logd", Level: "debug", Format: format, Output: out, Registerer: reg})
				require.NoError(t, err)
				pad := strings.Repeat(".", 1<<10)
				l.Info("line", "n", 0, "pad", pad)
				synctest.Wait() // the first line hangs in Write
				const n = 1000
				for i := 1; i < n; i++ {
					l.Debug("line", "n", i, "pad", pad)
				}
				l.Error("a fault")
				require.Positive(t, out.Dropped())
				require.NoError(t, promtest.GatherAndCompare(reg, strings.NewReader(fmt.Sprintf(`
# HELP logd_log_lines_dropped_total Log lines dropped because standard error blocked or failed.
# TYPE logd_log_lines_dropped_total counter
logd_log_lines_dropped_total %d
`, out.Dropped()))))
				close(r.read)
				synctest.Wait()
				l.Info("line", "n", n, "pad", pad)
				out.Close(t.Context())

				lines := strings.Split(strings.TrimSuffix(r.lines.String(), "\n"), "\n")
				written := n - int(out.Dropped())
				require.Len(t, lines, written+3)
				for i, line := range lines[:written] {
					require.Contains(t, line, fmt.Sprintf(number, i))
				}
				require.Contains(t, lines[written], "a fault", "room is kept for errors")
				notice := missingLinesPattern.FindStringSubmatch(lines[written+1])
				require.NotNil(t, notice, lines[written+1])
				require.Equal(t, strconv.FormatUint(out.Dropped(), 10), notice[1])
				require.Contains(t, lines[written+2], fmt.Sprintf(number, n))
			})
		})
	}
}

// disk is a writer that accepts a limited number of bytes, and then fails like a full disk.
type disk struct {
	space int
	lines strings.Builder
}

func (d *disk) Write(p []byte) (int, error) {
	n := min(len(p), d.space)
	d.space -= n
	d.lines.Write(p[:n])
	if n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func TestOutputReportsLinesLostToAFullDisk(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		d := &disk{space: len("one\ntw")}
		out := telemetry.NewOutput(d)
		for _, line := range []string{"one\n", "two\n", "three\nfour\n"} {
			n, err := io.WriteString(out, line)
			require.NoError(t, err)
			require.Equal(t, len(line), n)
			synctest.Wait()
		}
		require.EqualValues(t, 3, out.Dropped())
		d.space = 1000
		_, _ = io.WriteString(out, "five\n")
		out.Close(t.Context())
		require.Equal(t, "one\ntw\n==> 3 lines are missing here: they could not be written\nfive\n", d.lines.String())
	})
}

// writeRecorder records each write.
type writeRecorder struct{ writes []string }

func (s *writeRecorder) Write(p []byte) (int, error) {
	s.writes = append(s.writes, string(p))
	return len(p), nil
}

func TestLinesStayWhole(t *testing.T) {
	var s writeRecorder
	out := telemetry.NewOutput(&s)
	long := strings.Repeat("x", 10_000) + "\n"
	var want strings.Builder
	for i := range 1000 {
		line := fmt.Sprintf("%d %s\n", i, strings.Repeat("y", i%300))
		if i%100 == 0 {
			line = long
		}
		want.WriteString(line)
		_, _ = io.WriteString(out, line)
	}
	out.Close(t.Context())
	require.Equal(t, want.String(), strings.Join(s.writes, ""))
	for _, w := range s.writes {
		require.True(t, strings.HasSuffix(w, "\n"), "a write ends within a line")
		require.True(t, len(w) <= 4096 || strings.HasSuffix(w, long), "a pipe would not take %d bytes whole", len(w))
	}
}

// A pipe that is never read blocks neither Write nor Close.
func TestCloseDoesNotWaitForAReaderThatHangs(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	out := telemetry.NewOutput(w)
	for range 1000 {
		_, _ = io.WriteString(out, strings.Repeat("x", 1023)+"\n")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	out.Close(ctx)
	require.Error(t, ctx.Err())
	require.NoError(t, r.Close()) // which ends the write that hangs
	out.Close(t.Context())
	require.NoError(t, w.Close())
	require.Positive(t, out.Dropped())
	before := out.Dropped()
	_, _ = io.WriteString(out, "late\n")
	require.Equal(t, before+1, out.Dropped())
}

// Measures the caller's cost for one line, while a reader takes all lines.
func BenchmarkLogLine(b *testing.B) {
	for _, queued := range []bool{false, true} {
		b.Run(fmt.Sprintf("queued=%t", queued), func(b *testing.B) {
			r, w, err := os.Pipe()
			require.NoError(b, err)
			read := make(chan struct{})
			go func() { // ends with the pipe, and is waited for
				defer close(read)
				_, _ = io.Copy(io.Discard, r)
			}()
			out := telemetry.NewOutput(w)
			var to io.Writer = w
			if queued {
				to = out
			}
			l, err := telemetry.NewLogger(telemetry.LogOptions{Name: "logd", Level: "info", Format: "text", Output: to})
			require.NoError(b, err)
			for b.Loop() {
				l.Info("a peer was heard of", "peer", "n1.0a1b2c3d", "term", 7)
			}
			out.Close(b.Context())
			b.ReportMetric(float64(out.Dropped())/float64(b.N), "dropped/op")
			require.NoError(b, w.Close())
			<-read
			require.NoError(b, r.Close())
		})
	}
}
