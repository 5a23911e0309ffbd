package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/consensus/slowness"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// slowSync is the mean time of half a sync on a slow disk: simStore waits before and after it stores.
const slowSync = 25 * time.Millisecond

func (n *simNode) setSyncTime(d time.Duration) {
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	n.disk.syncTime = d
}

// isHandingOver reports whether the node's last notice is about a transfer because of its slowness.
func (n *simNode) isHandingOver() bool {
	return strings.Contains(n.r.Stats().SlowLeader, "transfers leadership")
}

// playSlowNodes is like world.play, but slows down the leader, and at times a follower too. In half of the handovers
// that follow, some node loses power.
func (w *world) playSlowNodes() {
	w.startClients(2)
	w.spawn(w.advanceRetention)
	w.startTopicClients()
	w.spawn(func(rng *rand.Rand) {
		for w.pause(time.Duration(1+rng.IntN(5)) * time.Second) {
			if l := w.leader(); l != nil {
				w.slowDownOnce(rng, l)
			}
		}
	})
	w.pause(w.opt.length)
}

// slowDownOnce keeps a leader slow until it has handed over, or for 45 seconds.
func (w *world) slowDownOnce(rng *rand.Rand, leader *simNode) {
	up := w.up()
	slowed := []*simNode{leader}
	if rng.IntN(4) == 0 {
		slowed = append(slowed, up[rng.IntN(len(up))])
	}
	for _, n := range slowed {
		w.o.count(func(c *counts) { c.Faults++ })
		if rng.IntN(2) == 0 {
			w.o.logEvent(n.id, "is starved of CPU")
			n.host.cpu.set(starved)
		} else {
			w.o.logEvent(n.id, "has a slow disk")
			n.setSyncTime(slowSync)
		}
	}
	for end := time.Now().Add(45 * time.Second); time.Now().Before(end) && !leader.isHandingOver() && w.pause(20*time.Millisecond); {
	}
	if leader.isHandingOver() {
		w.o.count(func(c *counts) { c.SlowHandovers++ })
		w.pause(time.Duration(rng.IntN(600)) * time.Millisecond)
		if rng.IntN(2) == 0 {
			up[rng.IntN(len(up))].host.losePower(rng.Uint64())
		}
		w.pause(3 * time.Second)
		for _, n := range up { // nodes remember the cooldown only in memory, so this allows the next handover
			n.host.kill()
		}
		for _, n := range up {
			n.host.start()
		}
	}
	for _, n := range slowed {
		n.host.cpu.set(machineModel{})
		n.setSyncTime(n.host.syncTime)
	}
}

// I41: the oracle finds no fault while slow leaders hand over, whichever node crashes meanwhile.
func TestSlowNodes(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	const seed = 11
	res := simulate(t, simOptions{seed: seed, slowNodes: true, length: 2 * time.Minute})
	t.Logf("%v virtual; %s", res.virtual.Round(time.Second), res.counts)
	res.require(t, seed)
	require.Positive(t, res.counts.SlowHandovers)
}

// story is a cluster with one writer and no faults but those of its test. Its checks do not end the test, since the
// simulation has to stop its nodes.
type story struct {
	*world
	t         *testing.T
	first     *simNode   // the first leader
	followers []*simNode // its followers
	period    time.Duration
	written   int
	longest   time.Duration // the longest write, with its retries
}

// run writes a record in each period for that long, and returns the leaders in their order, without the current one. If
// each is set, it is called with the leader before each write.
func (s *story) run(d time.Duration, each func(leader *simNode)) (successors []*simNode) {
	last := s.leader()
	for end := time.Now().Add(d); time.Now().Before(end) && s.pause(s.period); s.written++ {
		if l := s.leader(); l != nil && each != nil {
			each(l)
		}
		begin := time.Now()
		for try := 0; s.write(fmt.Sprintf("story/%d/%d", s.written, try)) != nil && time.Now().Before(end) && s.pause(10*time.Millisecond); try++ {
		}
		s.longest = max(s.longest, time.Since(begin))
		if l := s.leader(); l != nil && l != last {
			successors = append(successors, l)
			last = l
		}
	}
	return successors
}

// stays checks that the leader keeps leading for that long.
func (s *story) stays(d time.Duration) {
	s.t.Helper()
	leader := s.leader()
	term := leader.r.View().Term
	s.run(d, nil)
	assert.Equal(s.t, term, leader.r.View().Term, "%s: %s", leader.id, leader.r.Stats().SlowLeader)
}

