package e2e_test

import (
	"testing"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// Calls on keys stay linearizable while the proxy can reach a leader that its peers have replaced.
func TestSystemKeysThroughPartitions(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	w, h := startOnHosts(t)
	k := w.startKeyLoad()
	for round := range 2 {
		old := w.leader()
		setLinks := func(set func(from, to int)) {
			for _, n := range w.Nodes {
				if n != old {
					set(w.hostNumber(old), w.hostNumber(n))
					set(w.hostNumber(n), w.hostNumber(old))
				}
			}
		}
		setLinks(h.blockOneWay)
		if round == 1 {
			k.damageKeyFiles(w.Nodes...)
		}
		w.leaderOtherThan(old)
		k.more()
		setLinks(h.unblockOneWay)
		w.awaitFollower(old)
	}
	k.finish()
}
