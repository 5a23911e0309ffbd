package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
)

// passTransferTimeout bounds a transfer that a follower asks its leader for.
const passTransferTimeout = 10 * time.Second

// remarksOutbox holds the remarks (status and requests) that a follower attaches to its AppendEntries responses.
type remarksOutbox struct {
	encoded     atomic.Pointer[[]byte]
	hasReaders  atomic.Bool // the result of Config.HasReaders at the last response
	isExhausted atomic.Bool // the result of reserve.Disk.IsExhausted at the last response

	mu      sync.Mutex
	remarks raftnet.Remarks // guarded by mu
}

// remarks returns this node's remarks for its leader, encoded as the responses carry them.
func (e *engine) remarks() []byte {
	if has := e.cfg.HasReaders == nil || e.cfg.HasReaders(); has != e.outbox.hasReaders.Swap(has) {
		e.outbox.update(func(r *raftnet.Remarks) { r.HasReaders = e.outbox.hasReaders.Load() })
	}
	if is := e.reserve.IsExhausted(); is != e.outbox.isExhausted.Swap(is) {
		e.outbox.update(func(r *raftnet.Remarks) { r.IsExhausted = e.outbox.isExhausted.Load() })
	}
	if b := e.outbox.encoded.Load(); b != nil {
		return *b
	}
	return nil
}

// update changes the remarks that later responses carry.
func (s *remarksOutbox) update(change func(*raftnet.Remarks)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.remarks)
	b := s.remarks.Encode()
	s.encoded.Store(&b)
}

// unreached returns the voters that this node cannot connect to, its leader among them.
func (s *remarksOutbox) unreached() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.remarks.Unreached
}

// PassTransfer asks the leader to transfer leadership to target, or to any suitable voter if target is "", and returns
// the next leader. A follower calls it when it cannot connect to the leader: the request travels in the follower's
// responses to AppendEntries. A leader of an older version ignores the request.
func (r *Replica) PassTransfer(ctx context.Context, target string) (leader string, err error) {
	e := r.engine.Load()
	v := r.View()
	if e == nil {
		return "", ErrNotRunning
	}
	if v.LeaderID == "" || v.LeaderID == r.cfg.ID {
		return "", &NotLeaderError{Term: v.Term}
	}
	request := &raftnet.TransferRequest{Term: v.Term, Number: uint64(time.Now().UnixNano()), Target: target}
	e.outbox.update(func(s *raftnet.Remarks) { s.Transfer = request })
	defer e.outbox.update(func(s *raftnet.Remarks) {
		if s.Transfer == request {
			s.Transfer = nil
		}
	})
	ctx, cancel := context.WithTimeoutCause(ctx, passTransferTimeout, transferFailed(
		fmt.Errorf("%s got the request over a connection that it opened, but still leads; its log may say why", v.LeaderID)))
	defer cancel()
	for {
		changed := r.Changes()
		if current := r.View(); current.LeaderID != "" && current.LeaderID != v.LeaderID {
			return current.LeaderID, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-e.done:
			return "", e.notLeader()
		}
	}
}
