package harness

import (
	"context"
	"errors"
	"fmt"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// Join adds a new node to the running cluster, and waits until it is a voter.
func (c *Cluster) Join(ctx context.Context) (*Node, error) {
	n, err := c.AddNode(0)
	if err != nil {
		return nil, err
	}
	if err := n.Start(); err != nil {
		return nil, err
	}
	if err := c.NodeReady(ctx, n); err != nil {
		return nil, err
	}
	id, err := c.awaitID(ctx, n)
	if err != nil {
		return nil, err
	}
	return n, c.AwaitVoter(ctx, id)
}

// AwaitVoter waits until the leader lists id as a voter.
func (c *Cluster) AwaitVoter(ctx context.Context, id string) error {
	return poll(ctx, maxPause, func() error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		st, err := c.Stats(ctx, leader)
		if err != nil {
			return err
		}
		for _, p := range st.GetPeers() {
			if p.GetId() == id && p.GetVoter() {
				return nil
			}
		}
		return fmt.Errorf("%s is not a voter yet", id)
	})
}

// Retire removes a node as an operator does. It transfers leadership if the node leads, removes the node's id
// from the configuration, and stops the node.
func (c *Cluster) Retire(ctx context.Context, n *Node) error {
	id, err := c.awaitID(ctx, n)
	if err != nil {
		return err
	}
	err = poll(ctx, maxPause, func() error {
		leader, err := c.Leader(ctx)
		if err != nil {
			return err
		}
		conn, err := c.Dial("admin", leader)
		if err != nil {
			return err
		}
		defer conn.Close()
		admin := nodev1.NewNodeClient(conn)
		if leader == n {
			if _, err := admin.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{}); err != nil {
				return err
			}
			return errors.New("leadership was just handed over")
		}
		_, err = admin.RemovePeer(ctx, &nodev1.RemovePeerRequest{Id: id})
		return err
	})
	if err != nil {
		return err
	}
	return n.Stop(ctx)
}

// awaitID waits until a node answers, and returns its id.
func (c *Cluster) awaitID(ctx context.Context, n *Node) (id string, err error) {
	err = poll(ctx, maxPause, func() error {
		st, err := c.Stats(ctx, n)
		id = st.GetNodeId()
		return err
	})
	return id, err
}
