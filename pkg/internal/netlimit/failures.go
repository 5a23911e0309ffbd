package netlimit

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// tellEvery is the time between two warnings about failed handshakes, since any host that can
// connect can cause them.
const tellEvery = time.Minute

// Failures logs failed handshakes: each at level debug, and once a minute a warning with the
// newest and how many there were. The zero value is ready; it is safe for concurrent use.
type Failures struct {
	mu    sync.Mutex
	told  time.Time // when the last warning was logged; guarded by mu
	since int       // failures since then; guarded by mu
}

// Log logs a failed handshake with remote. There is no warning if the peer closed the connection
// before it sent anything, since health checks do that, or if this process closed it.
func (f *Failures) Log(log hclog.Logger, remote net.Addr, err error) {
	log.Debug("connection refused", "remote", remote, "err", err)
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return
	}
	if n := f.count(); n > 0 {
		log.Warn("handshakes with clients fail", "failed", n, "newest", remote, "err", err)
	}
}

// count counts a failure. If a warning is due, it returns the number of failures since the last
// one, otherwise 0.
func (f *Failures) count() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.since++
	now := time.Now()
	if !f.told.IsZero() && now.Sub(f.told) < tellEvery {
		return 0
	}
	n := f.since
	f.told, f.since = now, 0
	return n
}