// handsOver checks that leadership moves once in that time, to one of the given nodes, and that writes hardly pause.
func (s *story) handsOver(d time.Duration, to ...*simNode) {
	s.t.Helper()
	leader := s.leader()
	s.longest = 0
	successors := s.run(d, nil)
	if assert.Equal(s.t, 1, len(successors), "changes of the leader; %s", leader.r.Stats().SlowLeader) {
		assert.True(s.t, slices.Contains(to, successors[0]), "%s leads", successors[0].id)
	}
	assert.True(s.t, leader.isHandingOver())
	assert.Less(s.t, s.longest, 1500*time.Millisecond)
	s.t.Logf("the longest write took %v", s.longest)
}

// says waits until n gives that reason for its decision. A follower that lags at one sample changes the reason until the next.
func (s *story) says(n *simNode, text string) {
	s.t.Helper()
	for i := 0; i < 30 && !strings.Contains(n.r.Stats().SlowLeader, text); i++ {
		s.run(s.period, nil)
	}
	assert.Contains(s.t, n.r.Stats().SlowLeader, text)
}

func (s *story) transferTo(n *simNode) {
	assert.NoError(s.t, s.leader().r.Transfer(context.Background(), n.id))
	s.run(2*time.Second, nil)
}

func (s *story) setAll(m machineModel) {
	for _, h := range s.all() {
		h.cpu.set(m)
	}
}

// starveLeaders makes starvation follow the leader for that long, and returns the successors.
func (s *story) starveLeaders(d time.Duration) []*simNode {
	return s.run(d, func(leader *simNode) {
		s.setAll(machineModel{})
		leader.host.cpu.set(starved)
	})
}

// tell runs a story in the simulation, whose oracle checks each step, and at the end all records on all nodes.
func tell(t *testing.T, voters int, script func(*story)) {
	opt := simOptions{seed: 1, voters: voters}
	opt.configureHost = func(h *simHost) {
		h.w.heartbeat, h.w.commitTimeout = time.Second, 0
		h.segment, h.cache, h.checkpoint = 1<<16, 1<<16, 64
	}
	opt.script = func(w *world) {
		for w.leader() == nil && w.pause(50*time.Millisecond) {
		}
		s := &story{world: w, t: t, period: 200 * time.Millisecond}
		s.run(6*time.Second, nil)
		s.first = w.leader()
		s.followers = slices.DeleteFunc(w.up(), func(n *simNode) bool { return n == s.first })
		script(s)
	}
	simulate(t, opt).require(t, opt.seed)
}

type storyCase struct {
	voters int
	script func(*story)
}

func tellAll(t *testing.T, cases map[string]storyCase) {
	t.Parallel()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tell(t, c.voters, c.script)
		})
	}
}

// I41.
func TestASlowLeaderHandsOver(t *testing.T) {
	suite.Join(t, "heavy")
	tellAll(t, map[string]storyCase{
		"starved": {3, func(s *story) {
			s.first.host.cpu.set(starved)
			s.stays(15 * time.Second)
			s.handsOver(20*time.Second, s.followers...)
			s.says(s.first, "for a CPU")
			s.stays(time.Minute)
		}},
		"starved while idle": {3, func(s *story) {
			s.first.host.cpu.set(starved)
			s.period = 35 * time.Second
			s.handsOver(time.Second, s.followers...)
		}},
		"a quota that only the leader has": {3, func(s *story) {
			s.first.host.cpu.set(quota)
			s.handsOver(45*time.Second, s.followers...)
		}},
		"a slow disk": {3, func(s *story) {
			s.first.setSyncTime(slowSync)
			s.stays(15 * time.Second)
			s.handsOver(20*time.Second, s.followers...)
			s.says(s.first, "for a sync")
		}},
		"a slow disk that gets a write every five seconds": {3, func(s *story) {
			s.first.setSyncTime(2 * slowSync)
			s.period = 5 * time.Second
			s.handsOver(3*time.Minute, s.followers...)
		}},
		"not to a follower with a low disk": {3, func(s *story) {
			s.first.host.cpu.set(starved)
			s.followers[0].setSyncTime(time.Microsecond) // it would be the first choice
			s.followers[0].disk.low.Store(true)
			s.handsOver(35*time.Second, s.followers[1])
			s.followers[0].disk.low.Store(false)
		}},
		"not to a follower that is slow or drains": {5, func(s *story) {
			s.first.host.cpu.set(starved)
			s.followers[0].host.cpu.set(starved)
			s.followers[1].setSyncTime(time.Microsecond)
			assert.NoError(s.t, s.followers[1].r.Drain(context.Background()))
			s.handsOver(35*time.Second, s.followers[2:]...)
			s.followers[1].host.kill() // a drain ends only with the process
		}},
		"not to a follower that accepts no connections": {3, func(s *story) {
			s.first.host.cpu.set(starved)
			s.followers[0].setSyncTime(time.Microsecond)
			s.net.blockDials([2]string{s.first.id, s.followers[0].id})
			s.handsOver(time.Minute, s.followers[1])
		}},
		"once the setting allows it": {3, func(s *story) {
			s.first.host.keepsLeading.Store(true)
			s.first.host.cpu.set(starved)
			s.stays(time.Minute)
			s.says(s.first, "keep_slow_leader")
			s.first.host.keepsLeading.Store(false)
			s.handsOver(5*time.Second, s.followers...)
		}},
	})
}

