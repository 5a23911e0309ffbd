package telemetry

import (
	"sync"
	"time"

	hclog "github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
)

// The limits of an AccessLog: this many lines per second for each method and code, and then one
// line per accessOneIn calls.
const (
	accessFirst = 10
	accessOneIn = 1000
	// accessKinds is how many pairs of method and code are distinguished. The callers bound both,
	// so this is only a safeguard.
	accessKinds = 1024
)

// AccessLog writes a line per call at level debug. It samples them, so that the log stays
// readable: it writes the first ten lines per second of each method and code, and then one in a
// thousand. A line says how many of its kind were left out before it.
type AccessLog struct {
	log hclog.Logger

	mu    sync.Mutex
	kinds map[accessKind]*accessWindow // guarded by mu; at most accessKinds+1 entries
}

type accessKind struct {
	method string
	code   codes.Code
}

// accessWindow counts the calls of one kind during a second.
type accessWindow struct {
	until time.Time
	calls int    // in this second
	out   uint64 // lines left out since the last one
}

// Call is the content of a line. Method must be one of the methods that the server knows.
type Call struct {
	Method    string
	Code      codes.Code
	Took      time.Duration
	Principal string
	Upstream  string // the node that served the call; empty on a node or if there was none
}

// NewAccessLog returns an AccessLog that writes to log.
func NewAccessLog(log hclog.Logger) *AccessLog {
	return &AccessLog{log: log, kinds: map[accessKind]*accessWindow{}}
}

// IsEnabled returns whether lines are written at all. Check it before collecting the data for Note.
func (a *AccessLog) IsEnabled() bool { return a != nil && a.log.IsDebug() }

// Note writes the call's line, or counts it as left out.
func (a *AccessLog) Note(c Call) {
	out, ok := a.take(accessKind{c.Method, c.Code}, time.Now())
	if !ok {
		return
	}
	pairs := []any{"method", c.Method, "code", c.Code, "took", c.Took, "principal", c.Principal}
	if c.Upstream != "" {
		pairs = append(pairs, "upstream", c.Upstream)
	}
	if out > 0 {
		pairs = append(pairs, "left_out", out)
	}
	a.log.Debug("call", pairs...)
}

// take returns whether a line of that kind may be written now, and how many were left out before
// it.
func (a *AccessLog) take(kind accessKind, now time.Time) (out uint64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w := a.kinds[kind]
	if w == nil {
		if len(a.kinds) >= accessKinds {
			kind = accessKind{}
			w = a.kinds[kind]
		}
		if w == nil {
			w = &accessWindow{}
			a.kinds[kind] = w
		}
	}
	if !now.Before(w.until) {
		w.until, w.calls = now.Add(time.Second), 0
	}
	w.calls++
	if w.calls > accessFirst && (w.calls-accessFirst)%accessOneIn != 0 {
		w.out++
		return 0, false
	}
	out, w.out = w.out, 0
	return out, true
}
