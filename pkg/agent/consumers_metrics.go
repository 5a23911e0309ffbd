package agent

import (
	"github.com/prometheus/client_golang/prometheus"
)

// consumerMetrics has the totals of all cursors and queues, and series for each one that a survey names.
type consumerMetrics struct {
	descs
	a *Agent

	count, allLag, worstLag, worstAge, allSkipped, allDead, allInFlight, allWaiting *prometheus.Desc
	lag, age, skipped, dead, lastDead, inFlight, waiting                            *prometheus.Desc
}

func newConsumerMetrics(a *Agent) *consumerMetrics {
	m := &consumerMetrics{a: a}
	m.count = m.add("logd_consumers", "Cursors and queues.", "kind")
	m.allLag = m.add("logd_consumers_lag_records", "Unfinished records of all cursors and queues together.")
	m.worstLag = m.add("logd_consumers_max_lag_records", "Unfinished records of the cursor or queue that is furthest behind.")
	m.worstAge = m.add("logd_consumers_max_lag_seconds", "Age of the oldest record that a cursor or a queue has not finished.")
	m.allSkipped = m.add("logd_consumers_skipped_records", "Skipped records of all cursors and queues together.")
	m.allDead = m.add("logd_consumers_dead_letters", "Dead letters of all existing queues since their creation.")
	m.allInFlight = m.add("logd_consumers_in_flight_records", "Records that the workers of all queues hold; 0 on a follower.")
	m.allWaiting = m.add("logd_consumers_waiting_receivers", "Receive calls that wait on any queue; 0 on a follower.")
	named := func(name, help string) *prometheus.Desc { return m.add(name, help, "topic", "kind", "consumer") }
	m.lag = named("logd_consumer_lag_records", "Readable records that the cursor or queue has not finished.")
	m.age = named("logd_consumer_lag_seconds", "Age of the oldest record that the cursor or queue has not finished.")
	m.skipped = named("logd_consumer_skipped_records", "Records that retention deleted unfinished. A cursor's count resets at its next commit.")
	m.dead = named("logd_consumer_dead_letters_total", "Dead letters of the queue since its creation.")
	m.lastDead = named("logd_consumer_last_dead_letter_timestamp_seconds", "Unix time when this process last saw a new dead letter of the queue; 0: never.")
	m.inFlight = named("logd_consumer_in_flight_records", "Records that the queue's workers hold; 0 on a follower.")
	m.waiting = named("logd_consumer_waiting_receivers", "Receive calls that wait on the queue; 0 on a follower.")
	return m
}

// Collect implements prometheus.Collector.
func (m *consumerMetrics) Collect(ch chan<- prometheus.Metric) {
	if !m.a.replica.View().Ready {
		return // while the node replays its log, consumers would seem to lag, and old dead letters to be new
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	v := m.a.consumers.survey()
	gauge(m.count, float64(v.cursors), "cursor")
	gauge(m.count, float64(v.queues), "queue")
	gauge(m.allLag, float64(v.total.Records))
	gauge(m.worstLag, float64(v.maxLag))
	gauge(m.worstAge, v.total.Age.Seconds())
	gauge(m.allSkipped, float64(v.total.skipped))
	gauge(m.allDead, float64(v.total.dead))
	gauge(m.allInFlight, float64(v.total.InFlight))
	gauge(m.allWaiting, float64(v.total.Waiting))
	for _, c := range v.named {
		labels := []string{c.Topic, c.Kind(), c.Name}
		gauge(m.lag, float64(c.Records), labels...)
		gauge(m.age, c.Age.Seconds(), labels...)
		gauge(m.skipped, float64(c.skipped), labels...)
		if c.Queue {
			ch <- prometheus.MustNewConstMetric(m.dead, prometheus.CounterValue, float64(c.dead), labels...)
			gauge(m.lastDead, float64(max(c.lastDead.Unix(), 0)), labels...)
			gauge(m.inFlight, float64(c.InFlight), labels...)
			gauge(m.waiting, float64(c.Waiting), labels...)
		}
	}
}
