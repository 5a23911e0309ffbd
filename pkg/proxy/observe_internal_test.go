package proxy

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/adminpage"
)

// Rates and durations cover the time between two samples, and only the node's own calls.
func TestRatesByNode(t *testing.T) {
	calls := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "c"}, []string{"method", "code", "upstream"})
	took := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "h", Buckets: []float64{.001, .01, .1}}, []string{"method", "upstream"})
	rateLimited := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "p"}, []string{"method", "upstream"})
	m := &metrics{calls: calls, seconds: took, rateLimited: rateLimited}
	call := func(n int, code, node string, s float64) {
		for range n {
			calls.WithLabelValues("Produce", code, node).Inc()
			took.WithLabelValues("Produce", node).Observe(s)
		}
	}
	call(1000, "OK", "a", 1) // before the first sample, so these calls do not count
	call(1000, "Unavailable", "a", 1)
	begin := time.Now()
	from := sample{at: begin, nodes: m.byNode(), newest: 100}

	call(90, "OK", "a", .0005)
	call(5, "OutOfRange", "a", .05) // caused by the client's request
	call(5, "Unavailable", "a", .05)
	call(10, "OK", "b", 5) // above the histogram's highest bucket
	call(20, "ResourceExhausted", "c", .0005)
	rateLimited.WithLabelValues("Produce", "c").Add(15)
	r := ratesOf(from, sample{at: begin.Add(10 * time.Second), nodes: m.byNode(), newest: 1100})
	require.InDelta(t, 10, r.nodes["a"].calls, 1e-9)
	require.InDelta(t, .5, r.nodes["a"].errors, 1e-9)
	require.InDelta(t, 1, r.nodes["b"].calls, 1e-9)
	require.InDelta(t, .5, r.nodes["c"].errors, 1e-9, "refusals at a client's rate limit are not errors")
	require.InDelta(t, 13, r.calls, 1e-9)
	require.InDelta(t, 100, r.records, 1e-9)
	require.InDelta(t, .001*50/90, r.nodes["a"].p50.Seconds(), 1e-6)
	require.InDelta(t, .01+.09*9/10, r.nodes["a"].p99.Seconds(), 1e-6)
	require.Equal(t, 100*time.Millisecond, r.nodes["b"].p50, "durations above the highest bucket count as its bound")
	require.Zero(t, ratesOf(from, from).calls)
}

func TestPageFormatsNumbersAndDurations(t *testing.T) {
	for n, want := range map[float64]string{0: "0", 7: "7", 999: "999", 1000: "1,000", 1234567: "1,234,567", 999999.6: "1,000,000"} {
		require.Equal(t, want, formatCount(n))
	}
	require.Equal(t, "0.1", formatRate(.1))
	require.Equal(t, "9.9", formatRate(9.94))
	require.Equal(t, "1,200", formatRate(1200.4))
	require.Equal(t, "–", formatSeconds(secondsOrNil(0)))
	require.Equal(t, "0.5 ms", formatSeconds(secondsOrNil(500*time.Microsecond)))
	require.Equal(t, "25 ms", formatSeconds(secondsOrNil(25*time.Millisecond)))
	require.Equal(t, "1.5 s", formatSeconds(secondsOrNil(1500*time.Millisecond)))
}

func TestPageWarnsOfACertificateWhenTheLogDoes(t *testing.T) {
	const day, year = 24 * time.Hour, 365 * 24 * time.Hour
	now := time.Now()
	for _, c := range []struct {
		lifetime, left time.Duration
		text           string
		tone           adminpage.Tone
	}{
		{year, year - time.Second, "364 days", ""},
		{year, 7*day - time.Second, "6 days", adminpage.Warn},
		{year, 30 * time.Hour, "30 hours", adminpage.Warn},
		{year, -3 * day, "expired", adminpage.Bad},
		{day, day - time.Second, "23 hours", ""},
		{day, 20 * time.Minute, "20 min", adminpage.Warn},
	} {
		end := now.Add(c.left)
		text, tone := formatTimeLeft(&x509.Certificate{NotBefore: end.Add(-c.lifetime), NotAfter: end}, now)
		require.Equal(t, c.text, text)
		require.Equal(t, c.tone, tone, text)
	}
}
