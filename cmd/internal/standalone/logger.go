package standalone

import (
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// quietLogger moves the messages about forming a cluster to the level debug. With one node they are the same at every
// start, and would bury the start message.
type quietLogger struct {
	hclog.Logger
	isRoutine bool // all of this logger's Info is about the cluster
}

func (l quietLogger) Named(name string) hclog.Logger {
	return quietLogger{l.Logger.Named(name), slices.Contains([]string{"raft", "bootstrap", "control"}, name)}
}

func (l quietLogger) With(args ...any) hclog.Logger {
	return quietLogger{l.Logger.With(args...), l.isRoutine}
}

func (l quietLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }
func (l quietLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

func (l quietLogger) Log(level hclog.Level, msg string, args ...any) {
	isRoutine := l.isRoutine || msg == "raft state" || msg == "logproxy is running"
	switch {
	case level == hclog.Info && isRoutine,
		strings.HasPrefix(msg, "heartbeat timeout reached"): // Raft's first election begins with this warning
		level = hclog.Debug
	}
	l.Logger.Log(level, msg, args...)
}
