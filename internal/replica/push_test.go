package replica_test

import (
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

// bootWithSlowStores returns a cluster and its leader, for use in virtual time. The leader and the followers take the
// given times to store entries.
func bootWithSlowStores(t *testing.T, leaderDelay, followerDelay time.Duration) (s *sim, leader *node) {
	var slow atomic.Value // the id of the leader; empty: everything is fast
	slow.Store("")
	c := newCluster(t, func(cfg *replica.Config) {
		smallConfig(cfg)
		cfg.Heartbeat = 30 * time.Second // a response is valid for a tenth of this
	})
	c.onOpen = func(id string, r *replica.Replica) {
		r.BeforeStoring(func() {
			switch slow.Load() {
			case "":
			case id:
				time.Sleep(leaderDelay)
			default:
				time.Sleep(followerDelay)
			}
		})
	}
	c.boot(3)
	s = fill(c, 20)
	leader = s.leader()
	slow.Store(leader.id)
	return s, leader
}

// The leader and its followers store a record at the same time (I28).
func TestACommitTakesOneSync(t *testing.T) {
	t.Parallel()
	const sync = 100 * time.Millisecond
	testutil.Bubble(t, func(t *testing.T) {
		s, l := bootWithSlowStores(t, sync, sync)
		shortest := time.Hour
		for i := range 10 { // several tries, because the cluster's own entries can delay a record
			began := time.Now()
			p, err := l.r.Submit(batchOf(fmt.Sprint(i)))
			require.NoError(t, err)
			_, err = p.Result()
			require.NoError(t, err)
			shortest = min(shortest, time.Since(began))
		}
		require.Equal(t, sync, shortest)
		s.awaitEqual()
		s.close()
	})
}

// Followers show a record at once, and an idle leader sends little but heartbeats.
func TestACommitIsAnnouncedOnce(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, nil)
		var sent atomic.Int64
		c.onOpen = func(_ string, r *replica.Replica) { r.OnAppend(func() { sent.Add(1) }) }
		c.boot(3)
		s := fill(c, 20)
		l := s.leader()
		for i := range uint64(50) {
			time.Sleep(time.Second)
			p, err := l.r.Submit(batchOf("a record"))
			require.NoError(t, err)
			_, err = p.Result()
			require.NoError(t, err)
			time.Sleep(time.Millisecond)
			synctest.Wait()
			for _, f := range s.followers() {
				require.Equal(t, 21+i, f.r.Log().Visible())
			}
		}
		time.Sleep(10 * time.Second)
		before := sent.Load()
		const quiet = 100 * defaults.HeartbeatTimeout
		time.Sleep(quiet)
		require.LessOrEqual(t, sent.Load()-before, int64(100), "an idle leader sends each follower at most one request per two heartbeat timeouts")
		s.close()
	})
}

// Only a follower with readers costs the leader a request for each commit. The other one shows the last record soon.
func TestOnlyAFollowerWithReadersLearnsOfACommitAtOnce(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name       string
		gap, delay time.Duration // between two records, and until the follower with readers shows one
	}{
		{"quiet leader", 5 * time.Millisecond, 0},
		{"busy leader", 500 * time.Microsecond, time.Millisecond},
	} {
		t.Run(tc.name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				var readID atomic.Value
				c := newCluster(t, func(cfg *replica.Config) {
					id := cfg.ID
					cfg.HasReaders = func() bool { return readID.Load() == id }
				})
				c.boot(3)
				s := fill(c, 20)
				l, followers := s.leader(), s.followers()
				for i := range 2 { // the readers move to the other follower
					read, unread := followers[i], followers[1-i]
					readID.Store(read.id)
					for range 50 {
						time.Sleep(tc.gap)
						p, err := l.r.Submit(batchOf("a record"))
						require.NoError(t, err)
						_, err = p.Result()
						require.NoError(t, err)
					}
					visible := l.r.Log().Visible()
					time.Sleep(tc.delay)
					synctest.Wait()
					require.Equal(t, visible, read.r.Log().Visible())
					require.Equal(t, visible-1, unread.r.Log().Visible())
					time.Sleep(10 * time.Millisecond)
					synctest.Wait()
					require.Equal(t, visible, unread.r.Log().Visible())
				}
				s.close()
			})
		})
	}
}

// A follower that loses power forgets the last commit. The leader repeats it after the next heartbeat that arrives, and
// does not wait for the library's repetition.
func TestARestartedFollowerLearnsTheLastCommitSoon(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		// With the harness's longer timeout, a quiet leader may pause for longer than this test waits.
		c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = defaults.HeartbeatTimeout })
		c.boot(3)
		s := fill(c, 20)
		l, f := s.leader(), s.followers()[0]
		for i := range 8 {
			_, err := l.submitAndWait(batchOf("a record"))
			require.NoError(t, err)
			time.Sleep(time.Duration(i+1) * 110 * time.Millisecond)
			f.losePower(1)
			time.Sleep(defaults.HeartbeatTimeout)
			f.start()
			time.Sleep(defaults.HeartbeatTimeout)
			synctest.Wait()
			require.Equal(t, l.r.Log().Visible(), f.r.Log().Visible())
		}
		s.close()
	})
}

