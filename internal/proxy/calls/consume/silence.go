package consume

import (
	"sync"
	"time"

	"github.com/logd-io/logd/internal/proxy/routing/route"
)

const (
	// busyBytes is how much a node has to send within one timeout for its link to count as busy.
	busyBytes = 16 << 10
	// maxTransferTime is how long a stream's message may take on a busy link. After that the stream counts as stuck.
	maxTransferTime = time.Minute
)

// silenceTimer is a timeout for one message from a node. It is extended while the node's link is busy: on a slow or
// shared link the message is then still arriving, and a retry would only restart its transmission.
type silenceTimer struct {
	up      route.Upstream
	timeout time.Duration
	maxWait time.Duration // the limit of the wait on a busy link
	expire  func()

	mu       sync.Mutex
	timer    *time.Timer // guarded by mu
	began    time.Time   // zero while it is stopped; guarded by mu
	received int64       // bytes received from the node when the timer was last set; guarded by mu
}

// startSilenceTimer returns a running timer, which calls expire at most once for each start.
func startSilenceTimer(up route.Upstream, timeout, maxWait time.Duration, expire func()) *silenceTimer {
	s := &silenceTimer{up: up, timeout: timeout, maxWait: maxWait, expire: expire}
	s.restart()
	return s
}

// restart begins the wait for another message.
func (s *silenceTimer) restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Now()
	s.received = s.up.Received()
	if s.timer == nil {
		s.timer = time.AfterFunc(s.timeout, s.check)
	} else {
		s.timer.Reset(s.timeout)
	}
}

// stop ends the wait.
func (s *silenceTimer) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.began = time.Time{}
	s.timer.Stop()
}

// check calls expire, or waits for another timeout if the link was busy.
func (s *silenceTimer) check() {
	s.mu.Lock()
	defer s.mu.Unlock()
	received := s.up.Received()
	waited := time.Since(s.began)
	switch {
	case s.began.IsZero() || waited < s.timeout: // the timer was stopped or restarted after it fired
	case received-s.received >= busyBytes && waited < s.maxWait:
		s.received = received
		s.timer.Reset(s.timeout)
	default:
		s.expire()
	}
}
