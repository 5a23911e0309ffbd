package main

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

// route is a way to a cluster of logd.
type route struct {
	writer, reader dialer
	proxy          *harness.Process
	conns          int      // 0: -conns
	topics         []string // the clients' topics, in turn; none: the service Log
}

// direct writes to the leader and reads from a follower.
func (c *cluster) direct() route {
	return route{writer: c.mutualTLS(c.leader), reader: c.mutualTLS(c.followers[0])}
}

func (c *cluster) proxied() route { return through(c.proxy.Process, c.proxy.Addr) }

func through(proxy *harness.Process, addr string) route {
	return route{writer: plaintext(addr), reader: plaintext(addr), proxy: proxy}
}

func (r route) withConns(n int) route { r.conns = n; return r }

func (r route) inTopics(n int) route {
	for i := range n {
		r.topics = append(r.topics, fmt.Sprint("topic", i))
	}
	return r
}

func (r route) firstTopic(c *client.Client) *client.Topic {
	if r.topics == nil {
		return c.Log()
	}
	return c.Topic(r.topics[0])
}

// logd returns a target that takes the route. It checks its records at the leader, because followers may lag.
func (b *bench) logd(ctx context.Context, c *cluster, r route, name string, versus ...string) target {
	leader := b.connect(ctx, c.mutualTLS(c.leader))
	conns := make([]*grpc.ClientConn, cmp.Or(r.conns, b.conns))
	first := b.client(ctx, r.writer)
	conns[0] = first.Conn()
	for i := 1; i < len(conns); i++ {
		conns[i] = b.connect(ctx, r.writer)
	}
	in := func(conn *grpc.ClientConn, client int) grpc.ClientConnInterface {
		if r.topics == nil {
			return conn
		}
		return harness.InTopic(conn, r.topics[client%len(r.topics)])
	}
	t := target{
		name: name, versus: versus, nodes: c.nodes(), proxy: r.proxy,
		next: func(ctx context.Context) (sum uint64, _ error) {
			for i := range max(1, len(r.topics)) {
				resp, err := logv1.NewLogClient(in(leader, i)).GetOffsets(ctx, &logv1.GetOffsetsRequest{})
				if err != nil {
					return 0, err
				}
				sum += resp.GetNext()
			}
			return sum, nil
		},
		write: func(ctx context.Context, client int, record []byte) (uint64, error) {
			req := &logv1.ProduceRequest{Record: &logv1.Record{Value: record}}
			resp, err := logv1.NewLogClient(in(conns[client%len(conns)], client)).Produce(ctx, req)
			return resp.GetOffset(), err
		},
		get: func(ctx context.Context, client int, offset uint64) ([]byte, error) {
			resp, err := logv1.NewLogClient(in(leader, client)).Consume(ctx, &logv1.ConsumeRequest{Offset: offset})
			return resp.GetRecord().GetValue(), err
		},
		stream: func(ctx context.Context, size int, more func(int) bool) (int, error) {
			return work.ProduceWhile(ctx, r.firstTopic(first), client.DefaultWindow, noise(size).At, more)
		},
		read: func(ctx context.Context, from uint64, more func([]byte) bool) error {
			// gRPC chooses a connection's flow-control window partly by chance, and the rate depends on it. So each
			// read gets a new connection. Its handshake counts, as the creation of JetStream's consumer does.
			reader, err := r.reader()
			if err != nil {
				return err
			}
			defer reader.Close()
			return work.ConsumeWhile(ctx, r.firstTopic(reader).Consume, from, more)
		},
		queue: func(ctx context.Context, from uint64, _ int) queue { return b.newLogdQueue(ctx, conns, from) },
		keys:  func(ctx context.Context) keyStore { return c.keysOver(ctx, conns) },
	}
	for i := range r.topics {
		must(t.write(ctx, i, nil)) // creates the topic
	}
	return t
}

