package replica_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// readIndexCalls records the ReadIndex calls that nodes make to their leaders before they are ready.
type readIndexCalls struct {
	mu          sync.Mutex
	asked       []string // "<from> asks <to>"; guarded by mu
	unreachable string   // a leader that no question reaches; guarded by mu
}

func (q *readIndexCalls) ask(from, to string) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.asked = append(q.asked, from+" asks "+to)
	if q.unreachable == to {
		return errors.New("lost")
	}
	return nil
}

func (q *readIndexCalls) dropCallsTo(leader string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unreachable = leader
}

func (q *readIndexCalls) count(from, to string) (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, a := range q.asked {
		if a == from+" asks "+to {
			n++
		}
	}
	return n
}

func (q *readIndexCalls) conf(cfg *replica.Config) {
	ask, from := cfg.ReadIndex, cfg.ID
	cfg.Heartbeat = 300 * time.Millisecond
	cfg.ReadIndex = func(ctx context.Context, to string) (record.Position, error) {
		if err := q.ask(from, to); err != nil {
			return 0, err
		}
		return ask(ctx, to)
	}
}

// bootWithLaggingFollower boots three nodes and keeps a follower down while it writes records. It returns that
// follower, the leader, the third node, and the number of records.
func bootWithLaggingFollower(t *testing.T, q *readIndexCalls) (c *cluster, behind, lead, third *node, records uint64) {
	c = boot(t, 3, q.conf)
	p := [16]byte{1}
	c.produce(p, 0, "record 0")
	c.awaitEqual()
	lead = c.leader()
	others := c.others(lead)
	behind, third = others[0], others[1]
	_ = behind.stop()
	for records = 1; records < 300; records++ {
		c.produce(p, records, fmt.Sprintf("record %d", records))
	}
	return c, behind, lead, third, records
}

func isReady(v replica.View) bool { return v.Ready }

// When a node comes back, the leader repeats the call that the node missed, with the old commit index. That
// does not make the node ready.
func TestAReadyFollowerHasAllRecordsCommittedBeforeItsStart(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		_, n, _, _, records := bootWithLaggingFollower(t, &readIndexCalls{})
		n.start()
		n.await("ready", isReady)
		require.GreaterOrEqual(t, n.r.Log().Visible(), records)
	})
}

// If the leader stops before it has responded, the follower asks the next one.
func TestAFollowerAsksTheNextLeaderWhetherItIsReady(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		q := &readIndexCalls{}
		_, n, lead, third, records := bootWithLaggingFollower(t, q)
		q.dropCallsTo(lead.id)
		n.start()
		n.awaitNext(records)
		time.Sleep(time.Minute)
		require.False(t, n.r.View().Ready, "no peer has answered the node")
		require.Less(t, q.count(n.id, lead.id), 40, "the follower backs off between calls")
		_ = lead.stop()
		n.await("ready", isReady)
		if v := n.r.View(); !v.IsLeader {
			require.Equal(t, third.id, v.LeaderID)
			require.Positive(t, q.count(n.id, third.id))
		}
	})
}

// If Raft restarts in a process that was ready, the node does not ask its leader again.
func TestARestartOfRaftNeedsNoNewReadIndex(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		q := &readIndexCalls{}
		_, n, lead, _, records := bootWithLaggingFollower(t, q)
		n.start()
		n.await("ready", isReady)
		q.dropCallsTo(lead.id)
		asked := q.count(n.id, lead.id)
		n.r.Restart()
		n.await("raft stopped", func(v replica.View) bool { return v.State == replica.StateIdle || !v.Ready })
		n.await("ready again", isReady)
		require.GreaterOrEqual(t, n.r.Log().Visible(), records)
		require.Equal(t, asked, q.count(n.id, lead.id))
	})
}

// A follower that never comes near the end of the log under full load becomes ready eventually, but only once
// it has the entries that were committed at its start.
func TestAFollowerThatCannotKeepUpIsReadyInTheEnd(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		var behind string
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.Heartbeat = 300 * time.Millisecond
			if cfg.ID != behind {
				return
			}
			ask, answers := cfg.ReadIndex, uint64(0)
			cfg.ReadIndex = func(ctx context.Context, to string) (record.Position, error) {
				position, err := ask(ctx, to)
				answers++
				if answers == 1 {
					time.Sleep(1500 * time.Millisecond) // catching up is slow
					return position, err
				}
				return position + 1000, err // and the log is far ahead then
			}
		})
		c.produce([16]byte{1}, 0, "a record")
		c.awaitEqual()
		lead := c.leader()
		n := c.others(lead)[0]
		_ = n.stop()
		behind = n.id
		begin := time.Now()
		n.start()
		n.await("ready", isReady)
		require.InDelta(t, 32, time.Since(begin).Seconds(), 2)
	})
}

// A follower that cannot connect to its leader is not ready, and lists the leader as unreached.
func TestAFollowerThatCannotAskIsNotReady(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, n, lead, _, records := bootWithLaggingFollower(t, &readIndexCalls{})
		c.blockDials(lead, n)
		n.start()
		n.awaitNext(records)
		n.await("the follower lists the leader as unreached", func(v replica.View) bool { return slices.Contains(v.Unreached, lead.id) })
		require.False(t, n.r.View().Ready)
		c.heal()
		n.await("ready", isReady)
	})
}
