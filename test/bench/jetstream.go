package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

const subject = "bench" // also the name of the stream

const natsConfig = `server_name: %[1]s
listen: "%[2]s:4222"
http: "%[2]s:8222"
jetstream {
  store_dir: %[3]q
  sync_interval: always
}
cluster {
  name: bench
  listen: "%[2]s:6222"
  routes: [nats-route://%[4]s:6222]
}
`

// jetStream starts three servers that sync every write, makes a stream on all three, and connects to its leader.
func (b *bench) jetStream(ctx context.Context, c *cluster) target {
	hosts := []string{c.Host(natsHost), c.Host(natsHost + 1), c.Host(natsHost + 2)}
	var nodes []*harness.Process
	for i, host := range hosts {
		name := fmt.Sprint("nats", i)
		conf := fmt.Appendf(nil, natsConfig, name, host, filepath.Join(c.Dir(), name), strings.Join(hosts, ":6222, nats-route://"))
		nodes = append(nodes, b.start(c, name, filepath.Join(b.peers, "nats-server"), "-c", c.writeFile(name+".conf", conf)))
	}
	var failed atomic.Int64 // asynchronous publishes
	connect := func(host string) jetstream.JetStream {
		var nc *nats.Conn
		await(ctx, "nats-server", func(context.Context) (err error) {
			nc, err = nats.Connect("nats://"+host+":4222", nats.IgnoreDiscoveredServers())
			return err
		})
		b.cleanup(func() error { nc.Close(); return nil })
		return must(jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(client.DefaultWindow),
			jetstream.WithPublishAsyncErrHandler(func(jetstream.JetStream, *nats.Msg, error) { failed.Add(1) })))
	}
	name := createStream(ctx, connect(hosts[0]))
	leader := slices.IndexFunc(nodes, func(p *harness.Process) bool { return p.Name == name })
	await(ctx, "the server's settings", func(ctx context.Context) error { return checkSyncAlways(ctx, hosts[leader]) })
	clients := make([]jetstream.JetStream, b.conns)
	for i := range clients {
		clients[i] = connect(hosts[leader])
	}
	stream := must(clients[0].Stream(ctx, subject))
	return target{
		name: jetStream, nodes: slices.Concat(nodes[leader:], nodes[:leader]),
		next: func(ctx context.Context) (uint64, error) {
			info, err := stream.Info(ctx)
			if err != nil {
				return 0, err
			}
			return info.State.LastSeq, nil
		},
		write: func(ctx context.Context, client int, record []byte) (uint64, error) {
			_, err := clients[client%len(clients)].Publish(ctx, subject, record)
			return 0, err
		},
		stream: func(ctx context.Context, size int, more func(int) bool) (int, error) {
			records := noise(size)
			sent := 0
			for ; more(sent); sent++ {
				if _, err := clients[0].PublishAsync(subject, records.At(sent), jetstream.WithStallWait(10*time.Second)); err != nil {
					return 0, err
				}
			}
			select {
			case <-clients[0].PublishAsyncComplete():
			case <-ctx.Done():
				return 0, context.Cause(ctx)
			}
			if n := failed.Load(); n > 0 {
				return 0, fmt.Errorf("%d records were not acknowledged", n)
			}
			return sent, nil
		},
		read: func(ctx context.Context, from uint64, more func([]byte) bool) error {
			return readOrdered(ctx, clients[0], from, more)
		},
		queue: func(ctx context.Context, from uint64, workers int) queue {
			return b.newPullQueue(ctx, clients, from, workers)
		},
		keys: func(ctx context.Context) keyStore { return subjectKeys(ctx, clients, stream.CachedInfo().Config) },
	}
}

// subjectKeys gives each key a subject, and reads with direct gets, as JetStream's key-value store does.
func subjectKeys(ctx context.Context, clients []jetstream.JetStream, config jetstream.StreamConfig) keyStore {
	config.Subjects = []string{subject + ".*"}
	config.AllowDirect = true
	must(clients[0].UpdateStream(ctx, config))
	var streams []jetstream.Stream
	for _, js := range clients {
		streams = append(streams, must(js.Stream(ctx, subject)))
	}
	return keyStore{
		put: func(ctx context.Context, client int, key string, value []byte, version uint64) (uint64, error) {
			ack, err := clients[client%len(clients)].Publish(ctx, subject+"."+key, value, jetstream.WithExpectLastSequencePerSubject(version))
			if err != nil {
				return 0, err
			}
			return ack.Sequence, nil
		},
		get: func(ctx context.Context, client int, key string) ([]byte, error) {
			msg, err := streams[client%len(streams)].GetLastMsgForSubject(ctx, subject+"."+key)
			if err != nil {
				return nil, err
			}
			return msg.Data, nil
		},
	}
}