// keysOver gives the default topic keys.
func (c *cluster) keysOver(ctx context.Context, conns []*grpc.ClientConn) keyStore {
	const topic = "default"
	check(c.command(ctx, c.leader, "topic", "set", "-keys", "history", topic))
	return keyStore{
		put: func(ctx context.Context, client int, key string, value []byte, version uint64) (uint64, error) {
			condition := &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}
			if version > 0 {
				condition.Expected = &logv1.KeyCondition_Offset{Offset: version - 1}
			}
			resp, err := logv1.NewKeysClient(conns[client%len(conns)]).Append(ctx, &logv1.AppendKeysRequest{
				Parts: []*logv1.KeyRecords{{Topic: topic, Key: []byte(key), Records: []*logv1.Record{{Value: value}}, Condition: condition}},
			})
			if err != nil {
				return 0, err
			}
			return resp.GetOffsets()[0] + 1, nil
		},
		get: func(ctx context.Context, client int, key string) ([]byte, error) {
			resp, err := logv1.NewKeysClient(conns[client%len(conns)]).Get(ctx, &logv1.GetKeyRequest{Topic: topic, Key: []byte(key)})
			return resp.GetRecord().GetValue(), err
		},
	}
}

const queueTopic, queueName = "default", "bench"

// logdQueue is a queue whose workers share the connections.
type logdQueue struct {
	conns     []*grpc.ClientConn
	unaryAcks bool
}

func (b *bench) newLogdQueue(ctx context.Context, conns []*grpc.ClientConn, from uint64) queue {
	client := logv1.NewTopicsClient(conns[0])
	must(client.SetQueue(ctx, &logv1.SetQueueRequest{
		Topic: queueTopic, Queue: queueName, Create: true, Offset: &from, Settings: &logv1.QueueSettings{MaxInFlight: new(uint32(maxLeased))},
	}))
	b.cleanup(func() error {
		_, err := client.DeleteQueue(ctx, &logv1.DeleteQueueRequest{Topic: queueTopic, Queue: queueName})
		return err
	})
	return logdQueue{conns, b.unaryAcks}
}

func (q logdQueue) work(ctx context.Context, worker, batch int, more func() bool) (finished int, _ error) {
	client := logv1.NewTopicsClient(q.conns[worker%len(q.conns)])
	resp, err := client.Receive(ctx, &logv1.ReceiveRequest{
		Topic: queueTopic, Queue: queueName, MaxRecords: uint32(batch), WaitMs: uint32(receiveWait.Milliseconds()),
	})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	acks := acker{client: client, unary: q.unaryAcks}
	for held := resp.GetDeliveries(); len(held) > 0; {
		req := &logv1.AckRequest{Topic: queueTopic, Queue: queueName, Receipts: make([]string, 0, batch)}
		for _, d := range held {
			req.Receipts = append(req.Receipts, d.GetReceipt())
		}
		if more() {
			req.NextRecords = uint32(batch)
		}
		acked, err := acks.ack(ctx, req)
		if err != nil {
			return finished, err
		}
		finished, held = finished+len(held), acked.GetDeliveries()
	}
	return finished, err
}

// acker sends the acknowledgements of one worker. It switches to a stream at the first acknowledgement that
// asks for further records.
type acker struct {
	client logv1.TopicsClient
	stream logv1.Topics_AckStreamClient
	unary  bool // never switch
}

func (a *acker) ack(ctx context.Context, req *logv1.AckRequest) (_ *logv1.AckResponse, err error) {
	if a.stream == nil {
		if a.unary || req.GetNextRecords() == 0 {
			return a.client.Ack(ctx, req)
		}
		a.stream, err = a.client.AckStream(ctx)
		if err != nil {
			return nil, err
		}
	}
	_ = a.stream.Send(req) // Recv returns the error
	return a.stream.Recv()
}

func (q logdQueue) state(ctx context.Context) (open uint64, waiting int, err error) {
	list, err := logv1.NewTopicsClient(q.conns[0]).ListQueues(ctx, &logv1.ListConsumersRequest{Topic: queueTopic, Name: queueName})
	if err != nil {
		return 0, 0, err
	}
	found := list.GetQueues()
	if len(found) != 1 {
		return 0, 0, fmt.Errorf("%d queues have the name %s", len(found), queueName)
	}
	return found[0].GetLag(), int(found[0].GetWaiting()), nil
}
