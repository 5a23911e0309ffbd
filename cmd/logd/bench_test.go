package main

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/loadgen"
	"github.com/logd-io/logd/internal/testutil"
)

// benchSummary runs a benchmark and returns its JSON summary.
func benchSummary(t *testing.T, args ...string) loadgen.Summary {
	t.Helper()
	got := logd(t, "", append([]string{"bench"}, append(args, "-format", "json")...)...)
	var s loadgen.Summary
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &s), "%s%s", got.stdout, got.stderr)
	require.Equal(t, s.Failed > 0, got.code == 1, got.stderr)
	return s
}

func TestBench(t *testing.T) {
	log, addr := startLog(t)
	for name, args := range map[string][]string{
		"by calls":               {"produce", "-n", "500", "-size", "1KiB", "-in-flight", "7", "-connections", "2"},
		"on streams":             {"produce", "-n", "500", "-size", "1KiB", "-stream", "-connections", "2"},
		"at a rate":              {"produce", "-n", "500", "-size", "1KiB", "-rate", "100000"},
		"a stream with a window": {"produce", "-n", "500", "-size", "1KiB", "-stream", "-in-flight", "1"},
	} {
		t.Run(name, func(t *testing.T) {
			log.Clear()
			s := benchSummary(t, append(args, "-address", addr)...)
			require.EqualValues(t, 500, s.Records)
			require.Len(t, log.Records(), 500, "the log has as many records as the summary reports")
			require.Len(t, log.Records()[0].GetValue(), 1024)
			require.InEpsilon(t, s.PerSecond*1024, s.BytesPerSecond, 0.001)
			require.LessOrEqual(t, s.Latency["p50"], s.Latency["max"])
			var counted int64
			for _, b := range s.Histogram {
				counted += b.Count
			}
			require.EqualValues(t, 500, counted)
			require.GreaterOrEqual(t, s.Histogram[len(s.Histogram)-1].Below, s.Latency["max"])
		})
	}
	for name, args := range map[string][]string{
		"to the end":           {"consume", "-readers", "2"},
		"up to a record count": {"consume", "-readers", "3", "-n", "1000"},
		"following":            {"consume", "-readers", "2", "-follow", "-from", "earliest", "-n", "1000"},
	} {
		t.Run(name, func(t *testing.T) {
			s := benchSummary(t, append(args, "-address", addr)...)
			require.EqualValues(t, 1000, s.Records)
			require.InEpsilon(t, s.PerSecond*1024, s.BytesPerSecond, 0.001)
		})
	}
	t.Run("for a duration", func(t *testing.T) {
		var s loadgen.Summary
		withGrowingTimeout(t, func(length time.Duration) bool {
			s = benchSummary(t, "consume", "-readers", "2", "-follow", "-from", "earliest", "-for", length.String(), "-address", addr)
			return s.Records == 1000
		})
		require.InEpsilon(t, s.PerSecond*1024, s.BytesPerSecond, 0.001)
	})
}

func TestBenchReportsFailures(t *testing.T) {
	log, addr := startLog(t)
	log.Limit = 3
	got := logd(t, "", "bench", "produce", "-address", addr, "-n", "10", "-in-flight", "1")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stdout, "How long a record until acknowledged")
	require.Contains(t, got.stderr, "7 failed, the first with: ")
	require.Contains(t, got.stderr, "a limit is reached")

	got = logd(t, "", "bench", "produce", "-address", addr, "-n", "10", "-stream")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "a limit is reached")

	got = logd(t, "", "bench", "produce", "-address", addr, "-for", "1h", "-in-flight", "1")
	require.Contains(t, got.stderr, "100 failed", "the benchmark gives up early if no call has succeeded")

	got = logd(t, "", "bench", "produce", "-address", testutil.UnusedAddr(t))
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "is it running")
	require.Empty(t, got.stdout)
	for _, args := range [][]string{{"-size", "2MiB"}, {"-size", "x"}, {"-in-flight", "0"}, {"-rate", "-1"}, {"-connections", "0"}} {
		got = logd(t, "", append([]string{"bench", "produce", "-address", addr}, args...)...)
		require.Equal(t, 2, got.code, args)
	}
}
