package proxy

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/base/observe/series"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	observeInterval = time.Second
	// rateWindowSeconds is the number of seconds over which rates and durations are computed.
	rateWindowSeconds = 10
	// minReportedHold is how long produces must be held before that is reported. An election takes less.
	minReportedHold = time.Second
	// routineEventThreshold is how often per second something routine, such as a retried read, must happen to cause an
	// event.
	routineEventThreshold = 20
)

// observer reads the existing counters once a second, so it adds no cost to a call. It computes rates from
// them, and adds events for unusual counts.
type observer struct {
	events   *events.Log
	forward  *forward.Forwarder
	holder   *route.Holder
	newest   func() record.Position // the highest position that a node has reported
	metrics  *metrics
	throttle *throttle.Throttle // nil: there are no rate limits

	rates        atomic.Pointer[observation]
	samples      []sample // the newest last, at most rateWindowSeconds+1; only run uses it
	holdReported bool     // the produces that are held now have been reported; only run uses it
	previous     tallies  // only run uses it
}

// observation holds the rates of the last seconds, and the totals.
type observation struct {
	calls, errors, records float64 // per second
	nodes                  map[string]nodeRates
	total                  tallies
	perSecond              tallies // per second
}

// nodeRates describes the calls that a node served. The durations cover only unary calls.
type nodeRates struct {
	calls, errors float64 // per second
	p50, p99      time.Duration
}

// sample holds the counters at one time.
type sample struct {
	at      time.Time
	newest  record.Position
	nodes   map[string]nodeCounts
	tallies tallies
}

type nodeCounts struct {
	calls, errors float64
	le            []float64 // upper bounds of the buckets, ascending
	buckets       []uint64  // cumulative
}

// tallies are counters of the data path and of the listener.
type tallies struct {
	Held, Refused, Expired, Retries, Resent, AckTimeouts float64 // see produce.Counts
	ReadRetries, SessionWaits, Resumes, Stalls, Slow     float64 // see consume.Counts
	Hedges                                               float64
	RefusedCalls, RefusedConns, UnreadEnded, Throttled   float64
}

func (o *observer) tallies() tallies {
	p := o.forward.Produces.Counts()
	c := o.forward.Reads.Counts()
	return tallies{
		Held: p.Held, Refused: p.Refused, Expired: p.Expired, Retries: p.Retries, Resent: p.Resent, AckTimeouts: p.AckTimeouts,
		ReadRetries: c.ReadRetries, Hedges: c.Hedges, SessionWaits: c.SessionWaits, Resumes: c.Resumes, Stalls: c.Stalls, Slow: c.Slow,
		RefusedCalls: series.Sum(o.metrics.refusedCalls), RefusedConns: series.Sum(o.metrics.refusedConns),
		UnreadEnded: series.Sum(o.metrics.unreadEnded), Throttled: o.throttle.Count(),
	}
}

// perSecond returns the counters of t divided by the given number of seconds.
func (t tallies) perSecond(seconds float64) tallies {
	return t.combine(t, func(a, _ float64) float64 { return a / seconds })
}

// minus returns the increase of each counter from o to t.
func (t tallies) minus(o tallies) tallies {
	return t.combine(o, func(a, b float64) float64 { return a - b })
}

// combine applies f to each counter of t and the same counter of o, and returns the results.
func (t tallies) combine(o tallies, f func(a, b float64) float64) tallies {
	return tallies{
		Held: f(t.Held, o.Held), Refused: f(t.Refused, o.Refused), Expired: f(t.Expired, o.Expired),
		Retries: f(t.Retries, o.Retries), Resent: f(t.Resent, o.Resent), AckTimeouts: f(t.AckTimeouts, o.AckTimeouts),
		ReadRetries: f(t.ReadRetries, o.ReadRetries), Hedges: f(t.Hedges, o.Hedges), SessionWaits: f(t.SessionWaits, o.SessionWaits),
		Resumes: f(t.Resumes, o.Resumes), Stalls: f(t.Stalls, o.Stalls), Slow: f(t.Slow, o.Slow),
		RefusedCalls: f(t.RefusedCalls, o.RefusedCalls), RefusedConns: f(t.RefusedConns, o.RefusedConns),
		UnreadEnded: f(t.UnreadEnded, o.UnreadEnded), Throttled: f(t.Throttled, o.Throttled),
	}
}

