package deletions

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/client"
)

// This file has what an operator does to nodes.

// byRole returns the nodes with the leader first. Steps choose among them by position, since the seed does not decide who leads.
func (w *world) byRole() []*node {
	i := slices.Index(w.cluster.nodes, w.cluster.leader())
	return slices.Concat(w.cluster.nodes[i:], w.cluster.nodes[:i])
}

// someNodes returns all nodes in half of the calls.
func (w *world) someNodes() []*node {
	nodes := w.byRole()
	w.rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return nodes[:min(pick(w, 1, 2, 3, 3), len(nodes))]
}

// reload changes the files of the running nodes among those given, and reloads them.
func (w *world) reload(nodes []*node, c change) {
	for _, n := range nodes {
		next := changed(*n.file, c)
		if n.isDown() || len(differences(*n.file, next)) == 0 {
			continue
		}
		w.logf("reload %s %+v", n.file.Name, c)
		_, err := n.agent.Reload(func() (config.Node, error) { return next, next.Validate() })
		w.allowDeletions()
		if err == nil {
			w.countChanges("node", *n.file, next)
			n.earlier = append(n.earlier, earlierFile{n.file, time.Now().Add(reportDelay)})
			n.file = &next
		} else {
			w.counts["refusal of reload"]++
			w.logf("  refused: %v", err)
		}
		w.check()
	}
}

// declare changes or adds a topic's block.
func (w *world) declare(nodes []*node, topic string, c change) {
	for _, n := range nodes {
		block, _ := blockOf(n.file, topic)
		blocks := filter(n.file.Declared, func(b config.Topic) bool { return b.Name != topic })
		blocks = append(blocks, changed(block, c))
		slices.SortFunc(blocks, func(a, b config.Topic) int { return strings.Compare(a.Name, b.Name) })
		w.reload([]*node{n}, change{"Declared": blocks})
	}
}

// unify starts all nodes, and gives them the leader's retain and those blocks.
func (w *world) unify(blocks []config.Topic) {
	w.startAll()
	w.reload(w.byRole(), change{"Retain": w.cluster.leader().file.Retain, "Declared": blocks})
}

func (w *world) startAll() {
	down := filter(w.cluster.nodes, (*node).isDown)
	for _, n := range down {
		w.logf("start %s", n.file.Name)
		w.cluster.start(n)
	}
	if len(down) > 0 {
		w.check()
		w.sleep(time.Second)
	}
}

// halt stops nodes, or cuts their power. It starts them again if they are a majority.
func (w *world) halt(nodes ...*node) {
	// A single voter cannot tell how long a crash has lasted, and delays its deletions.
	isCrash := w.oneIn(2) && len(w.voters) > 1
	for _, n := range nodes {
		switch {
		case n.isDown():
		case isCrash:
			w.logf("crash %s", n.file.Name)
			w.cluster.kill(n)
			n.disk = n.disk.Crash(w.rand.Uint64())
		default:
			w.logf("stop %s", n.file.Name)
			w.cluster.stop(n)
		}
	}
	if len(w.cluster.running()) <= len(w.voters)/2 {
		w.startAll()
		return
	}
	w.check()
	w.sleep(time.Second)
}

// stopFor stops all nodes for a time that would cost too much with running ones.
func (w *world) stopFor(d time.Duration) {
	w.logf("stop all nodes for %v", d)
	for _, n := range w.cluster.running() {
		w.cluster.stop(n)
	}
	time.Sleep(d)
	w.longestStop = max(w.longestStop, d)
	w.cluster.issueCertificates()
	w.startAll()
}

// setClockAhead makes the clock of the leader wrong. The model stays as it is: "One wrong clock deletes nothing early."
func (w *world) setClockAhead(d time.Duration) {
	leader := w.cluster.leader()
	w.logf("the clock of %s is %v ahead", leader.file.Name, d)
	leader.skew.Store(int64(d))
	w.counts["wrong clock"]++
	w.sleep(4 * time.Second)
}

// elect moves the leadership to the next running node.
func (w *world) elect() {
	nodes := slices.DeleteFunc(w.byRole(), (*node).isDown)
	if len(nodes) == 1 {
		return
	}
	w.logf("transfer the leadership to %s", nodes[1].file.Name)
	ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
	defer cancel()
	_, err := nodev1.NewNodeClient(nodes[0].client.Conn()).TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: nodes[1].agent.ID()})
	require.NoError(w.t, err)
	w.check()
}

// upgrade switches the cluster to the newest format.
func (w *world) upgrade() {
	w.call("upgrade", "", func(ctx context.Context, cl *client.Client) error {
		_, err := nodev1.NewNodeClient(cl.Conn()).Upgrade(ctx, &nodev1.UpgradeRequest{ShowsEffects: true})
		return err
	}, func() {})
}
