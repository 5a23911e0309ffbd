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

// isKeyQuery returns whether a line is Serf's refusal of a key query. Because of hideKeyring, it wrongly says that gossip is not encrypted.
func isKeyQuery(line []byte) bool {
	return bytes.HasPrefix(line, []byte("[ERR] serf:")) && bytes.Contains(line, []byte("(encryption not enabled)"))
}

// Write writes one line, unless it is a complaint of memberlist above the limit. It always drops
// Serf's complaint of a shutdown without a leave, because a node that restarts should not leave.
func (p *pacedWriter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("serf: Shutdown without a Leave")) {
		return len(line), nil
	}
	if isKeyQuery(line) {
		if _, err := p.Write([]byte("[WARN] memberlist: refused a key query by gossip; only logd keyring reads or changes the keys\n")); err != nil {
			return 0, err
		}
		return len(line), nil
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