// run samples the counters until ctx ends.
func (o *observer) run(ctx context.Context) error {
	tick := wait.NewTicker(observeInterval)
	defer tick.Stop()
	o.takeSample()
	for {
		select {
		case <-tick.C:
			o.takeSample()
			o.events.Flush()
		case <-ctx.Done():
			return nil
		}
	}
}

func (o *observer) takeSample() {
	s := sample{at: time.Now(), newest: o.newest(), nodes: o.metrics.byNode(), tallies: o.tallies()}
	if len(o.samples) == 0 {
		o.previous = s.tallies
	}
	o.addEvents(s.tallies.minus(o.previous))
	o.previous = s.tallies
	if len(o.samples) > rateWindowSeconds {
		o.samples = slices.Delete(o.samples, 0, 1)
	}
	o.samples = append(o.samples, s)
	o.rates.Store(ratesOf(o.samples[0], s))
}

// addEvents adds events for d, the increase of the counters since the last sample.
func (o *observer) addEvents(d tallies) {
	heldFor, held := o.forward.Produces.Holding()
	switch {
	case heldFor == 0:
		o.holdReported = false
	case heldFor >= minReportedHold && !o.holdReported:
		o.holdReported = true
		reason := "produces wait for a leader"
		if l := o.holder.Load().Leader; l != nil {
			reason = "produces wait, as " + l.ID() + " makes no progress"
		}
		o.events.Add(events.Event{Kind: "holding", Severity: events.Warning, Count: held,
			Text: fmt.Sprintf("%s: %d held so far", reason, held)})
	}
	for _, e := range []struct {
		kind      string
		severity  events.Severity
		count     float64
		threshold float64
		singular  string // the text for a count of one
		plural    string // the format for a higher count
	}{
		{"refused", events.Warning, d.RefusedCalls, 1, "a call was refused because the proxy reached its limit of calls or of memory", "%.0f calls were refused because the proxy reached its limit of calls or of memory"},
		{"throttled", events.Warning, d.Throttled, 1, "a client was slowed down or refused because it exceeded its rate limit", "clients were slowed down or refused %.0f times because they exceeded their rate limits"},
		{"refused_connections", events.Warning, d.RefusedConns, 1, "a connection was closed because the proxy reached a limit", "%.0f connections were closed because the proxy reached a limit"},
		{"unread", events.Warning, d.UnreadEnded, 1, "a stream was ended because its client did not read", "%.0f streams were ended because their clients did not read"},
		{"refused_produces", events.Warning, d.Refused, 1, "a produce was refused because the proxy holds too many", "%.0f produces were refused because the proxy holds too many"},
		{"expired", events.Error, d.Expired, 1, "a produce ran out of time before a leader took or acknowledged it", "%.0f produces ran out of time before a leader took or acknowledged them"},
		{"silent_leader", events.Warning, d.AckTimeouts, 1, "an append stream was closed because the leader did not acknowledge", "%.0f append streams were closed because the leader did not acknowledge"},
		{"retries", events.Info, d.Retries, 1, "an append stream was reopened after a failure", "append streams were reopened after failures, %.0f times"},
		{"resent", events.Info, d.Resent, 1, "a batch was sent again, with the same sequence numbers", "%.0f batches were sent again, with the same sequence numbers"},
		{"read_retries", events.Info, d.ReadRetries, routineEventThreshold, "", "%.0f reads were retried on another node"},
		{"session_waits", events.Info, d.SessionWaits, routineEventThreshold, "", "%.0f reads reached a node that was behind their session's position"},
		{"resumes", events.Info, d.Resumes, 1, "a stream to a consumer was resumed on another node", "%.0f streams to consumers were resumed on another node"},
		{"stalls", events.Warning, d.Stalls, 1, "a stream to a consumer was moved because its node stopped responding", "%.0f streams to consumers were moved because their node stopped responding"},
		{"slow", events.Info, d.Slow, routineEventThreshold, "", "%.0f streams to consumers fell behind the other streams of a shared fetch"},
	} {
		if e.count < e.threshold {
			continue
		}
		text := e.singular
		if e.count > 1 {
			text = fmt.Sprintf(e.plural, e.count)
		}
		o.events.Add(events.Event{Kind: e.kind, Severity: e.severity, Count: uint64(e.count), Text: text})
	}
}

