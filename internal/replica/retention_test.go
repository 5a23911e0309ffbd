package replica_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// retentionSim is a simulated cluster whose nodes keep a bounded log. The nodes use different segment sizes,
// and write their checkpoints at different entries.
type retentionSim struct {
	*sim
	stop chan struct{}
	wg   sync.WaitGroup

	skewMu sync.Mutex
	skew   map[string]time.Duration // the skew of each node's clock; guarded by skewMu
}

// sizes are a node's segment size and its distance between checkpoints.
var sizes = map[string]struct {
	segment int64
	entries uint64
}{
	nodeID(1): {2048, 16}, nodeID(2): {4096, 5}, nodeID(3): {3000, 33}, nodeID(4): {5000, 21},
}

// withRetention runs f over a cluster with the retention settings in retain.
func withRetention(t *testing.T, seed int64, retain replica.Retain, conf func(*replica.Config), f func(*retentionSim)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &retentionSim{stop: make(chan struct{}), skew: map[string]time.Duration{}}
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.Heartbeat = 300 * time.Millisecond
			cfg.SegmentBytes, cfg.CheckpointEntries = sizes[cfg.ID].segment, sizes[cfg.ID].entries
			cfg.CacheBytes = 1024
			cfg.Retain = retain
			id := cfg.ID
			cfg.Clock = func() time.Time { return s.clock(id) }
			cfg.ClockOf = func(context.Context, string) (time.Time, error) { return time.Time{}, errors.ErrUnsupported } // watchClocks has the readings
			if conf != nil {
				conf(cfg)
			}
		})
		s.sim = newSim(c, rand.New(rand.NewPCG(uint64(seed), 0)))
		s.wg.Go(s.watchClocks)
		defer func() {
			close(s.stop)
			s.wg.Wait()
			c.close()
		}()
		s.put([16]byte{1})
		f(s)
	})
}

func (s *retentionSim) clock(id string) time.Time {
	s.skewMu.Lock()
	defer s.skewMu.Unlock()
	return time.Now().Add(s.skew[id])
}

func (s *retentionSim) setSkew(id string, by time.Duration) {
	s.skewMu.Lock()
	defer s.skewMu.Unlock()
	s.skew[id] = by
}

// watchClocks asks the nodes for their clocks, as autopilot does.
func (s *retentionSim) watchClocks() {
	for {
		select {
		case <-s.stop:
			return
		case <-time.After(500 * time.Millisecond):
		}
		s.mu.Lock()
		for _, n := range s.nodes {
			for id, other := range s.nodes {
				if n.r == nil || other.r == nil || id == n.id || s.cut[[2]string{id, n.id}] || s.cut[[2]string{n.id, id}] {
					continue
				}
				n.r.NoteClock(id, s.clock(id), time.Now(), time.Now())
			}
		}
		s.mu.Unlock()
	}
}

// reader reads each record once, from any running node. If retention overtakes it, it continues from the lowest
// offset.
type reader struct {
	seen    map[uint64]string
	skipped int
	at      uint64
}

func (s *retentionSim) read(r *reader, n *node, limit int) {
	first, msgs, err := readRetained(s.t, n.r, r.at, 4*limit)
	if !errors.Is(err, catalog.ErrRestoring) {
		require.NoError(s.t, err)
	}
	if first > r.at {
		r.skipped++
	}
	r.at = first
	for _, m := range msgs {
		r.seen[r.at] = m
		r.at++
	}
}

// requireMatchesAcked compares the records that a reader saw with the acknowledged ones.
func (s *retentionSim) requireMatchesAcked(r *reader) {
	for off, m := range r.seen {
		if want, ok := s.acked[off]; ok {
			require.Equal(s.t, want, m, "read at %d", off)
		}
	}
}

// maxLogBytes returns the limit on a log's size: the retained bytes, the segment that lies across the start, the newest
// segment, and two intervals between kept checkpoints. One interval can be longer by the retained bytes, since a
// follower that catches up may apply them all before it takes its next checkpoint.
func maxLogBytes(id string, retain replica.Retain) int64 {
	const entry = 200 // bytes of a frame here, at most
	steps := max(2*retain.Bytes/32, 0) + 2*int64(sizes[id].entries+64)*entry
	return retain.Bytes + 3*sizes[id].segment + steps + retain.Bytes
}