// I41.
func TestOrdinaryLoadMovesNoLeader(t *testing.T) {
	suite.Join(t, "heavy")
	const long = 90 * time.Second
	tellAll(t, map[string]storyCase{
		"all nodes are starved": {3, func(s *story) {
			s.setAll(starved)
			s.stays(long)
		}},
		"the leader uses up a quota that all nodes have": {3, func(s *story) {
			s.setAll(quota)
			s.stays(long)
		}},
		"all disks are slow": {3, func(s *story) {
			for _, n := range s.up() {
				n.setSyncTime(slowSync)
			}
			s.stays(long)
		}},
		"the leader's disk is three times slower": {3, func(s *story) {
			for _, n := range s.followers {
				n.setSyncTime(slowSync / 3)
			}
			s.first.setSyncTime(slowSync)
			s.stays(long)
		}},
		"the leader's disk stalls every ten seconds": {3, func(s *story) {
			for range 9 {
				s.first.disk.freeze()
				time.AfterFunc(2*time.Second, s.first.disk.thaw)
				s.stays(10 * time.Second)
			}
		}},
		"the leader is starved for ten seconds in thirty": {3, func(s *story) {
			for range 3 {
				s.first.host.cpu.set(starved)
				s.stays(10 * time.Second)
				s.first.host.cpu.set(machineModel{})
				s.stays(20 * time.Second)
			}
		}},
		"the followers are starved, or their disks are slow": {3, func(s *story) {
			s.first.host.cpu.set(starved)
			s.followers[0].host.cpu.set(starved)
			s.followers[1].setSyncTime(4 * slowSync)
			s.stays(long)
		}},
		"the majority would need a slow node": {3, func(s *story) {
			s.first.setSyncTime(slowSync)
			s.followers[0].host.kill()
			s.stays(long)
			s.says(s.first, slowness.NoMajority)
		}},
		"a single node": {1, func(s *story) {
			s.setAll(starved)
			s.stays(long)
		}},
	})
}

// I41: a cause that follows the leader, and that the rule mistakes for a slow node, moves leadership rarely.
func TestTheCooldownBoundsMistakes(t *testing.T) {
	suite.Join(t, "heavy")
	const almost = slowness.Cooldown - 30*time.Second
	tellAll(t, map[string]storyCase{
		"leadership does not go round": {3, func(s *story) {
			s.period = 2 * time.Second
			second := s.starveLeaders(almost)
			third := s.starveLeaders(3 * time.Minute)
			if assert.Equal(s.t, 1, len(second)) && assert.Equal(s.t, 1, len(third)) {
				assert.NotEqual(s.t, s.first.id, third[0].id)
				assert.Zero(s.t, len(s.starveLeaders(slowness.Cooldown+time.Minute)))
				s.says(third[0], slowness.NoSuccessor)
			}
		}},
		"it outlasts the slow node's restart and another transfer": {3, func(s *story) {
			s.first.host.cpu.set(starved)
			s.handsOver(35*time.Second, s.followers...)
			s.first.host.kill()
			s.first.host.cpu.set(machineModel{})
			s.first.host.start()
			s.run(5*time.Second, nil) // a voter that has just started can spoil a transfer
			third := s.followers[0]
			if third == s.leader() {
				third = s.followers[1]
			}
			s.transferTo(third)
			third.host.cpu.set(starved)
			s.stays(2 * time.Minute)
			s.says(third, slowness.InCooldown)
		}},
		"an operator moves leadership back": {3, func(s *story) {
			s.first.setSyncTime(slowSync)
			s.handsOver(35*time.Second, s.followers...)
			s.transferTo(s.first)
			s.stays(2 * time.Minute)
			s.says(s.first, slowness.InCooldown)
		}},
		"it does not delay the transfer for a low disk": {3, func(s *story) {
			s.first.host.cpu.set(starved)
			s.handsOver(35*time.Second, s.followers...)
			second := s.leader()
			second.disk.low.Store(true)
			assert.Equal(s.t, 1, len(s.run(time.Minute, nil)))
			second.disk.low.Store(false)
		}},
	})
}