// createStream returns the name of the server that leads the new stream.
func createStream(ctx context.Context, js jetstream.JetStream) (leader string) {
	await(ctx, "a stream", func(ctx context.Context) error {
		stream, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
			Name: subject, Subjects: []string{subject}, Replicas: 3, Storage: jetstream.FileStorage,
		})
		if err != nil {
			return err
		}
		info := stream.CachedInfo().Cluster
		if info == nil || info.Leader == "" || len(info.Replicas) != 2 {
			return errors.New("the stream has no leader with two followers")
		}
		leader = info.Leader
		return nil
	})
	return leader
}

// checkSyncAlways returns an error unless the server reports that it syncs every write.
func checkSyncAlways(ctx context.Context, host string) error {
	text, err := harness.Get(ctx, "http://"+net.JoinHostPort(host, "8222")+"/varz")
	if err != nil {
		return err
	}
	var varz struct {
		JetStream struct {
			Config struct {
				SyncAlways bool `json:"sync_always"`
			} `json:"config"`
		} `json:"jetstream"`
	}
	if err := json.Unmarshal([]byte(text), &varz); err != nil {
		return err
	}
	if !varz.JetStream.Config.SyncAlways {
		return harness.Permanent(errors.New("the server does not sync every write"))
	}
	return nil
}

// readOrdered reads with an ordered consumer, which repairs gaps by itself. It checks the last message's number.
func readOrdered(ctx context.Context, js jetstream.JetStream, from uint64, more func([]byte) bool) error {
	consumer, err := js.OrderedConsumer(ctx, subject, jetstream.OrderedConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from + 1, // JetStream numbers messages from 1
	})
	if err != nil {
		return err
	}
	sequence := from
	ended := false
	done := make(chan error, 1)
	reading, err := consumer.Consume(func(msg jetstream.Msg) {
		sequence++
		if ended || more(msg.Data()) {
			return
		}
		meta, err := msg.Metadata()
		if err == nil && meta.Sequence.Stream != sequence {
			err = fmt.Errorf("got message %d instead of %d", meta.Sequence.Stream, sequence)
		}
		ended = true
		done <- err
	}, jetstream.PullMaxMessages(5000))
	if err != nil {
		return err
	}
	defer reading.Stop()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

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

func (b *bench) newPullQueue(ctx context.Context, clients []jetstream.JetStream, from uint64, workers int) queue {
	q := &pullQueue{clients: clients, name: fmt.Sprintf("%08x", rand.Uint32())}
	creating, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	q.consumer = must(clients[0].CreateConsumer(creating, subject, jetstream.ConsumerConfig{
		Durable: q.name, Replicas: 3, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: maxLeased,
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from + 1,
	}))
	b.cleanup(func() error { return clients[0].DeleteConsumer(ctx, subject, q.name) })
	for i := range workers {
		inbox := must(q.conn(i).SubscribeSync(nats.NewInbox()))
		b.cleanup(inbox.Unsubscribe)
		q.inboxes = append(q.inboxes, inbox)
	}
	await(ctx, "the consumer's leader", q.ensureLocalLeader)
	return q
}

func (q *pullQueue) conn(worker int) *nats.Conn { return q.clients[worker%len(q.clients)].Conn() }

// ensureLocalLeader returns nil if the clients' server leads the consumer. Otherwise it requests a transfer to
// that server and returns an error.
func (q *pullQueue) ensureLocalLeader(ctx context.Context) error {
	localServer := q.conn(0).ConnectedServerName()
	info, err := q.consumer.Info(ctx)
	if err != nil || info.Cluster != nil && info.Cluster.Leader == localServer {
		return err
	}
	_, err = q.conn(0).RequestWithContext(ctx, "$JS.API.CONSUMER.LEADER.STEPDOWN."+subject+"."+q.name,
		fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, localServer))
	return errors.Join(fmt.Errorf("%s does not lead the consumer", localServer), err)
}

func (q *pullQueue) work(ctx context.Context, worker, batch int, more func() bool) (finished int, _ error) {
	conn := q.conn(worker)
	inbox := q.inboxes[worker]
	var held []*nats.Msg
	for pulls := true; ; pulls = more() {
		for _, msg := range held {
			if err := conn.PublishRequest(msg.Reply, inbox.Subject, nil); err != nil {
				return finished, err
			}
		}
		awaited := len(held)
		held = held[:0]
		if pulls {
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
