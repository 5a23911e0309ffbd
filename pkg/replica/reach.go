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
	// connectPeriod is how often a follower tries to connect to its leader, and reconnectPeriod how often after a
	// failure. Each try costs a TLS handshake, which delays the records in flight.
	connectPeriod   = 5 * time.Second
	reconnectPeriod = time.Second
	// maxConnectFailures is how many attempts in a row must fail before the follower tells the leader.
	maxConnectFailures = 2
	// passTransferTimeout bounds a transfer that a follower asks its leader for.
	passTransferTimeout = 10 * time.Second
)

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

// reachCheck periodically tries to connect to the leader. A leader that accepts no connections keeps leading
// over the connections that it opened itself, so only its clients would notice.
type reachCheck struct {
	*shared
	trans   *raftnet.Transport
	outbox  *remarksOutbox
	peers   func() []Peer
	changed chan struct{} // the engine's
}

func (c *reachCheck) run(ctx context.Context) {
	if c.cfg.Dial == nil {
		return
	}
	leader, failed := "", 0
	for pause := reconnectPeriod; wait.SleepUnless(pause, ctx.Done()); {
		if current := c.lastView().LeaderID; current != leader {
			leader, failed = current, 0
		}
		var unreached []string
		if leader != "" && leader != c.cfg.ID {
			err := c.trans.Probe(leader)
			if err == nil {
				failed = 0
			} else {
				failed++
			}
			if failed >= maxConnectFailures { // one lost packet must not move the leader
				unreached = append(c.unreachableVoters(leader), leader)
				slices.Sort(unreached)
				if failed == maxConnectFailures {
					c.logger.Warn("this node hears its leader and cannot connect to it; clients may not be able to either",
						"node", c.cfg.ID, "leader", leader, "err", err)
				}
			}
		}
		pause = connectPeriod
		if failed > 0 {
			pause = reconnectPeriod
		}
		if !slices.Equal(unreached, c.outbox.unreached()) {
			c.outbox.update(func(r *raftnet.Remarks) { r.Unreached = unreached })
			c.metrics.unreached.Set(float64(min(len(unreached), 1)))
			wait.Wake(c.changed)
		}
	}
}

// unreachableVoters returns the voters besides the leader that this node cannot connect to.
func (c *reachCheck) unreachableVoters(leader string) (unreached []string) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, p := range c.peers() {
		if !p.Voter || p.ID == leader || p.ID == c.cfg.ID {
			continue
		}
		wg.Go(func() {
			if c.trans.Probe(p.ID) != nil {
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
	ctx, cancel := context.WithTimeoutCause(ctx, passTransferTimeout, &TransferError{
		Err: fmt.Errorf("%s got the request over a connection that it opened, but still leads; its log may say why", v.LeaderID),
	})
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
