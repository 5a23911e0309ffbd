package harness

import (
	"context"
	"errors"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// Leader waits until a running node leads and is ready, and returns it. It ignores a deposed
// leader that has not heard of its successor yet. A minority of frozen or cut off nodes does not
// delay it.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	var leader *Node
	err := poll(ctx, maxPause, func() (err error) {
		leader, err = awaitLeader(ctx, c.askAll(ctx))
		return err
	})
	return leader, err
}

// answer is what a node says about itself. stats is nil if the node did not answer.
type answer struct {
	node  *Node
	stats *nodev1.StatsResponse
}

// askAll asks all running nodes at once. The returned channel gets one answer per node, and its
// capacity is their number. A call outlives ctx until Stats gives up, since a node would count an
// abandoned handshake as a failed one.
func (c *Cluster) askAll(ctx context.Context) <-chan answer {
	running := c.RunningNodes()
	answers := make(chan answer, len(running))
	for _, n := range running {
		asked := *n // the test may change n before the call ends
		c.statsCalls.Go(func() {
			stats, _ := c.Stats(context.WithoutCancel(ctx), &asked) // a node that does not answer is ignored
			answers <- answer{n, stats}
		})
	}
	return answers
}

// awaitLeader returns the leader as soon as the answers so far name one. It expects as many
// answers as the channel has capacity.
func awaitLeader(ctx context.Context, answers <-chan answer) (*Node, error) {
	var got []answer
	for len(got) < cap(answers) {
		select {
		case a := <-answers:
			got = append(got, a)
		case <-ctx.Done():
			return nil, errors.New("not all nodes have answered")
		}
		for _, a := range got {
			if isLeader(a.stats, got, len(got) == cap(answers)) {
				return a.node, nil
			}
		}
	}
	return nil, errors.New("no node says that it leads in the latest term")
}

// isLeader reports whether the node with these stats is a ready leader without a successor.
//
// A successor needs a majority of the voters in a later term. So there is no successor if a majority is still in the
// leader's term or an earlier one, whatever term an isolated node has reached. Without such a majority, every call to
// a node must have ended (complete is true), and no node may report a later term.
func isLeader(stats *nodev1.StatsResponse, answers []answer, complete bool) bool {
	if stats.GetState() != "leader" || !stats.GetReady() {
		return false
	}
	notLater := map[string]bool{}
	hasLaterTerm := false
	for _, a := range answers {
		switch {
		case a.stats == nil || a.stats.GetClusterId() != stats.GetClusterId():
		case a.stats.GetTerm() <= stats.GetTerm():
			notLater[a.stats.GetNodeId()] = true
		case a.stats.GetLeaderId() != "":
			return false
		default:
			hasLaterTerm = true
		}
	}
	voters, inTerm := 0, 0
	for _, p := range stats.GetPeers() {
		if p.GetVoter() {
			voters++
			if notLater[p.GetId()] {
				inTerm++
			}
		}
	}
	return inTerm > voters/2 || complete && !hasLaterTerm
}
