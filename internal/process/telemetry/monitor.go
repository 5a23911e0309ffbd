package telemetry

import (
	"bytes"
	"encoding"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	hclog "github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
)

// The limits for watchers of the log.
const (
	maxWatcherLines     = 512              // lines that wait for a watcher
	maxWatcherBytes     = 1 << 20          // bytes of those lines
	maxWatchers         = 8                // watchers at a time
	monitorWriteTimeout = 10 * time.Second // a write that takes longer ends the watcher
	monitorKeepalive    = 15 * time.Second // time between empty lines, which show whether the client is still there
	maxLoggerNameBytes  = 256
)

// Logger is a root logger that can be watched while the process runs, at other levels than its
// own.
type Logger struct {
	hclog.InterceptLogger
	watch *watcherSet
}

// watcherSet is shared by a Logger and all loggers derived from it.
type watcherSet struct {
	root hclog.InterceptLogger
	json bool

	level atomic.Int32 // the lowest level of any watcher; hclog.Off: there is none

	mu       sync.Mutex
	watchers map[*watcher]struct{} // guarded by mu
}

func newWatched(o *hclog.LoggerOptions) *Logger {
	root := hclog.NewInterceptLogger(o)
	w := &watcherSet{root: root, json: o.JSONFormat, watchers: map[*watcher]struct{}{}}
	w.level.Store(int32(hclog.Off))
	return &Logger{root, w}
}

// isWatched returns whether a watcher sees lines of that level.
func (w *watcherSet) isWatched(level hclog.Level) bool { return int32(level) >= w.level.Load() }

// IsTrace and the similar methods return whether the log itself or a watcher receives such
// lines.
func (l *Logger) IsTrace() bool { return l.InterceptLogger.IsTrace() || l.watch.isWatched(hclog.Trace) }
func (l *Logger) IsDebug() bool { return l.InterceptLogger.IsDebug() || l.watch.isWatched(hclog.Debug) }
func (l *Logger) IsInfo() bool  { return l.InterceptLogger.IsInfo() || l.watch.isWatched(hclog.Info) }
func (l *Logger) IsWarn() bool  { return l.InterceptLogger.IsWarn() || l.watch.isWatched(hclog.Warn) }
func (l *Logger) IsError() bool { return l.InterceptLogger.IsError() || l.watch.isWatched(hclog.Error) }

// Trace and the similar methods are those of hclog, with one difference: in JSON, they write a value with a String
// method as that string, not as a struct. This matters because Raft passes its entire node struct as a value.
func (l *Logger) Trace(msg string, args ...any) {
	if l.IsTrace() {
		l.InterceptLogger.Trace(msg, l.stringifyArgs(args)...)
	}
}

func (l *Logger) Debug(msg string, args ...any) {
	if l.IsDebug() {
		l.InterceptLogger.Debug(msg, l.stringifyArgs(args)...)
	}
}

func (l *Logger) Info(msg string, args ...any) {
	if l.IsInfo() {
		l.InterceptLogger.Info(msg, l.stringifyArgs(args)...)
	}
}

func (l *Logger) Warn(msg string, args ...any) {
	if l.IsWarn() {
		l.InterceptLogger.Warn(msg, l.stringifyArgs(args)...)
	}
}

func (l *Logger) Error(msg string, args ...any) {
	if l.IsError() {
		l.InterceptLogger.Error(msg, l.stringifyArgs(args)...)
	}
}

func (l *Logger) Log(level hclog.Level, msg string, args ...any) {
	l.InterceptLogger.Log(level, msg, l.stringifyArgs(args)...)
}

// stringifyArgs replaces each fmt.Stringer in args with its string if the log is JSON. It skips values that implement
// encoding.TextMarshaler.
func (l *Logger) stringifyArgs(args []any) []any {
	if !l.watch.json {
		return args
	}
	copied := false
	for i, arg := range args {
		if _, isMarshaler := arg.(encoding.TextMarshaler); isMarshaler {
			continue
		}
		if _, isStringer := arg.(fmt.Stringer); !isStringer {
			continue
		}
		if !copied {
			// The slice may be the caller's own.
			args = slices.Clone(args)
			copied = true
		}
		args[i] = fmt.Sprint(arg) // Sprint accepts a nil pointer
	}
	return args
}

// Named and the similar methods are those of hclog. The loggers that they return can be watched,
// too.
func (l *Logger) Named(name string) hclog.Logger { return l.sub(l.InterceptLogger.Named(name)) }
func (l *Logger) ResetNamed(name string) hclog.Logger {
	return l.sub(l.InterceptLogger.ResetNamed(name))
}
func (l *Logger) With(args ...any) hclog.Logger {
	return l.sub(l.InterceptLogger.With(l.stringifyArgs(args)...))
}
func (l *Logger) NamedIntercept(name string) hclog.InterceptLogger {
	return &Logger{l.InterceptLogger.NamedIntercept(name), l.watch}
}
func (l *Logger) ResetNamedIntercept(name string) hclog.InterceptLogger {
	return &Logger{l.InterceptLogger.ResetNamedIntercept(name), l.watch}
}

func (l *Logger) sub(named hclog.Logger) hclog.Logger {
	if i, ok := named.(hclog.InterceptLogger); ok {
		return &Logger{i, l.watch}
	}
	return named
}

