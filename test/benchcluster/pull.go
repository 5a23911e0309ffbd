package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/logd-io/logd/test/harness"
)

// pullQueue is a durable pull consumer with three replicas on disk. It uses JetStream's fastest paths. One
// server leads the stream and the consumer, and has all clients. A worker keeps its inbox, whereas the
// library's Fetch subscribes anew. The worker sends all acknowledgements of a batch, and its next pull,
// before it waits for their confirmations.
type pullQueue struct {
	clients  []jetstream.JetStream
	name     string
	consumer jetstream.Consumer
	inboxes  []*nats.Subscription // by worker
}

func newPullQueue(ctx context.Context, clients []jetstream.JetStream, from uint64, workers int) (_ queue, err error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	q := &pullQueue{clients: clients, name: rand.Text()[:8]}
	q.consumer, err = clients[0].CreateConsumer(ctx, subject, jetstream.ConsumerConfig{
		Durable: q.name, Replicas: 3, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: maxOpen,
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from + 1,
	})
	if err != nil {
		return nil, err
	}
	for i := range workers {
		inbox, err := q.conn(i).SubscribeSync(nats.NewInbox())
		if err != nil {
			return nil, err
		}
		q.inboxes = append(q.inboxes, inbox)
	}
	return q, harness.Until(ctx, func() error { return q.ensureLocalLeader(ctx) })
}

func (q *pullQueue) conn(worker int) *nats.Conn { return q.clients[worker%len(q.clients)].Conn() }

// ensureLocalLeader returns nil if the clients' server leads the consumer. Otherwise it requests a transfer to
// that server and returns an error.
func (q *pullQueue) ensureLocalLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	localServer := q.conn(0).ConnectedServerName()
	info, err := q.consumer.Info(ctx)
	if err != nil || info.Cluster != nil && info.Cluster.Leader == localServer {
		return err
	}
	_, err = q.conn(0).RequestWithContext(ctx, "$JS.API.CONSUMER.LEADER.STEPDOWN."+subject+"."+q.name,
		fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, localServer))
	return errors.Join(fmt.Errorf("%s does not lead the consumer", localServer), err)
}

func (q *pullQueue) work(ctx context.Context, worker, batch int, got func([]byte), more func() bool) (finished int, _ error) {
	conn, inbox := q.conn(worker), q.inboxes[worker]
	var held []*nats.Msg
	for pulls := true; ; pulls = more() {
		for _, msg := range held {
			got(msg.Data)
			if err := conn.PublishRequest(msg.Reply, inbox.Subject, nil); err != nil {
				return finished, err
			}
		}
		awaited := len(held)
		if held = held[:0]; pulls {
			if err := conn.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+subject+"."+q.name, inbox.Subject, []byte(strconv.Itoa(batch))); err != nil {
				return finished, err
			}
			awaited += batch
		}
		for range awaited {
			switch msg, err := inbox.NextMsgWithContext(ctx); {
			case err != nil:
				return finished, err
			case msg.Header.Get("Status") != "":
				return finished, fmt.Errorf("the pull has ended: %v", msg.Header)
			case msg.Reply != "":
				held = append(held, msg)
			default:
				finished++
			}
		}
		if !pulls {
			return finished, nil
		}
	}
}

func (q *pullQueue) state(ctx context.Context) (open uint64, waiting int, err error) {
	info, err := q.consumer.Info(ctx)
	if err != nil {
		return 0, 0, err
	}
	return info.NumPending + uint64(info.NumAckPending), info.NumWaiting, nil
}

func (q *pullQueue) remove(ctx context.Context) (err error) {
	for _, inbox := range q.inboxes {
		err = errors.Join(err, inbox.Unsubscribe())
	}
	return errors.Join(err, q.clients[0].DeleteConsumer(ctx, subject, q.name))
}
