package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/clients/tunnel"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// leaderPause is the time between two attempts to find the leader.
const leaderPause = 100 * time.Millisecond

// RetryWhileNotLeader repeats the callback while it fails with NOT_LEADER, for at most c.Timeout.
func (c *Connect) RetryWhileNotLeader(ctx context.Context, try func(context.Context) error) error {
	return retryWhileNotLeader(ctx, c.Timeout, try)
}

func retryWhileNotLeader(ctx context.Context, timeout time.Duration, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tick := time.NewTicker(leaderPause)
	defer tick.Stop()
	var lastNotLeader error // why the last attempt found no leader
	for {
		err := try(ctx)
		// After any other error the call may have taken effect, and a retry could repeat it.
		if apierr.ReasonOf(err) != apierr.ReasonNotLeader {
			// After a timeout, return the last NOT_LEADER error, which explains more. The timeout usually expires
			// during a call, and the node may report DeadlineExceeded before ctx ends here.
			hasTimedOut := ctx.Err() != nil || Code(err) == "DeadlineExceeded"
			if err != nil && hasTimedOut && lastNotLeader != nil {
				return lastNotLeader
			}
			return err
		}
		lastNotLeader = err
		select {
		case <-tick.C:
		case <-ctx.Done():
			return err
		}
	}
}

// ToLeader runs the callback with a client for the server at c.Address. If that server is a follower, ToLeader runs
// the callback again with the leader that the follower names. It waits for an election as RetryWhileNotLeader does.
func (c *Connect) ToLeader(ctx context.Context, do func(context.Context, *client.Client) error) error {
	server, err := c.Dial()
	if err != nil {
		return err
	}
	defer server.Close()
	return c.RetryWhileNotLeader(ctx, func(ctx context.Context) error {
		refusal := do(ctx, server)
		var notLeader apierr.NotLeader
		if info, _ := apierr.From(refusal); !errors.As(info.Err(), &notLeader) || notLeader.Address == "" {
			return refusal
		}
		leader, err := c.At(notLeader.Leader, notLeader.Address).Dial()
		if err != nil {
			return err
		}
		defer leader.Close()
		// A follower keeps naming a dead leader until the next election. Probe the leader with Servers first, which is
		// safe to repeat; the callback may not be.
		if _, err := leader.Servers(ctx); apierr.Unreached(err) {
			return fmt.Errorf("%w; this machine cannot connect to it: %w", refusal, Explain(err))
		}
		return do(ctx, leader)
	})
}

// ForWrites returns c for the current leader if the server at c.Address is a node, and otherwise c itself. It suits
// writes that cannot be repeated after NOT_LEADER. It waits for an election as RetryWhileNotLeader does.
func (c *Connect) ForWrites(ctx context.Context) (*Connect, error) {
	server, err := c.Dial()
	if err != nil {
		return nil, err
	}
	defer server.Close()
	leader, _, err := c.findLeader(ctx, server)
	return leader, err
}

// DialForWrites is Dial for the server that ForWrites chooses.
func (c *Connect) DialForWrites(ctx context.Context) (*client.Client, error) {
	server, err := c.Dial()
	if err != nil {
		return nil, err
	}
	leader, isServer, err := c.findLeader(ctx, server)
	if err == nil && isServer {
		return server, nil // behind a load balancer, another connection may lead to a follower
	}
	defer server.Close()
	if err != nil {
		return nil, err
	}
	return leader.Dial()
}

// findLeader asks server who takes writes. isServer is true if it does so itself.
func (c *Connect) findLeader(ctx context.Context, server *client.Client) (leader *Connect, isServer bool, err error) {
	if c.Cert == "" { // only a proxy accepts that
		return c, true, nil
	}
	err = retryWhileNotLeader(ctx, cmp.Or(c.Timeout, defaultTimeout), func(ctx context.Context) error {
		id, servers, err := tunnel.Identify(ctx, server)
		i := slices.IndexFunc(servers, (*logv1.Server).GetIsLeader)
		switch {
		case err != nil && !apierr.Answered(err):
			return err
		case id == "": // a proxy, an older node, or a refusal that the write explains better
			leader, isServer = c, true
		case i < 0:
			return fmt.Errorf("%s: %w", id, apierr.NotLeader{})
		default:
			leader = c.At(servers[i].GetId(), servers[i].GetRpcAddr())
			isServer = servers[i].GetId() == id
		}
		return nil
	})
	return leader, isServer, err
}

// Topics returns the topics that begin with prefix, through a proxy or any node.
func (c *Connect) Topics(ctx context.Context, prefix string) ([]*logv1.Topic, error) {
	return list(ctx, c, (*client.Client).Topics, prefix)
}

// Cursors returns the cursors of a topic, or of all topics if topic is "", through a proxy or any node.
func (c *Connect) Cursors(ctx context.Context, topic string) ([]*logv1.Cursor, error) {
	return list(ctx, c, (*client.Client).Cursors, topic)
}

// Queues returns the queues of a topic, or of all topics if topic is "", through a proxy or any node.
func (c *Connect) Queues(ctx context.Context, topic string) ([]*logv1.Queue, error) {
	return list(ctx, c, (*client.Client).Queues, topic)
}

func list[T any](ctx context.Context, c *Connect, method func(*client.Client, context.Context, string) ([]T, error), filter string) (all []T, err error) {
	err = c.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		all, err = method(leader, ctx, filter)
		return err
	})
	return all, err
}

// Names returns the names of topics, cursors or queues. The result is never nil.
func Names[T interface{ GetName() string }](all []T) []string {
	names := make([]string, len(all))
	for i, one := range all {
		names[i] = one.GetName()
	}
	return names
}
