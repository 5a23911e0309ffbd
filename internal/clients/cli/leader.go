package cli

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/clients/leaderconn"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// DialLeader returns a client that follows the leader. The server at c.Address may be any node, or a proxy.
func (c *Connect) DialLeader(opts ...grpc.DialOption) (*leaderconn.Client, error) {
	return leaderconn.Dial(leaderconn.Config{
		Addresses: append([]string{c.withDefault(c.Address)}, c.OtherAddresses...), Timeout: cmp.Or(c.Timeout, defaultTimeout),
		ConnectTimeout: c.connectTimeout(), NewClient: c.newClient, Dialer: c.Dialer,
	}, append(opts, grpc.WithStreamInterceptor(responseTimeoutInterceptor(c.Timeout)))...)
}

// FindLeader is DialLeader, followed by leaderconn.Client.Find.
func (c *Connect) FindLeader(ctx context.Context, opts ...grpc.DialOption) (*leaderconn.Client, error) {
	leader, err := c.DialLeader(opts...)
	if err != nil || c.Cert == "" { // only a proxy accepts a caller without a certificate
		return leader, err
	}
	if err := leader.Find(ctx); err != nil {
		_ = leader.Close() // it has only read
		return nil, err
	}
	return leader, nil
}

// ToLeader is leaderconn.Client.Do on a new client.
func (c *Connect) ToLeader(ctx context.Context, do func(context.Context, *client.Client) error) error {
	leader, err := c.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	return leader.Do(ctx, func(ctx context.Context) error { return do(ctx, leader.Client) })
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
