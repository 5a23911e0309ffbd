// Package raftlog rate-limits the lines that hashicorp/raft logs, since they may go to the same disk as the records.
// Without it, Raft would log half a million lines about a peer that is down for a day, and errors about its own
// shutdown.
package raftlog

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/pkg/replica/election"
)

// Raft logs raftLogBurst lines of one kind in a row, and then one every raftLogEvery.
const (
	raftLogBurst = 5
	raftLogEvery = 10 * time.Second
	// raftLogKinds bounds how many kinds of lines are counted separately.
	raftLogKinds = 256
)

type raftLog struct {
	hclog.Logger
	stopping func() bool
	pace     *raftPace
}

// New returns a logger for Raft. While stopping returns true, all lines have the level debug.
func New(to hclog.Logger, stopping func() bool) hclog.Logger {
	return &raftLog{Logger: to, stopping: stopping, pace: &raftPace{kinds: map[raftLine]*raftWindow{}}}
}

// Named implements hclog.Logger.
func (l *raftLog) Named(name string) hclog.Logger {
	return &raftLog{Logger: l.Logger.Named(name), stopping: l.stopping, pace: l.pace}
}

// With implements hclog.Logger.
func (l *raftLog) With(args ...any) hclog.Logger {
	return &raftLog{Logger: l.Logger.With(args...), stopping: l.stopping, pace: l.pace}
}

// Info implements hclog.Logger.
func (l *raftLog) Info(msg string, args ...any) { l.line(hclog.Info, msg, args) }

// Warn implements hclog.Logger.
func (l *raftLog) Warn(msg string, args ...any) { l.line(hclog.Warn, msg, args) }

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
	l.line(level, msg, args)
}

func (l *raftLog) line(level hclog.Level, msg string, args []any) {
	if l.stopping() {
		l.Debug(msg, args...)
		return
	}
	out, ok := l.pace.take(raftLine{level, msg, peerOf(args)}, time.Now())
	if !ok {
		return
	}
	if out > 0 {
		args = append(args[:len(args):len(args)], "left_out", out)
	}
	l.Log(level, msg, args...)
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

// raftLine identifies a kind of line.
type raftLine struct {
	level hclog.Level
	msg   string
	peer  string
}

// raftPace counts the lines of each kind.
type raftPace struct {
	mu    sync.Mutex
	kinds map[raftLine]*raftWindow // guarded by mu; at most raftLogKinds, plus one per level
}

// raftWindow counts the lines of one kind for a period of raftLogEvery, which begins with such a line.
type raftWindow struct {
	until time.Time
	left  int // lines that may still be written in it
	out   int // lines left out since the last one that was written
}

// take reports whether a line of that kind may be written now, and how many were left
// out before it.
func (p *raftPace) take(kind raftLine, now time.Time) (out int, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.kinds[kind]
	if w == nil {
		if len(p.kinds) >= raftLogKinds {
			p.forget(now)
		}
		if len(p.kinds) >= raftLogKinds {
			kind = raftLine{level: kind.level}
			w = p.kinds[kind]
		}
		if w == nil {
			w = &raftWindow{}
			p.kinds[kind] = w
		}
	}
	if !now.Before(w.until) {
		w.left = raftLogBurst
		if w.out > 0 {
			w.left = 1
		}
		w.until = now.Add(raftLogEvery)
	}
	if w.left == 0 {
		w.out++
		return 0, false
	}
	w.left--
	out, w.out = w.out, 0
	return out, true
}

// forget drops the kinds whose window has ended. A kind with omitted lines that are not reported yet stays
// for six more windows. p.mu is held.
func (p *raftPace) forget(now time.Time) {
	maps.DeleteFunc(p.kinds, func(_ raftLine, w *raftWindow) bool {
		quiet := now.Sub(w.until)
		return quiet >= 6*raftLogEvery || quiet >= 0 && w.out == 0
	})
}