// I18: retention by size, with followers that are slow or cut off, and leaders that die.
func TestRetentionUnderFaults(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	seed := simSeed(t)
	retain := replica.Retain{Bytes: 24 << 10}
	withRetention(t, seed, retain, nil, func(s *retentionSim) {
		s.padding = 100
		producers := [][16]byte{{1}, {2}, {3}}
		tailing, slow := &reader{seen: map[uint64]string{}}, &reader{seen: map[uint64]string{}}
		var lowest uint64
		joined := false
		for round := range 26 {
			n := s.node(nodeID(1 + s.rng.IntN(3)))
			for i := 1; i <= 3; i++ {
				if x := s.node(nodeID(i)); x.r == nil {
					n = x // only one is down at a time, or no node could lead
				}
			}
			switch s.rng.IntN(6) {
			case 0:
				_ = n.stop()
			case 1:
				n.losePower(uint64(s.rng.Int64()))
			case 2:
				for _, x := range s.ordered() {
					x.losePower(uint64(s.rng.Int64()))
				}
				for i := 1; i <= 3; i++ {
					if x := s.node(nodeID(i)); x.r == nil {
						x.start()
					}
				}
			case 3:
				s.partition(n)
			case 4:
				_ = s.leader().r.Transfer(s.t.Context(), "")
			}
			for range 10 + s.rng.IntN(60) {
				s.put(producers[s.rng.IntN(len(producers))])
				up := s.ordered()
				x := up[s.rng.IntN(len(up))]
				s.read(tailing, x, 20)
				if s.rng.IntN(40) == 0 && round%10 < 3 { // the slow reader takes long pauses
					s.read(slow, x, 3)
				}
				if s.rng.IntN(10) == 0 {
					time.Sleep(time.Duration(s.rng.IntN(1500)) * time.Millisecond)
				}
			}
			s.heal()
			if round == 13 {
				fresh := s.startBound(nodeID(4), testCluster)
				for s.leader().r.AddNonvoter(s.t.Context(), fresh.id) != nil {
					time.Sleep(100 * time.Millisecond)
				}
				joined = true
			}
			for i := 1; i <= 3; i++ {
				if x := s.node(nodeID(i)); x.r == nil && s.rng.IntN(3) == 0 {
					x.start()
				}
			}
			s.put(producers[round%len(producers)])
			s.check()
			require.GreaterOrEqual(s.t, s.leader().retainedFrom(), lowest, "the lowest offset fell")
			lowest = s.leader().retainedFrom()
		}
		for i := 1; i <= 3; i++ {
			if x := s.node(nodeID(i)); x.r == nil {
				x.start()
			}
		}
		s.put(producers[0])
		s.awaitRest()
		s.check()
		require.NotZero(s.t, lowest)
		for _, n := range s.up() {
			st, log := n.r.Stats(), n.r.Log()
			require.Equal(s.t, s.leader().retainedFrom(), n.retainedFrom(), n.id)
			require.LessOrEqual(s.t, log.Start().Offset, log.Lowest(), n.id)
			require.NotZero(s.t, log.Start().Index, n.id)
			require.LessOrEqual(s.t, st.LogBytes, maxLogBytes(n.id, retain), n.id)
			require.Zero(s.t, log.Stats().GoingBytes, n.id)
			s.t.Logf("%s: [%d, %d) in %d bytes, %d segments, start %+v", n.id, n.retainedFrom(), log.Visible(), st.LogBytes, st.Segments, log.Start())
		}
		require.True(s.t, joined)
		fresh := s.node(nodeID(4))
		_, got := fresh.read()
		_, want := s.leader().read()
		require.Equal(s.t, want, got, "the node that joined later has the leader's records")
		s.read(slow, fresh, 1000)
		s.requireMatchesAcked(tailing)
		s.requireMatchesAcked(slow)
		require.NotZero(s.t, slow.skipped, "the slow reader was overtaken")
		s.t.Logf("%d acknowledged; the tailing reader saw %d, the slow one %d and was overtaken %d times",
			len(s.acked), len(tailing.seen), len(slow.seen), slow.skipped)
	})
}