// ratesOf returns the rates between two samples.
func ratesOf(from, to sample) *observation {
	r := &observation{nodes: map[string]nodeRates{}, total: to.tallies}
	seconds := to.at.Sub(from.at).Seconds()
	if seconds <= 0 {
		return r
	}
	if from.newest > 0 && to.newest > from.newest { // 0 means that the position was unknown
		r.records = float64(to.newest-from.newest) / seconds
	}
	r.perSecond = to.tallies.minus(from.tallies).perSecond(seconds)
	for id, c := range to.nodes {
		b := from.nodes[id] // zero if the node had served no call by then
		// The counters of a node restart if its series were dropped, which would give negative rates.
		n := nodeRates{calls: max(0, c.calls-b.calls) / seconds, errors: max(0, c.errors-b.errors) / seconds}
		buckets := slices.Clone(c.buckets)
		if slices.Equal(b.le, c.le) {
			for i := range buckets {
				buckets[i] -= min(buckets[i], b.buckets[i])
			}
		}
		n.p50 = quantile(.5, c.le, buckets)
		n.p99 = quantile(.99, c.le, buckets)
		r.nodes[id] = n
		r.calls += n.calls
		r.errors += n.errors
	}
	return r
}

// quantile estimates the q-quantile from cumulative buckets, as Prometheus does. It returns 0 if they are
// empty. Values above the last bound count as that bound.
func quantile(q float64, le []float64, cumulative []uint64) time.Duration {
	if len(cumulative) == 0 || cumulative[len(cumulative)-1] == 0 {
		return 0
	}
	rank := q * float64(cumulative[len(cumulative)-1])
	i := slices.IndexFunc(cumulative, func(n uint64) bool { return float64(n) >= rank })
	lower, below := 0.0, 0.0
	if i > 0 {
		lower = le[i-1]
		below = float64(cumulative[i-1])
	}
	within := float64(cumulative[i]) - below
	return time.Duration((lower + (le[i]-lower)*(rank-below)/within) * float64(time.Second))
}

// failureCodes marks the codes that indicate a fault of a node or the proxy, and not of the client.
var failureCodes = map[string]bool{
	"Unknown": true, "DeadlineExceeded": true, "ResourceExhausted": true, "Aborted": true,
	"Unimplemented": false, "Internal": true, "Unavailable": true, "DataLoss": true,
}

// byNode adds up the calls by the node that served them. Calls without a node are under the key "none". A call that was
// refused at a client's rate limit does not count as an error.
func (m *metrics) byNode() map[string]nodeCounts {
	nodes := map[string]nodeCounts{}
	series.Each(m.calls, func(x *dto.Metric) {
		id := label(x, "upstream")
		n := nodes[id]
		n.calls += x.GetCounter().GetValue()
		if failureCodes[label(x, "code")] {
			n.errors += x.GetCounter().GetValue()
		}
		nodes[id] = n
	})
	series.Each(m.rateLimited, func(x *dto.Metric) {
		if n, ok := nodes[label(x, "upstream")]; ok {
			n.errors -= x.GetCounter().GetValue()
			nodes[label(x, "upstream")] = n
		}
	})
	series.Each(m.seconds, func(x *dto.Metric) {
		id := label(x, "upstream")
		n := nodes[id]
		bs := x.GetHistogram().GetBucket()
		if n.buckets == nil {
			n.le = make([]float64, len(bs)+1)
			n.buckets = make([]uint64, len(bs)+1)
			for i, b := range bs {
				n.le[i] = b.GetUpperBound()
			}
			if len(bs) > 0 {
				n.le[len(bs)] = n.le[len(bs)-1]
			}
		}
		for i, b := range bs {
			n.buckets[i] += b.GetCumulativeCount()
		}
		n.buckets[len(bs)] += x.GetHistogram().GetSampleCount()
		nodes[id] = n
	})
	return nodes
}

// label returns the value of a series' label, or "" if it has no label of that name.
func label(x *dto.Metric, name string) string {
	for _, l := range x.GetLabel() {
		if l.GetName() == name {
			return l.GetValue()
		}
	}
	return ""
}

// latest returns the newest observation, or an empty one before the first.
func (o *observer) latest() *observation {
	if r := o.rates.Load(); r != nil {
		return r
	}
	return new(observation)
}
