package server

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/observe/loglimit"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// auditRule limits the lines of each auditKind. The source of a line is the caller's certificate.
var auditRule = loglimit.Rule{Period: time.Second, Burst: 50, PerSource: 5}

type auditKind int

const (
	auditRefusal auditKind = iota
	auditChange
	auditClientChange // a role other than admin changes a cursor or a queue
)

// audit logs refused calls, and calls that changed the cluster, with their certificates. Refusals have their
// own limits, so that they cannot crowd out the other lines.
type audit struct {
	logger       hclog.Logger
	droppedLines prometheus.Counter
	limiter      loglimit.Limiter[auditKind]
}

func newAudit(logger hclog.Logger, reg prometheus.Registerer) *audit {
	a := &audit{logger: logger, droppedLines: prometheus.NewCounter(prometheus.CounterOpts{
		Namespace: "logd", Subsystem: "audit", Name: "lines_left_out_total",
		Help: "Audit lines dropped because there were too many.",
	})}
	if reg != nil {
		reg.MustRegister(a.droppedLines)
	}
	return a
}

// denied logs a refused call or stream.
func (a *audit) denied(by caller, method string, err error) {
	a.write(auditRefusal, by, method, "why", err)
}

// allowed logs a permitted call. The trailing arguments are further key-value pairs for the line.
func (a *audit) allowed(by caller, method string, more ...any) {
	a.write(auditChange, by, method, more...)
}

// consumer logs a call that may change a cursor or a queue. Admins and other roles have separate limits, so that lines
// about clients do not crowd out those about operators.
func (a *audit) consumer(by caller, name record.Consumer, more ...any) {
	kind := auditClientChange
	if by.identity.Role == tlsconf.RoleAdmin {
		kind = auditChange
	}
	a.write(kind, by, by.grant.Method(), append([]any{"topic", name.Topic, name.Kind(), name.Name}, more...)...)
}

// write logs a line, or counts it as dropped if it exceeds auditRule.
func (a *audit) write(kind auditKind, by caller, method string, more ...any) {
	dropped, ok := a.limiter.AllowFrom(auditRule, kind, by.identity.Name)
	if !ok {
		a.droppedLines.Inc()
		return
	}
	pairs := append([]any{"method", method, "certificate", by.identity.String(), "principal", by.principal}, more...)
	pairs = loglimit.WithDropped(pairs, dropped)
	if kind == auditRefusal {
		a.logger.Warn("denied", pairs...)
		return
	}
	a.logger.Info("allowed", pairs...)
}
