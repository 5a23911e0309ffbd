package netlimit

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
)

// warningRule limits the warnings about failed handshakes, since any host that can connect can cause them.
var warningRule = loglimit.Rule{Period: time.Minute, Burst: 1}

// Failures logs failed handshakes: each at level debug, and once a minute a warning with the
// newest and how many there were. The zero value is ready; it is safe for concurrent use.
type Failures struct {
	warnings loglimit.Limiter[struct{}]
}

// Log logs a failed handshake with remote. There is no warning if the peer closed the connection
// before it sent anything, since health checks do that, or if this process closed it.
func (f *Failures) Log(log hclog.Logger, remote net.Addr, err error) {
	log.Debug("connection refused", "remote", remote, "err", err)
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return
	}
	if dropped, ok := f.warnings.Allow(warningRule, struct{}{}); ok {
		log.Warn("handshakes with clients fail", "failed", dropped+1, "newest", remote, "err", err)
	}
}
