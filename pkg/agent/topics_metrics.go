package agent

import (
	"github.com/prometheus/client_golang/prometheus"
)

// topicMetrics has the totals of all topics, and series for the topics that the setting topics.metrics names. It reads
// these topics at each scrape, so that a deleted topic leaves no stale series.
type topicMetrics struct {
	descs
	a *Agent

	enabled, count, limit, state, stateLimit, share, pinned, room, failing *prometheus.Desc
	records, written, lowest, size, held, lastWrite                        *prometheus.Desc
}

func newTopicMetrics(a *Agent) *topicMetrics {
	m := &topicMetrics{a: a}
	m.enabled = m.add("logd_topics_enabled", "1 once the cluster has used topics. Versions without topics then cannot read its data.")
	m.count = m.add("logd_topics", "Topics besides default.")
	m.limit = m.add("logd_topics_limit", "How many topics may exist: topics.max of the leader.")
	m.state = m.add("logd_topics_state_bytes", "Size of the topics, cursors and queues in the replicated state.")
	m.stateLimit = m.add("logd_topics_state_limit_bytes", "State size at which the cluster creates no more topics, cursors or queues.")
	m.share = m.add("logd_topics_fullest_share_ratio", "Highest use of a principal's share of that state, as a fraction; at 1 the principal can create no more.")
	m.pinned = m.add("logd_topics_pinned_bytes", "Disk space that retain cannot free because of topics with an age of their own.")
	m.room = m.add("logd_topics_room_bytes", "Disk space that the log may use: everything but the reserve, at most retain.size.")
	m.failing = m.add("logd_topics_blocks_failing", "1 while this node leads and cannot apply a topic block of its configuration.")
	m.records = m.add("logd_topic_records_total", "Records ever written to the topic: its next offset.", "topic")
	m.written = m.add("logd_topic_written_bytes_total", "Size of the records ever written to the topic.", "topic")
	m.lowest = m.add("logd_topic_lowest_offset", "Lowest readable offset of the topic.", "topic")
	m.size = m.add("logd_topic_bytes", "Size of the topic's readable records.", "topic")
	m.held = m.add("logd_topic_held_bytes", "Disk space from the topic's oldest record on, including later records of other topics.", "topic")
	m.lastWrite = m.add("logd_topic_last_write_timestamp_seconds", "Unix time of the topic's last write; 0: none since topics were enabled.", "topic")
	return m
}

// Collect implements prometheus.Collector.
func (m *topicMetrics) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	u, enabled := m.a.measureTopics(), 0.0
	if m.a.replica.Topics().IsEnabled() {
		enabled = 1
	}
	gauge(m.enabled, enabled)
	gauge(m.count, float64(u.Topics))
	gauge(m.limit, float64(u.MaxTopics))
	gauge(m.state, float64(u.StateBytes))
	gauge(m.stateLimit, float64(u.MaxStateBytes))
	gauge(m.share, u.FullestShare)
	gauge(m.pinned, float64(u.pinned))
	gauge(m.room, float64(u.room))
	gauge(m.failing, float64(u.blocksFailing()))
	if !m.a.replica.View().Ready {
		return // while the node replays its log, the counters would seem to begin again
	}
	for _, name := range m.a.live.Load().Topics.Metrics {
		t, extent, err := m.a.extentOf(name)
		if err != nil {
			continue
		}
		ch <- prometheus.MustNewConstMetric(m.records, prometheus.CounterValue, float64(t.Next), name)
		ch <- prometheus.MustNewConstMetric(m.written, prometheus.CounterValue, float64(t.Bytes), name)
		gauge(m.lowest, float64(extent.Lowest), name)
		gauge(m.size, float64(extent.Bytes), name)
		gauge(m.held, float64(extent.Held), name)
		gauge(m.lastWrite, float64(t.LastWrite)/1e9, name)
	}
}
