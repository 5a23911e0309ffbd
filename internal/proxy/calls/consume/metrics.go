package consume

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
)

// metrics are the counters for reads. Without a registerer they are counted and not exported.
type metrics struct {
	readRetries  prometheus.Counter
	hedges       prometheus.Counter
	hedgesWon    prometheus.Counter
	sessionWaits prometheus.Counter
	sessionAsks  prometheus.Counter
	linearReads  prometheus.Counter
	resumes      prometheus.Counter
	stalls       prometheus.Counter
	badResumes   prometheus.Counter
	fallsBehind  prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, fan *fanout) *metrics {
	m := relay.NewMetrics(reg)
	m.Gauge("tails", "Consume streams of clients.", func() float64 { return float64(fan.stats().tails) })
	m.Gauge("tails_sharing", "Consume streams that share a fetch with others.", func() float64 { return float64(fan.stats().sharing) })
	m.Gauge("tail_fetches", "Open fetches: streams from nodes that feed the clients' consume streams.", func() float64 { return float64(fan.stats().fetches) })
	m.Gauge("tail_ring_bytes", "Size of the fetched records kept for slower consume streams.", func() float64 { return float64(fan.bytes.Load()) })
	return &metrics{
		readRetries:  m.Counter("read_retries_total", "Reads retried on another node."),
		hedges:       m.Counter("hedges_total", "Overdue reads that went to a second node too."),
		hedgesWon:    m.Counter("hedges_won_total", "Overdue reads that the second node served."),
		sessionWaits: m.Counter("session_behind_total", "Reads that a node refused because it was behind the requested position."),
		sessionAsks:  m.Counter("session_asks_total", "First reads of a session that asked the leader for its position."),
		linearReads:  m.Counter("linearizable_reads_total", "Reads that asked to see everything acknowledged before them."),
		resumes:      m.Counter("stream_resumes_total", "Fetches resumed on a new stream to a node."),
		stalls:       m.Counter("stream_stalls_total", "Fetches whose node stopped responding."),
		badResumes:   m.Counter("stream_resume_failed_total", "Fetches that ended because a node did not resume at the expected offset."),
		fallsBehind:  m.Counter("tail_falls_behind_total", "Times a consume stream fell behind a shared fetch."),
	}
}

// Counts are the events since the Service was made that an operator may want to know about.
type Counts struct {
	ReadRetries  float64 // reads tried on a further node
	Hedges       float64 // overdue reads that went to a second node too
	SessionWaits float64 // reads for which a node was behind
	Resumes      float64 // fetches continued on another node
	Stalls       float64 // fetches whose node stopped responding
	Slow         float64 // streams that fell behind the other streams of a shared fetch
}

// Counts returns the current counts. It does not block.
func (svc *Service) Counts() Counts {
	m := svc.metrics
	return Counts{
		ReadRetries: relay.Value(m.readRetries), Hedges: relay.Value(m.hedges), SessionWaits: relay.Value(m.sessionWaits),
		Resumes: relay.Value(m.resumes), Stalls: relay.Value(m.stalls), Slow: relay.Value(m.fallsBehind),
	}
}
