package main

import (
	"context"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// logd returns logd's two contenders. One is a naive client of a proxy. The other connects straight to the
// nodes with mutual TLS, writes to the leader and reads from a follower.
func (s *setup) logd(proxy *harness.Proxy, leader *harness.Node) ([]*contender, error) {
	var servers []*harness.Process
	var follower *harness.Node
	for _, n := range s.cluster.Nodes {
		servers = append(servers, n.Process)
		if n != leader {
			follower = n
		}
	}
	dialNode := func(n *harness.Node) func() (*grpc.ClientConn, error) {
		return func() (*grpc.ClientConn, error) { return s.cluster.Dial("client", n) }
	}
	naive := func() (*grpc.ClientConn, error) { return harness.Naive(proxy.Addr) }
	d, err := s.logdContender(direct, servers, s.conns, dialNode(leader), dialNode(follower))
	if err != nil {
		return nil, err
	}
	p, err := s.logdContender(proxied, append(servers[:len(servers):len(servers)], proxy.Process), s.conns, naive, naive)
	if err != nil {
		return nil, err
	}
	// Ask the leader for the next offset, not the followers that the proxy reads from.
	p.written = d.written
	return []*contender{p, d}, nil
}

func (s *setup) logdContender(name string, servers []*harness.Process, conns int, dialWriter, dialReader func() (*grpc.ClientConn, error)) (*contender, error) {
	dial := func(dial func() (*grpc.ClientConn, error)) (*grpc.ClientConn, error) {
		conn, err := dial()
		if err == nil {
			s.closers = append(s.closers, conn.Close)
		}
		return conn, err
	}
	writers := make([]*grpc.ClientConn, conns)
	clients := make([]logv1.LogClient, conns)
	topics := make(logdQueue, conns)
	for i := range writers {
		var err error
		if writers[i], err = dial(dialWriter); err != nil {
			return nil, err
		}
		clients[i], topics[i] = logv1.NewLogClient(writers[i]), logv1.NewTopicsClient(writers[i])
	}
	reader, err := dial(dialReader)
	if err != nil {
		return nil, err
	}
	return &contender{
		name:    name,
		servers: servers,
		queue:   topics.create,
		written: func(ctx context.Context) (uint64, error) {
			resp, err := clients[0].GetOffsets(ctx, &logv1.GetOffsetsRequest{})
			return resp.GetNext(), err
		},
		write: func(ctx context.Context, client int, record []byte) error {
			_, err := clients[client%len(clients)].Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: record}})
			return err
		},
		stream: func(ctx context.Context, size int, more func(int) bool) (int, error) {
			return harness.Produce(ctx, writers[0], size, more)
		},
		read: func(ctx context.Context, from uint64, n int) error {
			// The client chooses a connection's flow-control window partly by chance, so each round gets another one.
			// The handshake counts towards the time, as the creation of JetStream's consumer does.
			conn, err := dialReader()
			if err != nil {
				return err
			}
			defer conn.Close()
			next := from + uint64(n)
			return harness.Tail(ctx, conn, from, func(rec *logv1.Record) bool { return rec.GetOffset()+1 < next })
		},
		follow: func(ctx context.Context, from uint64, got func([]byte)) error {
			return harness.Tail(ctx, reader, from, func(rec *logv1.Record) bool { got(rec.GetValue()); return true })
		},
	}, nil
}