// While no follower has readers, the next entry announces a commit. Followers still show the last record soon.
func TestACommitIsAnnouncedLateWithoutReaders(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		var read atomic.Bool
		c := newCluster(t, func(cfg *replica.Config) { cfg.HasReaders = read.Load })
		var sent atomic.Int64
		c.onOpen = func(_ string, r *replica.Replica) { r.OnAppend(func() { sent.Add(1) }) }
		c.boot(3)
		s := fill(c, 20)
		l := s.leader()
		const records = 100
		requests := func(shownAfter time.Duration) int64 {
			before := sent.Load()
			for range records {
				time.Sleep(2 * time.Millisecond)
				p, err := l.r.Submit(batchOf("a record"))
				require.NoError(t, err)
				_, err = p.Result()
				require.NoError(t, err)
			}
			time.Sleep(shownAfter)
			synctest.Wait()
			for _, f := range s.followers() {
				require.Equal(t, l.r.Log().Visible(), f.r.Log().Visible())
			}
			return sent.Load() - before
		}
		unread := requests(10 * time.Millisecond)
		read.Store(true)
		require.Greater(t, requests(time.Millisecond), unread+records*3/2, "readers cost one more request per record and follower")
		read.Store(false)
		time.Sleep(10 * time.Second)
		require.InDelta(t, unread, requests(10*time.Millisecond), records/4)
		s.close()
	})
}

// slowConn delays each write.
type slowConn struct {
	net.Conn
	delay time.Duration
}

func (c slowConn) Write(b []byte) (int, error) {
	time.Sleep(c.delay)
	return c.Conn.Write(b)
}

// A record that follows a commit does not wait until the followers have heard of that commit.
func TestEntriesDoNotWaitForAnnouncements(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		const roundTrip = 10 * time.Millisecond // a round trip
		c := newCluster(t, nil)
		c.wrap = func(_, _ string, conn net.Conn) net.Conn { return slowConn{conn, roundTrip / 2} }
		c.boot(3)
		s := fill(c, 20)
		l := s.leader()
		var sum time.Duration
		for range 100 {
			time.Sleep(time.Millisecond)
			began := time.Now()
			p, err := l.r.Submit(batchOf("a record"))
			require.NoError(t, err)
			_, err = p.Result()
			require.NoError(t, err)
			sum += time.Since(began)
		}
		require.Less(t, sum/100, roundTrip*3/2)
		s.close()
	})
}

// A leader dies while it stores an entry that a follower has acknowledged. The follower comes back on an older
// disk, so no disk has the entry. These two of the three nodes still elect a leader.
func TestAnEntryThatTheLeaderNeverStoredBlocksNoElection(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s, l := bootWithSlowStores(t, 2*time.Second, 0)
		f, away := s.followers()[0], s.followers()[1]
		time.Sleep(5 * time.Second)
		before, last := f.fs.Kill(), l.r.Log().Last()
		_ = away.stop()
		_, err := l.r.Submit(batchOf("not acknowledged"))
		require.NoError(t, err)
		time.Sleep(1500 * time.Millisecond)
		require.Greater(t, f.r.Log().Last(), last)
		died := l.fs.Kill()
		_, _ = l.stop(), f.stop()
		l.fs, f.fs = died, before
		l.start()
		f.start()
		require.True(t, s.hasLeaderWithin(10*time.Minute))
		s.close()
	})
}

// A follower has acknowledged entries that its leader is still storing, and then finds the end of its log
// corrupt. It does not cut them off, since the leader will count them. Without the rule an acknowledged record
// is on only one disk.
func TestAFollowerKeepsEntriesThatItsLeaderIsStoring(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s, l := bootWithSlowStores(t, 2*time.Second, 0)
		f, away := s.followers()[0], s.followers()[1]
		s.mu.Lock() // cut the third node off from the leader
		pair := [2]string{l.id, away.id}
		s.cut[pair] = true
		for _, conn := range s.live[pair] {
			_ = conn.Close()
		}
		s.mu.Unlock()

		_, err := l.r.Submit(batchOf("stored first"))
		require.NoError(t, err)
		time.Sleep(time.Second)
		l.r.ProposeRound("stored", "together", "after the first")
		time.Sleep(time.Second + 100*time.Millisecond)
		stored := l.r.Log().Last()
		require.GreaterOrEqual(t, f.r.Log().Last(), stored+3, "the follower has the entries that its leader is storing")

		e, err := f.r.Log().Entry(stored + 1)
		require.NoError(t, err)
		_ = f.stop()
		f.flipAt(e.Data, true)
		f.start()
		time.Sleep(time.Second)
		require.NotEqual(t, stored, f.r.Log().Last(), "the follower keeps the entries")
		s.eventually(func() bool { return l.r.Log().Applied() >= stored+3 }, "the leader counts the follower")
		s.heal()
		s.close()
	})
}
