package e2e_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

func startOnHosts(t *testing.T, tweaks ...func(*harness.Options)) (*world, *hosts) {
	t.Helper()
	h := newHosts(t)
	w := prepare(t, h.Hosts, tweaks...)
	w.up()
	return w, h
}

// hostNumber returns the host number of a node.
func (w *world) hostNumber(n *harness.Node) int { return slices.Index(w.Nodes, n) + 1 }

// leaderOtherThan waits until a node other than the given one leads, and returns it.
func (w *world) leaderOtherThan(old *harness.Node) (leader *harness.Node) {
	w.t.Helper()
	w.until("another leader", func() error {
		for _, n := range w.Nodes {
			if n == old {
				continue
			}
			if st, err := w.Stats(w.ctx, n); err == nil && st.GetState() == "leader" && st.GetReady() {
				leader = n
				return nil
			}
		}
		return errors.New("no other node leads")
	})
	return leader
}

// awaitStepDown waits until n no longer considers itself the leader.
func (w *world) awaitStepDown(n *harness.Node) {
	w.t.Helper()
	w.until(n.Name+" steps down", func() error {
		st, err := w.Stats(w.ctx, n)
		if err == nil && st.GetState() == "leader" {
			err = errors.New("the node still leads")
		}
		return err
	})
}

// A leader is cut off from all other hosts. The others continue, and it comes back as a follower with the same log.
func TestSystemLeaderIsolated(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	w, h := startOnHosts(t)
	tr := w.load()
	tr.more(200)
	for range 3 {
		old := w.leader()
		h.cut(w.hostNumber(old))
		w.leaderOtherThan(old)
		tr.more(200)
		h.reconnect(w.hostNumber(old))
		w.awaitFollower(old)
		tr.more(100)
	}
	tr.finish()
}

// The leader cannot reach one follower, which can reach it. Nothing is lost, and there is one leader at the end.
func TestSystemOneWayCut(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	w, h := startOnHosts(t, withLongHeartbeat)
	tr := w.load()
	tr.more(200)
	leader, follower := w.leader(), w.follower()
	h.blockOneWay(w.hostNumber(leader), w.hostNumber(follower))
	w.until(follower.Name+" loses contact with the leader", func() error {
		st, err := w.Stats(w.ctx, follower)
		if err != nil {
			return err
		}
		if st.GetState() == "follower" {
			return errors.New("the node is still a follower")
		}
		return nil
	})
	tr.more(300)
	require.Equal(t, leader, w.leader(), "a follower that cannot hear the leader does not depose it")
	h.unblockOneWay(w.hostNumber(leader), w.hostNumber(follower))
	tr.more(200)
	for _, n := range w.Nodes {
		require.NoError(t, w.NodeReady(w.ctx, n))
	}
	tr.finish()
}

// Both followers are cut off. Nothing can be acknowledged, so the proxy holds the produces. When the followers
// are back, every held produce is answered.
func TestSystemMajorityLost(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	w, h := startOnHosts(t)
	tr := w.load()
	tr.more(200)
	leader := w.leader()
	var cut []int
	for _, n := range w.Nodes {
		if n != leader {
			cut = append(cut, w.hostNumber(n))
			h.cut(w.hostNumber(n))
		}
	}
	w.awaitStepDown(leader)
	acked := tr.Acked()
	for _, i := range cut {
		h.reconnect(i)
	}
	tr.more(300)
	require.Greater(t, tr.Acked(), acked)
	tr.finish()
}
