package membership

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
)

// complaintRule limits memberlist's warnings and errors ("complaints").
var complaintRule = loglimit.Rule{Period: time.Minute, Burst: 50}

// pacedWriter passes lines of Serf and memberlist to the log, but limits the complaints of
// memberlist. Any host can send a packet that causes one, and the log may be on the same disk as
// the records.
type pacedWriter struct {
	w     io.Writer
	limit loglimit.Limiter[struct{}] // all complaints are of one kind

	mu    sync.Mutex
	ended bool // end was called; guarded by mu
}

func newPacedWriter(w io.Writer) *pacedWriter {
	return &pacedWriter{w: w}
}

// end drops all complaints from now on.
func (p *pacedWriter) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
}

// isProbe returns whether a line is about a connection without data, such as a health check that tries the port. A
// member without a label causes the same line, but is still reported, since its UDP packets cause other complaints.
func isProbe(line []byte) bool {
	return bytes.Contains(line, []byte(`[ERR] memberlist: discarding stream with unacceptable label "":`)) ||
		bytes.Contains(line, []byte("[ERR] memberlist: failed to receive and remove the stream label header: ")) && bytes.Contains(line, []byte("connection reset by peer"))
}

// Write writes one line, unless it is a complaint of memberlist above the limit. It always drops
// Serf's complaint of a shutdown without a leave, because a node that restarts should not leave.
func (p *pacedWriter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("serf: Shutdown without a Leave")) {
		return len(line), nil
	}
	if isProbe(line) {
		return p.w.Write(bytes.Replace(line, []byte("[ERR]"), []byte("[DEBUG]"), 1))
	}
	if !bytes.Contains(line, []byte("memberlist:")) || !bytes.Contains(line, []byte("[ERR")) && !bytes.Contains(line, []byte("[WARN")) {
		return p.w.Write(line)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return len(line), nil
	}
	dropped, ok := p.limit.Allow(complaintRule, struct{}{})
	if !ok {
		return len(line), nil
	}
	if dropped > 0 {
		if _, err := fmt.Fprintf(p.w, "[WARN] memberlist: %d lines like the next were left out\n", dropped); err != nil {
			return 0, err
		}
	}
	return p.w.Write(line)
}
