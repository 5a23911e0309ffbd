package forwardtest

import (
	"context"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// EnableTopics sets the cluster's Enabled, as the leader of a cluster in format 1 did at the first write to a named topic.
//
// Deprecated: No current proxy calls it, since every format that nodes serve has topics.
func (n *Node) EnableTopics(ctx context.Context, r *nodev1.EnableTopicsRequest) (*nodev1.EnableTopicsResponse, error) {
	if err := n.checkAlive(ctx); err != nil {
		return nil, err
	}
	var hook func(*nodev1.EnableTopicsRequest) error
	var lacksTopics bool
	n.Set(func() {
		lacksTopics = n.NoTopics
		hook = n.OnEnable
		if !lacksTopics {
			n.Enables++
		}
	})
	if lacksTopics {
		return nil, errNoTopics
	}
	if hook != nil {
		if err := hook(r); err != nil {
			return nil, err
		}
	}
	c := n.c
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.Leader != n.id {
		return nil, c.notLeader()
	}
	for _, name := range r.GetTopics() {
		if err := c.refused[name]; err != nil {
			return nil, err
		}
	}
	c.Enabled = true
	return &nodev1.EnableTopicsResponse{}, nil
}
