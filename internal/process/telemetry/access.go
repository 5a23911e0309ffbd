package telemetry

import (
	"time"

	hclog "github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
)

// accessRule limits the lines for each pair of method and code.
var accessRule = loglimit.Rule{Period: time.Second, Burst: 10, OneIn: 1000}

// AccessLog writes a line per call at level debug. It samples them, so that the log stays
// readable: it writes the first ten lines per second of each method and code, and then one in a
// thousand. A line says how many of its kind were left out before it.
type AccessLog struct {
	log     hclog.Logger
	limiter loglimit.Limiter[accessKind]
}

type accessKind struct {
	method string
	code   codes.Code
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
	return &AccessLog{log: log}
}

// IsEnabled returns whether lines are written at all. Check it before collecting the data for Log.
func (a *AccessLog) IsEnabled() bool { return a != nil && a.log.IsDebug() }

// Log writes the call's line, or counts it as left out.
func (a *AccessLog) Log(c Call) {
	dropped, ok := a.limiter.Allow(accessRule, accessKind{c.Method, c.Code})
	if !ok {
		return
	}
	pairs := []any{"method", c.Method, "code", c.Code, "took", c.Took, "principal", c.Principal}
	if c.Upstream != "" {
		pairs = append(pairs, "upstream", c.Upstream)
	}
	a.log.Debug("call", loglimit.WithDropped(pairs, dropped)...)
}