// The retention settings can be changed, and changed back, while the log is in use.
func TestRetentionCanChangeWhileTheLogIsInUse(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, nil, func(s *retentionSim) {
		s.padding = 100
		fill := func() {
			for range 150 {
				s.put([16]byte{1})
			}
			time.Sleep(5 * time.Second)
		}
		keep := func(retain replica.Retain) {
			for _, n := range s.up() {
				n.r.Retain(retain)
			}
		}
		lowest := func() uint64 { return s.leader().retainedFrom() }
		fill()
		require.Zero(s.t, lowest(), "without limits, the log keeps all records")

		// TopicFloors predicts how much a setting would remove.
		floorWith := func(to replica.Retain) uint64 {
			r := s.leader().r
			floorOf, err := r.TopicFloors(s.t.Context(), to, func(string) bool { return false })
			require.NoError(s.t, err)
			topic, err := r.Topics().Find(record.DefaultTopic)
			require.NoError(s.t, err)
			return uint64(floorOf(topic))
		}
		require.Zero(s.t, floorWith(replica.Retain{Age: time.Hour, Bytes: 1 << 30}))
		require.Equal(s.t, s.leader().r.Log().Visible(), floorWith(replica.Retain{Age: time.Second}))
		predicted := floorWith(replica.Retain{Bytes: 8 << 10})

		keep(replica.Retain{Bytes: 8 << 10})
		s.awaitRest()
		raised := lowest()
		require.NotZero(s.t, raised, "a new limit applies without a new record or an election")
		require.Equal(s.t, raised, predicted)
		require.Equal(s.t, raised, floorWith(replica.Retain{Bytes: 8 << 10}), "the current limit deletes no more records")

		keep(replica.Retain{})
		fill()
		require.Equal(s.t, raised, lowest(), "without limits, retention deletes no more records")

		keep(replica.Retain{Age: 20 * time.Second})
		time.Sleep(time.Minute)
		require.Greater(s.t, lowest(), raised)
		s.check()
	})
}

func TestLossPredictsWhatAnAgeDeletes(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, nil, func(s *retentionSim) {
		s.write(150)
		time.Sleep(2 * time.Second)
		r, limit := s.leader().r, replica.Retain{Age: time.Second}
		loss := func(to replica.Retain) replica.Loss {
			l, err := r.Loss(to)
			require.NoError(s.t, err)
			return l
		}
		require.Zero(s.t, loss(replica.Retain{Age: time.Hour, Bytes: 1 << 30}).Records())
		predicted := loss(limit)
		require.Equal(s.t, r.Log().Visible(), predicted.Records())

		for _, n := range s.up() {
			n.r.Retain(limit)
		}
		time.Sleep(10 * time.Second)
		raised := s.leader().retainedFrom()
		require.NotZero(s.t, raised)
		require.Equal(s.t, replica.Loss{To: record.Position(raised), Bytes: predicted.Bytes, Left: r.Log().Visible() - raised}, predicted)
		require.Zero(s.t, loss(limit).Records(), "the current limit deletes no more records")
		s.check()
	})
}

// Retention repeatedly overtakes a follower with a slow disk while it receives entries. The follower still
// catches up once its disk is fast.
func TestRetentionOvertakesASlowFollower(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	pause := time.Duration(0)
	startIndex := func(n *node) uint64 { return n.r.Log().Start().Index }
	retain := replica.Retain{Bytes: 16 << 10}
	withRetention(t, 1, retain, func(cfg *replica.Config) {
		if cfg.ID == nodeID(3) {
			cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(faultfs.Is(faultfs.Sync), func(faultfs.Op) (int, error) {
				mu.Lock()
				d := pause
				mu.Unlock()
				time.Sleep(d)
				return -1, nil
			}))
		}
	}, func(s *retentionSim) {
		s.padding = 100
		slow := s.node(nodeID(3))
		for s.leader() == slow {
			_ = slow.r.Transfer(s.t.Context(), "")
		}
		mu.Lock()
		pause = 500 * time.Millisecond
		mu.Unlock()
		var starts []uint64
		for range 6 {
			for range 400 {
				s.put([16]byte{1})
				time.Sleep(time.Millisecond)
			}
			time.Sleep(2 * time.Second)
			if at := startIndex(slow); len(starts) == 0 || starts[len(starts)-1] != at {
				starts = append(starts, at)
			}
		}
		s.t.Logf("the slow follower began at entries %v, leader's log begins at %d", starts, s.leader().r.Log().Start().Index)
		require.Greater(s.t, len(starts), 2, "retention overtook the follower more than once")
		mu.Lock()
		pause = 0
		mu.Unlock()
		s.put([16]byte{1})
		s.check()
		_, got := slow.read()
		_, want := s.leader().read()
		require.Equal(s.t, want, got)
	})
}

