// Package raftlog rate-limits the lines that hashicorp/raft logs, since they may go to the same disk as the records.
// Without it, Raft would log half a million lines about a peer that is down for a day, and errors about its own
// shutdown.
package raftlog

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/replica/consensus/election"
)

// Raft logs raftLogBurst lines of one kind in a row, and then one every raftLogInterval.
const (
	raftLogBurst    = 5
	raftLogInterval = 10 * time.Second
)

var rule = loglimit.Rule{Period: raftLogInterval, Burst: raftLogBurst, Sustained: 1}

// limiters has one limiter for each level, so that many kinds of harmless lines cannot hide an error.
type limiters [hclog.Error + 1]loglimit.Limiter[lineKind]

type raftLog struct {
	hclog.Logger
	isStopping func() bool
	limiters   *limiters
}

// New returns a logger for Raft. While isStopping returns true, all lines have the level debug.
func New(to hclog.Logger, isStopping func() bool) hclog.Logger {
	return &raftLog{Logger: to, isStopping: isStopping, limiters: new(limiters)}
}

// Named implements hclog.Logger.
func (l *raftLog) Named(name string) hclog.Logger {
	return &raftLog{Logger: l.Logger.Named(name), isStopping: l.isStopping, limiters: l.limiters}
}

// With implements hclog.Logger.
func (l *raftLog) With(args ...any) hclog.Logger {
	return &raftLog{Logger: l.Logger.With(args...), isStopping: l.isStopping, limiters: l.limiters}
}

// Info implements hclog.Logger.
func (l *raftLog) Info(msg string, args ...any) { l.logLimited(hclog.Info, msg, args) }

// Warn implements hclog.Logger.
func (l *raftLog) Warn(msg string, args ...any) { l.logLimited(hclog.Warn, msg, args) }

// Error implements hclog.Logger.
func (l *raftLog) Error(msg string, args ...any) {
	level := hclog.Error
	switch msg {
	case "peer has newer term, stopping replication":
		level = hclog.Info // every leader logs this when it transfers leadership
	case "failed to make requestVote RPC":
		if hasJustStarted(args) {
			level = hclog.Info // the peer will vote in a moment
		}
	}
	l.logLimited(level, msg, args)
}

func (l *raftLog) logLimited(level hclog.Level, msg string, args []any) {
	if l.isStopping() {
		l.Debug(msg, args...)
		return
	}
	if dropped, ok := l.limiters[level].Allow(rule, lineKind{msg, peerOf(args)}); ok {
		l.Log(level, msg, loglimit.WithDropped(args, dropped)...)
	}
}

// hasJustStarted reports whether a line is about a peer that does not vote yet.
func hasJustStarted(args []any) bool {
	for i := 0; i+1 < len(args); i += 2 {
		if err, ok := args[i+1].(error); ok && args[i] == "error" && election.IsJustStarted(err) {
			return true
		}
	}
	return false
}

// peerOf returns the node that a line is about, or "" if there is none.
func peerOf(args []any) string {
	for i := 0; i+1 < len(args); i += 2 {
		switch args[i] {
		case "peer", "target", "server-id", "candidate", "from":
			return fmt.Sprint(args[i+1])
		}
	}
	return ""
}

// lineKind identifies a kind of line.
type lineKind struct {
	msg  string
	peer string
}
