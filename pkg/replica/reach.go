package replica

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/raftnet"
)

const (
	// tryPeriod is how often a follower tries to connect to its leader, and retryPeriod how often after a
	// failure. Each try costs a TLS handshake, which delays the records in flight.
	tryPeriod   = 5 * time.Second
	retryPeriod = time.Second
	// tries is how many attempts in a row must fail before the follower tells the leader.
	tries = 2
	// passTimeout bounds a transfer that a follower asks its leader for.
	passTimeout = 10 * time.Second
)

// reach holds the remarks (status and requests) that a follower attaches to its AppendEntries responses.
type reach struct {
	encoded    atomic.Pointer[[]byte]
	hasReaders atomic.Bool // the result of Config.HasReaders at the last response
	isSpent    atomic.Bool // the result of reserve.Disk.IsSpent at the last response

	mu   sync.Mutex
	said raftnet.Remarks // guarded by mu
}

// remarks returns this node's remarks for its leader, encoded as the answers carry them.
func (e *engine) remarks() []byte {
	if has := e.r.cfg.HasReaders == nil || e.r.cfg.HasReaders(); has != e.reach.hasReaders.Swap(has) {
		e.reach.tell(func(r *raftnet.Remarks) { r.HasReaders = e.reach.hasReaders.Load() })
	}
	if is := e.r.reserve.IsSpent(); is != e.reach.isSpent.Swap(is) {
		e.reach.tell(func(r *raftnet.Remarks) { r.IsSpent = e.reach.isSpent.Load() })
	}
	if b := e.reach.encoded.Load(); b != nil {
		return *b
	}
	return nil
}

// tell changes the remarks that later answers carry.
func (s *reach) tell(change func(*raftnet.Remarks)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.said)
	b := s.said.Encode()
	s.encoded.Store(&b)
}

// unreached returns the voters that this node cannot connect to, its leader among them.
func (s *reach) unreached() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.said.Unreached
}

// tryLeader periodically tries to connect to the leader. A leader that accepts no connections keeps leading
// over the connections that it opened itself, so only its clients would notice.
func (e *engine) tryLeader() {
	if e.r.cfg.Dial == nil {
		return
	}
	leader, failed := "", 0
	for pause := retryPeriod; wait.Until(pause, e.trans.Context().Done()); {
		if now := e.r.View().LeaderID; now != leader {
			leader, failed = now, 0
		}
		var unreached []string
		if leader != "" && leader != e.r.cfg.ID {
			if err := e.trans.Try(leader); err == nil {
				failed = 0
			} else if failed++; failed >= tries {
				unreached = append(e.tryOthers(leader), leader)
				slices.Sort(unreached)
				if failed == tries {
					e.r.logger.Warn("this node hears its leader and cannot connect to it; clients may not be able to either",
						"node", e.r.cfg.ID, "leader", leader, "err", err)
				}
			}
		}
		if pause = tryPeriod; failed > 0 {
			pause = retryPeriod
		}
		if !slices.Equal(unreached, e.reach.unreached()) {
			e.reach.tell(func(r *raftnet.Remarks) { r.Unreached = unreached })
			e.r.metrics.unreached.Set(float64(min(len(unreached), 1)))
			wait.Wake(e.changed)
		}
	}
}

// tryOthers returns the voters besides the leader that this node cannot connect to.
func (e *engine) tryOthers(leader string) (unreached []string) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, p := range e.peers() {
		if !p.Voter || p.ID == leader || p.ID == e.r.cfg.ID {
			continue
		}
		wg.Go(func() {
			if e.trans.Try(p.ID) != nil {
				mu.Lock()
				defer mu.Unlock()
				unreached = append(unreached, p.ID)
			}
		})
	}
	wg.Wait()
	return unreached
}

// PassTransfer asks the leader to transfer leadership to target, or to any suitable voter if target is "", and returns
// the next leader. A follower calls it when it cannot connect to the leader: the request travels in the follower's
// answers to AppendEntries. A leader of an older version ignores the request.
func (r *Replica) PassTransfer(ctx context.Context, target string) (leader string, err error) {
	e, v := r.engine.Load(), r.View()
	if e == nil {
		return "", ErrNotRunning
	}
	if v.LeaderID == "" || v.LeaderID == r.cfg.ID {
		return "", &NotLeaderError{Term: v.Term}
	}
	request := &raftnet.TransferRequest{Term: v.Term, Number: uint64(time.Now().UnixNano()), Target: target}
	e.reach.tell(func(s *raftnet.Remarks) { s.Transfer = request })
	defer e.reach.tell(func(s *raftnet.Remarks) {
		if s.Transfer == request {
			s.Transfer = nil
		}
	})
	ctx, cancel := context.WithTimeoutCause(ctx, passTimeout, &TransferError{
		Err: fmt.Errorf("%s got the request over a connection that it opened, but still leads; its log may say why", v.LeaderID),
	})
	defer cancel()
	for {
		changed := r.Changes()
		if now := r.View(); now.LeaderID != "" && now.LeaderID != v.LeaderID {
			return now.LeaderID, nil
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
