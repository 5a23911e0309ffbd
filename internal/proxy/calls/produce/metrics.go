package produce

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
)

// metrics are the figures of produces. Without a registerer they are counted and not exported.
type metrics struct {
	batchRecords prometheus.Histogram
	held         prometheus.Counter
	holds        prometheus.Counter
	expired      prometheus.Counter
	dropped      prometheus.Counter
	refused      prometheus.Counter
	retries      prometheus.Counter
	resent       prometheus.Counter
	duplicates   prometheus.Counter
	ackTimeouts  prometheus.Counter
}

func newMetrics(reg prometheus.Registerer, limit *limiter) *metrics {
	m := relay.NewMetrics(reg)
	m.Gauge("produce_records_held", "Produced records that await an outcome.", func() float64 { return float64(limit.held().count) })
	m.Gauge("produce_bytes_held", "Size of the produced records that await an outcome or are kept for resending.", func() float64 { return float64(limit.held().bytes) })
	return &metrics{
		batchRecords: m.Histogram("batch_records", "Records coalesced into one batch.", prometheus.ExponentialBuckets(1, 2, 14)),
		held:         m.Counter("held_records_total", "Records that arrived while no leader made progress."),
		holds:        m.Counter("holds_total", "Times an append stream paused to wait for a leader or a retry."),
		expired:      m.Counter("hold_expired_total", "Records that timed out before a leader acknowledged them."),
		dropped:      m.Counter("dropped_records_total", "Records never sent because their client had left."),
		refused:      m.Counter("hold_refused_total", "Produces refused at a limit, such as max_held."),
		retries:      m.Counter("append_retries_total", "Append streams reopened after a failure."),
		resent:       m.Counter("batches_resent_total", "Batches retried with the same sequence numbers."),
		duplicates:   m.Counter("batches_duplicate_total", "Batches that the leader had already appended."),
		ackTimeouts:  m.Counter("ack_timeouts_total", "Append streams closed because the leader did not respond."),
	}
}

// Counts are the events since the Service was made that an operator may want to know about.
type Counts struct {
	Held        float64 // produces that came while no leader made progress
	Refused     float64 // produces refused because a bound was reached
	Expired     float64 // produces whose time ran out first
	Retries     float64 // append streams opened after one that failed
	Resent      float64 // batches sent again
	AckTimeouts float64 // append streams given up because the leader was silent
}

// Counts returns the current counts. It does not block.
func (svc *Service) Counts() Counts {
	m := svc.metrics
	return Counts{
		Held: relay.Value(m.held), Refused: relay.Value(m.refused), Expired: relay.Value(m.expired),
		Retries: relay.Value(m.retries), Resent: relay.Value(m.resent), AckTimeouts: relay.Value(m.ackTimeouts),
	}
}
