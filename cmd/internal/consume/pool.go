package consume

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/pkg/client"
)

const (
	// streamsPerConnection is below the limits of servers and reverse proxies. A stream beyond those would wait unnoticed.
	streamsPerConnection = 64
	// streamWindow is what a partition buffers for a slow output. By itself, gRPC would raise it to 16 MiB.
	streamWindow = 128 << 10
)

// pool has the connections for the streams of a topic's partitions.
type pool struct {
	connect *cli.Connect

	mu    sync.Mutex
	conns []*leaderconn.Client // guarded by mu
}

// get returns the connection for a partition.
func (p *pool) get(partition uint32) (*leaderconn.Client, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	index := int(partition / streamsPerConnection)
	for len(p.conns) <= index {
		conn, err := p.connect.DialLeader(grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(streamsPerConnection*streamWindow))
		if err != nil {
			return nil, err
		}
		p.conns = append(p.conns, conn)
	}
	return p.conns[index], nil
}

// close is called after the last get.
func (p *pool) close() {
	for _, conn := range p.conns {
		_ = conn.Close() // it has only read
	}
}

// countProbe returns the probe for scan.FollowPartitions.
func countProbe(topic *client.Topic) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := topic.Offsets(ctx)
		return err
	}
}
