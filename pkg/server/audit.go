package server

import (
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	// auditWindow is the period to which the limits on lines apply.
	auditWindow = time.Second
	// auditLines limits the lines of one kind in a window. auditShare limits the lines about one certificate,
	// so that they do not crowd out the others.
	auditLines = 50
	auditShare = 5
)

// audit logs refused calls, and calls that changed the cluster, with their certificates. Refusals have their
// own limits, so that they cannot crowd out the other lines.
type audit struct {
	logger   hclog.Logger
	left     prometheus.Counter
	refusals quota
	changes  quota
	users    quota // changes of cursors and queues by other roles than admin
}

func newAudit(logger hclog.Logger, reg prometheus.Registerer) *audit {
	a := &audit{logger: logger, left: prometheus.NewCounter(prometheus.CounterOpts{
		Namespace: "logd", Subsystem: "audit", Name: "lines_left_out_total",
		Help: "Audit lines dropped because there were too many.",
	})}
	if reg != nil {
		reg.MustRegister(a.left)
	}
	return a
}

// denied logs a refused call or stream.
func (a *audit) denied(by caller, method string, err error) {
	if out, ok := a.refusals.take(time.Now(), by.identity.Name); ok {
		a.logger.Warn("denied", auditFields(by, method, out, "why", err)...)
		return
	}
	a.left.Inc()
}

// allowed logs a permitted call. The trailing arguments are further key-value pairs for the line.
func (a *audit) allowed(by caller, method string, more ...any) {
	a.allowedWithin(&a.changes, by, method, more...)
}

// consumer logs a call that may change a cursor or a queue. Admins and other roles have separate limits, so that lines
// about clients do not crowd out those about operators.
func (a *audit) consumer(by caller, name record.Consumer, more ...any) {
	q := &a.users
	if by.identity.Role == tlsconf.RoleAdmin {
		q = &a.changes
	}
	a.allowedWithin(q, by, by.grant.Method(), append([]any{"topic", name.Topic, name.Kind(), name.Name}, more...)...)
}

func (a *audit) allowedWithin(q *quota, by caller, method string, more ...any) {
	if out, ok := q.take(time.Now(), by.identity.Name); ok {
		a.logger.Info("allowed", auditFields(by, method, out, more...)...)
		return
	}
	a.left.Inc()
}

// auditFields returns the key-value pairs of a line. left_out counts the lines dropped since the last one.
func auditFields(by caller, method string, out uint64, more ...any) []any {
	pairs := append([]any{"method", method, "certificate", by.identity.String(), "principal", by.principal}, more...)
	if out > 0 {
		pairs = append(pairs, "left_out", out)
	}
	return pairs
}

// quota limits the lines in a window. A window begins with its first line.
type quota struct {
	mu    sync.Mutex
	until time.Time      // end of the window; guarded by mu
	lines int            // lines in the window; guarded by mu
	by    map[string]int // lines by certificate name, so no more names than lines; guarded by mu
	out   uint64         // left out since the last line; guarded by mu
}

// take reports whether a line about name may be written, and how many were left out
// before it.
func (q *quota) take(now time.Time, name string) (out uint64, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !now.Before(q.until) {
		q.until, q.lines, q.by = now.Add(auditWindow), 0, make(map[string]int)
	}
	if q.lines >= auditLines || q.by[name] >= auditShare {
		q.out++
		return 0, false
	}
	q.lines++
	q.by[name]++
	out, q.out = q.out, 0
	return out, true
}