// Records expire by age under any leader, on an idle cluster too. The next offset keeps counting.
func TestRetentionByAge(t *testing.T) {
	t.Parallel()
	retain := replica.Retain{Age: 90 * time.Second}
	quiet := func(cfg *replica.Config) { cfg.AnnounceInterval = -1 }
	withRetention(t, 1, retain, quiet, func(s *retentionSim) {
		for range 200 {
			s.put([16]byte{1})
		}
		time.Sleep(60 * time.Second)
		s.put([16]byte{2})
		require.Zero(s.t, s.leader().retainedFrom())
		time.Sleep(40 * time.Second)
		s.awaitEqual()
		require.Equal(s.t, uint64(201), s.leader().retainedFrom())
		require.NoError(s.t, s.leader().r.Transfer(s.t.Context(), ""))
		time.Sleep(90 * time.Second)
		s.awaitEqual()
		for _, n := range s.up() {
			log := n.r.Log()
			require.Equal(s.t, []uint64{202, 202}, []uint64{n.retainedFrom(), log.Visible()}, n.id)
			require.Equal(s.t, uint64(202), log.Start().Offset, "an idle log is emptied as well: a checkpoint was taken for it")
			require.LessOrEqual(s.t, log.Stats().Segments, 2)
		}
		s.put([16]byte{2})
		require.Contains(s.t, s.acked, uint64(202))
		for _, n := range s.up() {
			s.crashAndRestart(n)
		}
		s.put([16]byte{2})
		s.check()
		// Each retention entry has a cost, so the leader writes none while nothing expires.
		before := s.leader().r.Stats().LastIndex
		time.Sleep(30 * time.Second)
		require.Equal(s.t, before, s.leader().r.Stats().LastIndex)
	})
}

func (s *retentionSim) crashAndRestart(n *node) {
	n.losePower(uint64(s.rng.Int64()))
	n.start()
}

// putAs is like put, but takes the timestamp from n's clock.
func (s *retentionSim) putAs(n *node, p [16]byte) {
	pending, err := n.r.Submit(replica.WithRecords(replica.Batch{Sequence: replica.Sequence{Producer: p, PrincipalHash: 1, FirstSeq: s.seq[p]}, Count: 1, Timestamp: n.r.Clock().Await().Stamp.UnixNano()}, replica.Framed("stamped")))
	require.NoError(s.t, err)
	res, err := pending.Result()
	require.NoError(s.t, err)
	s.seq[p]++
	s.acked[uint64(res.FirstOffset)] = "stamped"
	s.sent["stamped"]++
}

// The lowest offset never passes the end of the log, even on request.
func TestLowestIsNeverBeyondTheEnd(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		for i := range 5 {
			c.produce([16]byte{1}, uint64(i), fmt.Sprintf("record %d", i))
		}
		require.NoError(t, c.leader().r.SetLowest(context.Background(), 1<<40))
		c.awaitEqual()
		for _, n := range c.up() {
			require.Equal(t, uint64(5), n.retainedFrom())
		}
		require.EqualValues(t, uint64(5), c.produce([16]byte{1}, 5, "record 5").FirstOffset)
		require.NoError(t, c.leader().r.SetLowest(context.Background(), 2))
		c.awaitEqual()
		for _, n := range c.up() {
			lowest, msgs := n.read()
			require.Equal(t, uint64(5), lowest)
			require.Equal(t, []string{"record 5"}, msgs)
		}
	})
}

// An operator tries one limit on a follower, and then corrects it to a milder one.
func TestLossCountsFromTheClustersRetention(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, nil, func(s *retentionSim) {
		time.Sleep(2 * time.Minute)
		up := s.up()
		follower := up[(slices.Index(up, s.leader())+1)%len(up)].r
		follower.Retain(replica.Retain{Age: time.Second})
		loss, err := follower.Loss(replica.Retain{Age: time.Minute})
		require.NoError(s.t, err)
		require.EqualValues(s.t, 1, loss.Records())
	})
}
