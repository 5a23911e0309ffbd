package devcluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
)

// Ready waits until there is a leader and the proxy accepts records. It returns an error if ctx ends or the proxy
// stops before that. It does not wait for a policy that denies the proxy's calls to change.
func (c *Cluster) Ready(ctx context.Context) (err error) {
	conn, err := grpc.NewClient(c.Proxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	for {
		round, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(time.Second, cancel)
		err := awaitServing(round, conn)
		isRoundOver := !timer.Stop()
		cancel()
		if err == nil || !isRoundOver || ctx.Err() != nil {
			return err
		}
		if c.proxy.IsDenied() && c.Leader() != nil {
			return nil
		}
	}
}

// awaitServing waits until the proxy reports that it is ready.
func awaitServing(ctx context.Context, conn *grpc.ClientConn) error {
	watch, err := healthv1.NewHealthClient(conn).Watch(ctx, &healthv1.HealthCheckRequest{}, grpc.WaitForReady(true))
	if err != nil {
		return err
	}
	for {
		health, err := watch.Recv()
		if err != nil || health.GetStatus() == healthv1.HealthCheckResponse_SERVING {
			return err
		}
	}
}

// WaitLeader waits until a node leads, and returns it.
func (c *Cluster) WaitLeader(ctx context.Context) (*Node, error) {
	for {
		// Subscribe before looking for the leader, or an election in between would go unnoticed.
		nodeChanged := c.nextNodeChange()
		stop := make(chan struct{})
		changed, done := c.viewChanges(stop)
		if leader := c.Leader(); leader != nil {
			close(stop)
			done()
			return leader, nil
		}
		select {
		case <-changed:
		case <-nodeChanged:
		case <-ctx.Done():
		}
		close(stop)
		done()
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// nextNodeChange returns a channel that the next announceNodeChange closes.
func (c *Cluster) nextNodeChange() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodeChange.Next()
}

// announceNodeChange wakes WaitLeader after a change of the nodes whose views Leader compares.
func (c *Cluster) announceNodeChange() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodeChange.Fire()
}

// viewChanges returns a channel that gets a value when the view of a node changes, until stop is
// closed. The returned function waits for the goroutines that feed the channel.
func (c *Cluster) viewChanges(stop <-chan struct{}) (changed <-chan struct{}, done func()) {
	changes := make(chan struct{}, len(c.nodes))
	var wg sync.WaitGroup
	for _, n := range c.nodes {
		a := n.Agent()
		if a == nil {
			continue
		}
		view := a.Changes()
		wg.Go(func() {
			select {
			case <-view:
				changes <- struct{}{}
			case <-stop:
			}
		})
	}
	return changes, wg.Wait
}