// watcher is one client that watches the log. Logging never waits for it: lines that do not fit
// are dropped and counted.
type watcher struct {
	level hclog.Level
	name  string            // only the logger with that name and those below it; empty: all
	out   hclog.SinkAdapter // formats into the watcher's own Write

	mu      sync.Mutex
	lines   [][]byte // guarded by mu, like the fields below
	bytes   int
	dropped uint64
	wake    chan struct{} // holds a token if there are lines
}

// Write queues a line from the formatter.
func (w *watcher) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.lines) >= maxWatcherLines || w.bytes+len(line) > maxWatcherBytes {
		w.dropped++
		return len(line), nil
	}
	w.lines = append(w.lines, bytes.Clone(line))
	w.bytes += len(line)
	wait.Wake(w.wake)
	return len(line), nil
}

// Accept implements hclog.SinkAdapter.
func (w *watcher) Accept(name string, level hclog.Level, msg string, args ...any) {
	if level < w.level || w.name != "" && !isUnder(name, w.name) {
		return
	}
	w.out.Accept(name, level, msg, args...)
}

// isUnder reports whether the logger called name is ancestor or one of its descendants. The ancestor may omit leading
// components: "logd.replica.raft" is under both "logd.replica" and "replica".
func isUnder(name, ancestor string) bool {
	for {
		if name == ancestor || strings.HasPrefix(name, ancestor+".") {
			return true
		}
		_, rest, ok := strings.Cut(name, ".")
		if !ok {
			return false
		}
		name = rest
	}
}

// takeLines removes and returns the waiting lines, and how many lines were dropped since the last
// call.
func (w *watcher) takeLines() (lines [][]byte, dropped uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines, dropped = w.lines, w.dropped
	w.lines = nil
	w.bytes = 0
	w.dropped = 0
	return lines, dropped
}

func (w *watcherSet) add(level hclog.Level, name string, json bool) (*watcher, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.watchers) >= maxWatchers {
		return nil, fmt.Errorf("the limit of %d clients watching the log is reached; stop one", maxWatchers)
	}
	client := &watcher{level: level, name: name, wake: make(chan struct{}, 1)}
	client.out = hclog.NewSinkAdapter(&hclog.LoggerOptions{Level: level, Output: client, JSONFormat: json})
	w.watchers[client] = struct{}{}
	w.updateLevel()
	w.root.RegisterSink(client)
	return client, nil
}

func (w *watcherSet) remove(client *watcher) {
	w.root.DeregisterSink(client)
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.watchers, client)
	w.updateLevel()
}

// updateLevel sets level after a change of the watchers. The caller holds mu.
func (w *watcherSet) updateLevel() {
	lowest := hclog.Off
	for client := range w.watchers {
		lowest = min(lowest, client.level)
	}
	w.level.Store(int32(lowest))
}

// monitor responds to GET /api/monitor with the new lines of the log, until the client goes or the
// server stops.
//
//	log_level  trace, debug, info (the default), warn or error, regardless of the process's own level
//	format     text or json; by default, as in the process's own log
//	name       only the logger with that name, and those below it
func (a *Admin) monitor(l *Logger) http.HandlerFunc {
	return func(rw http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		level := hclog.Info
		format := q.Get("format")
		name := q.Get("name")
		if s := q.Get("log_level"); s != "" {
			level = hclog.LevelFromString(s)
		}
		switch {
		case level == hclog.NoLevel || level == hclog.Off:
			writeText(rw, http.StatusBadRequest, "log_level: must be one of trace, debug, info, warn, error")
			return
		case !slices.Contains([]string{"", "text", "json"}, format):
			writeText(rw, http.StatusBadRequest, "unknown format: use text or json")
			return
		case len(name) > maxLoggerNameBytes:
			writeText(rw, http.StatusBadRequest, "name: too long")
			return
		}
		client, err := l.watch.add(level, name, format == "json" || format == "" && l.watch.json)
		if err != nil {
			writeText(rw, http.StatusServiceUnavailable, err.Error())
			return
		}
		defer l.watch.remove(client)
		rw.Header().Set("Content-Type", "text/plain; charset=utf-8")
		rw.Header().Set("X-Content-Type-Options", "nosniff")
		rw.WriteHeader(http.StatusOK)
		a.follow(rw, r, client)
	}
}

// follow writes the lines for a watcher until the client goes or the server stops.
func (a *Admin) follow(rw http.ResponseWriter, r *http.Request, client *watcher) {
	control := http.NewResponseController(rw)
	_ = control.SetReadDeadline(time.Time{}) // otherwise the server would end the request
	write := func(b []byte) bool {
		_ = control.SetWriteDeadline(time.Now().Add(monitorWriteTimeout))
		if _, err := rw.Write(b); err != nil {
			return false
		}
		return control.Flush() == nil
	}
	flush := func() bool {
		lines, dropped := client.takeLines()
		out := bytes.Join(lines, nil)
		if dropped > 0 {
			out = fmt.Appendf(out, "# %d lines were dropped here: they came faster than they were read\n", dropped)
		}
		return len(out) == 0 || write(out)
	}
	keepalive := time.NewTicker(monitorKeepalive)
	defer keepalive.Stop()
	if control.Flush() != nil {
		return
	}
	for {
		select {
		case <-client.wake:
			if !flush() {
				return
			}
		case <-keepalive.C:
			if !write([]byte("\n")) {
				return
			}
		case <-a.stopping:
			if flush() {
				_, _ = io.WriteString(rw, "# the process has stopped\n") // the client may have gone
			}
			return
		case <-r.Context().Done():
			return
		}
	}
}
