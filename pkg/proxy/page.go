package proxy

import (
	"context"
	"crypto/x509"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func (p *Proxy) newPage() (*adminpage.Page, error) {
	p.topics.ShowConsumers(p.consumersForPage)
	conf := adminpage.Config{
		View: p.view, Status: func() any { return p.Status() }, Events: p.events, Logger: p.log.Named("page"),
		NoTail: "Records are not shown: a viewer of this page may lack the permission to consume. The setting tail of the block admin shows them.",
	}
	if p.cfg.IsTailShown() {
		conf.Tail = &adminpage.Tail{
			Topic:  p.topic(),
			Bounds: p.boundsForPage,
			Read:   p.readForPage,

			RequiredHeader: p.cfg.Listener.RequireHeader,
		}
	}
	return adminpage.New(conf)
}

// principal returns the principal for the proxy's own reads. That is the configured principal if there is one and the
// listener has no authentication, and the proxy's name otherwise.
func (p *Proxy) principal() string {
	if p.cfg.Principal != "" && !p.cfg.Listener.IsAuthenticated() {
		return p.cfg.Principal
	}
	return p.tlsSources[0].Identity().Name
}

func (p *Proxy) readForPage(ctx context.Context, offset record.Offset) (adminpage.Record, error) {
	rec, err := p.forward.Reads.Read(ctx, p.principal(), offset)
	if reason := apierr.ReasonOf(err); reason == apierr.ReasonOutOfRange || reason == apierr.ReasonCompacted {
		return adminpage.Record{}, adminpage.ErrGone
	}
	if err != nil {
		return adminpage.Record{}, err
	}
	return adminpage.Record{
		Offset: offset, Time: time.Unix(0, rec.GetTimestamp()).UTC(),
		Key: rec.GetKey(), Value: rec.GetValue(), Headers: len(rec.GetHeaders()), IsTombstone: rec.GetTombstone(),
	}, nil
}

// view returns the proxy's state for the admin page.
func (p *Proxy) view() *adminpage.View {
	st := p.Status()
	observed := p.observer.latest()
	now := time.Now()
	v := &adminpage.View{
		Program: "logproxy", Name: upstream.Name(st.ID), At: now.UTC().Format("15:04:05") + " UTC",
		Answers: []adminpage.Answer{answer("You can write", st.Write), answer("You can read", st.Read), leaderOf(st)},
		Self:    adminpage.Place{Key: st.ID, Name: upstream.Name(st.ID), Role: "logproxy", State: "ready", Tone: adminpage.Good},
		Facts: []adminpage.Fact{
			{Name: "Id", Value: st.ID},
			{Name: "Version", Value: adminpage.OrDash(st.Version)},
			{Name: "Cluster", Value: adminpage.OrDash(st.ClusterID)},
			{Name: "Client address", Value: st.Addrs.Listener},
			{Name: "Topic of the listener", Value: st.Topic},
			{Name: "Gossip", Value: adminpage.OrDash(st.Addrs.Gossip)},
			{Name: "Admin", Value: st.Addrs.Admin},
			{Name: "Running for", Value: now.Sub(p.startTime).Round(time.Second).String()},
		},
		Places: []adminpage.Place{},
		Tables: append([]adminpage.Table{p.nodesTable(st, now), p.loadTable(st, observed)}, p.topics.Tables()...),
	}
	if !st.Ready {
		v.Self.State = strings.Join(st.Reasons, "; ")
		v.Self.Tone = adminpage.Bad
	}
	for i, s := range p.tlsSources {
		leaf, _ := s.Certificates()
		v.Facts = append(v.Facts, adminpage.Fact{Name: [...]string{"Certificate to nodes", "Certificate to clients"}[i], Value: tlsconf.TimeLeft(leaf.NotAfter, now)})
	}
	for _, n := range st.Nodes {
		state, tone := stateOf(n)
		if why := n.Avoidance(); why != "" {
			v.Answers = append(v.Answers, adminpage.Answer{Question: "Avoided", Text: upstream.Name(n.ID), Why: why, Tone: adminpage.Warn})
		}
		v.Places = append(v.Places, adminpage.Place{
			Key: n.ID, Name: upstream.Name(n.ID), Role: n.Role(), State: state, Tone: tone, Leader: n.Leader,
		})
	}
	return v
}

func answer(question string, c Availability) adminpage.Answer {
	if c.OK {
		return adminpage.Answer{Question: question, Text: "Yes", Why: c.Why, Tone: adminpage.Good}
	}
	return adminpage.Answer{Question: question, Text: "No", Why: c.Why, Tone: adminpage.Bad}
}

func leaderOf(st Status) adminpage.Answer {
	a := adminpage.Answer{Question: "Leader", Text: "Unknown", Why: fmt.Sprintf("term %d", st.Term), Tone: adminpage.Bad}
	if st.LeaderID == "" {
		return a
	}
	a.Text = upstream.Name(st.LeaderID)
	a.Tone = ""
	for _, n := range st.Nodes {
		if n.Leader {
			return a
		}
	}
	a.Why += ", but it cannot be reached"
	a.Tone = adminpage.Bad
	return a
}

// stateOf returns the state of n and its colour on the page.
func stateOf(n NodeStatus) (string, adminpage.Tone) {
	switch state := n.State(); {
	case state == stateOK:
		return state, adminpage.Good
	case n.Problem != "" || !n.isConnected():
		return state, adminpage.Bad
	default:
		return state, adminpage.Warn
	}
}

func (p *Proxy) nodesTable(st Status, now time.Time) adminpage.Table {
	t := adminpage.Table{
		ID: "nodes", Caption: "Nodes", Empty: "No node has been found.",
		Note: "Calls and errors count the calls and streams that ended in the last ten seconds. Durations cover only unary calls. Lag is in records.",
		Columns: []adminpage.Column{
			{Name: "Node"}, {Name: "Role"}, {Name: "State"}, {Name: "Calls/s", Numeric: true}, {Name: "Errors/s", Numeric: true},
			{Name: "p50", Numeric: true}, {Name: "p99", Numeric: true}, {Name: "Lag", Numeric: true},
			{Name: "Open", Numeric: true}, {Name: "Ejected"}, {Name: "Certificate", Numeric: true},
		},
		Rows: []adminpage.Row{},
	}
	for _, n := range st.Nodes {
		state, tone := stateOf(n)
		left, leftTone := formatTimeLeft(p.peers.of(upstream.Name(n.ID)), now)
		errors := adminpage.Cell{Text: formatRate(n.Errors)}
		if n.Errors > 0 {
			errors.Tone = adminpage.Warn
		}
		lag := adminpage.Cell{Text: "–"}
		if n.Lag != nil {
			lag.Text = formatCount(float64(*n.Lag))
			if maxLag := p.cfg.Consume.MaxLag; maxLag > 0 && *n.Lag > uint64(maxLag) {
				lag.Text += " (too far)"
				lag.Tone = adminpage.Warn
			}
		}
		ejected := adminpage.Cell{Text: "no"}
		if n.Ejected {
			ejected = adminpage.Cell{Text: "yes", Tone: adminpage.Warn}
		}
		t.Rows = append(t.Rows, adminpage.Row{Key: n.ID, Cells: []adminpage.Cell{
			{Text: n.ID}, {Text: n.Role()}, {Text: state, Tone: tone}, {Text: formatRate(n.Calls)}, errors,
			{Text: formatSeconds(n.P50)}, {Text: formatSeconds(n.P99)}, lag,
			{Text: formatCount(float64(n.InFlight))}, ejected, {Text: left, Tone: leftTone},
		}})
	}
	return t
}

// loadTable returns the table of the work that the proxy accepts and refuses.
func (p *Proxy) loadTable(st Status, observed *observation) adminpage.Table {
	total, perSecond := observed.total, observed.perSecond
	t := adminpage.Table{
		ID: "load", Caption: "Load", Empty: "Nothing.",
		Note: "A second: over the last ten seconds. In all: since the process was started.",
		Columns: []adminpage.Column{
			{Name: "What"}, {Name: "Now", Numeric: true}, {Name: "A second", Numeric: true}, {Name: "In all", Numeric: true},
		},
	}
	add := func(name, current, perSecond, all string, tone adminpage.Tone) {
		t.Rows = append(t.Rows, adminpage.Row{Key: name, Cells: []adminpage.Cell{
			{Text: name}, {Text: current}, {Text: perSecond, Tone: tone}, {Text: all},
		}})
	}
	addCounter := func(name string, perSecond, total float64, tone adminpage.Tone) {
		if perSecond == 0 {
			tone = ""
		}
		add(name, "", formatRate(perSecond), formatCount(total), tone)
	}
	add("Records appended to the log", "", formatRate(observed.records), formatCount(float64(p.highestPosition())), "")
	add("Calls of clients", formatCount(float64(p.bounds.calls.gate.Open())), formatRate(observed.calls), "", "")
	add("Connections of clients", formatCount(float64(p.bounds.conns.Open())), "", "", "")
	add("Produces held while no leader made progress", formatCount(float64(st.Held)), formatRate(perSecond.Held), formatCount(total.Held), "")
	addCounter("Batches sent again", perSecond.Resent, total.Resent, "")
	addCounter("Append streams reopened", perSecond.Retries, total.Retries, "")
	addCounter("Reads retried on another node", perSecond.ReadRetries, total.ReadRetries, "")
	addCounter("Overdue reads that went to a second node too", perSecond.Hedges, total.Hedges, "")
	addCounter("Reads for which a node was behind their session", perSecond.SessionWaits, total.SessionWaits, "")
	addCounter("Consume streams resumed on another node", perSecond.Resumes, total.Resumes, "")
	addCounter("Produces refused because too many are held", perSecond.Refused, total.Refused, adminpage.Warn)
	addCounter("Produces that ran out of time", perSecond.Expired, total.Expired, adminpage.Bad)
	addCounter("Calls refused at a limit", perSecond.RefusedCalls, total.RefusedCalls, adminpage.Warn)
	addCounter("Calls and messages over a client's rate limit", perSecond.Throttled, total.Throttled, adminpage.Warn)
	addCounter("Connections closed at a limit", perSecond.RefusedConns, total.RefusedConns, adminpage.Warn)
	addCounter("Streams ended because their clients did not read", perSecond.UnreadEnded, total.UnreadEnded, adminpage.Warn)
	return t
}

// formatRate formats a per-second rate.
func formatRate(r float64) string {
	if r == 0 || r >= 10 {
		return formatCount(r)
	}
	return strconv.FormatFloat(r, 'f', 1, 64)
}

// formatCount formats n as a whole number with thousands separators.
func formatCount(n float64) string {
	s := strconv.FormatFloat(math.Round(n), 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// formatSeconds formats a duration, or returns a dash for nil.
func formatSeconds(s *float64) string {
	if s == nil {
		return "–"
	}
	switch ms := *s * 1000; {
	case ms < 10:
		return fmt.Sprintf("%.1f ms", ms)
	case ms < 1000:
		return fmt.Sprintf("%.0f ms", ms)
	}
	return fmt.Sprintf("%.1f s", *s)
}

// formatTimeLeft returns a table cell's text and tone for a certificate's remaining time. c is nil if it is unknown.
func formatTimeLeft(c *x509.Certificate, now time.Time) (text string, tone adminpage.Tone) {
	switch {
	case c == nil:
		return "–", ""
	case !now.Before(c.NotAfter):
		tone = adminpage.Bad
	case tlsconf.IsExpiringSoon(c, now):
		tone = adminpage.Warn
	}
	return strings.TrimSuffix(tlsconf.TimeLeft(c.NotAfter, now), " left"), tone
}
