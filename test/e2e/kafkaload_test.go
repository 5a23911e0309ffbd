package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history/kafka"
)

const (
	kafkaTopic, kafkaGroup = "events", "billing"
	kafkaPartitions        = 4
	// eitherProxy stands for a proxy's index in a client that loses its connections, and opens each at a random proxy.
	eitherProxy = -1
)

// kafkaDialer connects to the Kafka listener of the proxy with that index.
type kafkaDialer func(ctx context.Context, proxy int) (net.Conn, error)

// kafkaLoad is franz-go's producers and group members on two proxies, with recorded connections.
type kafkaLoad struct {
	w                   *world
	dial                kafkaDialer
	protocol            kgo.Opt // of the group
	recorder            *kafka.Recorder
	stopProducers, stop func()

	serial                          atomic.Int64 // makes values and metadata unique
	acked, committed, zombieCommits atomic.Int64

	mu         sync.Mutex             // guards all below
	processed  [kafkaPartitions]int64 // one more than the highest offset
	identities []kafkaIdentity        // by generation
	topicID    [16]byte               // zero until a reader has got it
}

type kafkaIdentity struct {
	member     string
	generation int32
}

// withClient calls use with a client. When ctx ends, the client permanently loses its connections, as if it had crashed.
func (k *kafkaLoad) withClient(ctx context.Context, name string, proxy int, opts []kgo.Opt, use func(*kgo.Client)) {
	dial := func(context.Context, string, string) (net.Conn, error) {
		target := proxy
		if proxy == eitherProxy {
			target = rand.IntN(2)
		}
		conn, err := k.dial(ctx, target)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		if proxy == eitherProxy {
			conn = &brittleConn{conn, 4 + rand.IntN(20)}
		}
		return k.recorder.Conn(conn), nil
	}
	cl, err := kgo.NewClient(append(opts,
		kgo.WithContext(ctx), kgo.SeedBrokers("proxy.invalid"), kgo.Dialer(dial), kgo.ClientID(fmt.Sprint(name, " at ", proxy)),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.AlwaysRetryEOF(), // or a proxy that dies before its first response counts as misconfigured
	)...)
	if assert.NoError(k.w.t, err) {
		defer cl.Close()
		use(cl)
	}
}

// brittleConn breaks soon after a number of requests, mostly before the last one has its response.
type brittleConn struct {
	net.Conn
	writesLeft int
}

func (c *brittleConn) Write(b []byte) (int, error) {
	c.writesLeft--
	if c.writesLeft == 0 {
		defer time.AfterFunc(rand.N(2*time.Millisecond), func() { _ = c.Close() })
	}
	return c.Conn.Write(b)
}

// produce sends bursts of records without waiting for earlier ones. The client must get no error.
func (k *kafkaLoad) produce(ctx context.Context, name string, proxy int, opts ...kgo.Opt) {
	opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MaxBufferedRecords(100), kgo.StopProducerOnDataLossDetected())
	var promises sync.WaitGroup
	defer promises.Wait()
	done := func(_ *kgo.Record, err error) {
		defer promises.Done()
		if ctx.Err() == nil && assert.NoError(k.w.t, err, "%s at %d", name, proxy) {
			k.acked.Add(1)
		}
	}
	k.withClient(ctx, name, proxy, opts, func(cl *kgo.Client) {
		for ; ctx.Err() == nil && !k.w.t.Failed(); harness.Sleep(ctx, rand.N(200*time.Millisecond)) {
			var key []byte
			if rand.IntN(200) == 0 {
				key = make([]byte, 300<<10) // two such records make a batch of several parts
			}
			partition := rand.Int32N(kafkaPartitions)
			for range 1 + rand.IntN(5) {
				promises.Add(1)
				cl.Produce(ctx, &kgo.Record{Topic: kafkaTopic, Partition: partition, Key: key, Value: []byte(k.unique())}, done)
			}
		}
	})
}

func (k *kafkaLoad) unique() string { return fmt.Sprint("#", k.serial.Add(1)) }

// consume is a member that commits what it has processed. It leaves the group when stay ends, and crashes when ctx ends.
func (k *kafkaLoad) consume(ctx, stay context.Context, name string, proxy int) {
	opts := []kgo.Opt{
		kgo.ConsumerGroup(kafkaGroup), kgo.ConsumeTopics(kafkaTopic), k.protocol, kgo.DisableAutoCommit(),
		kgo.SessionTimeout(6 * time.Second), kgo.RebalanceTimeout(6 * time.Second), kgo.HeartbeatInterval(300 * time.Millisecond),
		kgo.FetchMaxWait(time.Second),
	}
	commitCtx := kgo.PreCommitFnContext(ctx, func(req *kmsg.OffsetCommitRequest) error {
		k.addIdentity(kafkaIdentity{req.MemberID, req.Generation})
		for _, t := range req.Topics {
			for i := range t.Partitions {
				t.Partitions[i].Metadata = kmsg.StringPtr(k.unique())
			}
		}
		return nil
	})
	k.withClient(ctx, name, proxy, opts, func(cl *kgo.Client) {
		for ; stay.Err() == nil; harness.Sleep(stay, rand.N(200*time.Millisecond)) {
			fetches := cl.PollFetches(stay)
			fetches.EachRecord(k.process)
			if !fetches.Empty() && cl.CommitUncommittedOffsets(commitCtx) == nil {
				k.committed.Add(1)
			}
		}
	})
}

func (k *kafkaLoad) process(rec *kgo.Record) {
	k.recorder.AddProcessed(rec.Partition, kafka.Record{Offset: rec.Offset, Value: string(rec.Value)})
	k.mu.Lock()
	defer k.mu.Unlock()
	k.processed[rec.Partition] = max(k.processed[rec.Partition], rec.Offset+1)
}

// visit causes rebalances with members that soon leave or crash.
func (k *kafkaLoad) visit(ctx context.Context) {
	for i := 1; ctx.Err() == nil; i++ {
		stay, cancel := context.WithTimeout(ctx, time.Second+rand.N(3*time.Second))
		life := ctx
		if i%3 == 0 {
			life = stay
		}
		k.consume(life, stay, "visitor", i%2)
		cancel()
		// A crashed member delays a rebalance by its session, so one visitor after another could keep the group from committing.
		for enough := k.committed.Load() + 10; k.committed.Load() < enough && ctx.Err() == nil; {
			harness.Sleep(ctx, 100*time.Millisecond)
		}
	}
}

// addIdentity keeps the first member that commits in each generation.
func (k *kafkaLoad) addIdentity(id kafkaIdentity) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := len(k.identities); n == 0 || k.identities[n-1].generation < id.generation {
		k.identities = append(k.identities, id)
	}
}

// outdatedIdentity returns a member of one of the last generations before the newest. It may still be in the group.
func (k *kafkaLoad) outdatedIdentity() (_ kafkaIdentity, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := len(k.identities) - 2 - rand.IntN(3)
	if i < 0 {
		return kafkaIdentity{}, false
	}
	return k.identities[i], true
}

// commitAsZombie acts as a member that has missed a rebalance, and tries to rewind a partition.
func (k *kafkaLoad) commitAsZombie(ctx context.Context, broker *kgo.Broker, partition int32) {
	id, ok := k.outdatedIdentity()
	if !ok {
		return
	}
	req := &kmsg.OffsetCommitRequest{Group: kafkaGroup, MemberID: id.member, Generation: id.generation, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: kafkaTopic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Metadata: kmsg.StringPtr(k.unique())}},
	}}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return
	}
	// A success counts too, so that the run gets to the check, which explains it.
	if err := kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); err == nil || errors.Is(err, kerr.IllegalGeneration) || errors.Is(err, kerr.StaleMemberEpoch) {
		k.zombieCommits.Add(1)
	}
}

// probe makes a call on one random partition after another.
func (k *kafkaLoad) probe(ctx context.Context, name string, proxy int, call func(context.Context, *kgo.Broker, int32)) {
	k.withClient(ctx, name, proxy, nil, func(cl *kgo.Client) {
		for ; ctx.Err() == nil; harness.Sleep(ctx, rand.N(150*time.Millisecond)) {
			call(ctx, cl.SeedBrokers()[0], rand.Int32N(kafkaPartitions))
		}
	})
}

// read asks for something that a lagging node or a deposed leader would get wrong.
func (k *kafkaLoad) read(ctx context.Context, broker *kgo.Broker, partition int32) {
	k.mu.Lock()
	nearEnd := k.processed[partition] + rand.Int64N(2)*rand.Int64N(10)
	topicID := k.topicID
	k.mu.Unlock()
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: kafkaTopic, TopicID: topicID, Partitions: []kmsg.FetchRequestTopicPartition{{
		Partition: partition, FetchOffset: nearEnd, PartitionMaxBytes: 1024, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
	}}}}
	requests := []kmsg.Request{
		fetch,
		&kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{
			Topic: kafkaTopic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: partition, Timestamp: -1, CurrentLeaderEpoch: -1}},
		}}},
		&kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{
			Group: kafkaGroup, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: kafkaTopic, Partitions: []int32{partition}}},
		}}},
		&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr(kafkaTopic)}}},
	}
	req := requests[rand.IntN(len(requests))]
	if topicID == [16]byte{} {
		req = requests[len(requests)-1] // a Fetch needs the id
	}
	resp, err := broker.Request(ctx, req) // the recorder sees the result
	if described, ok := resp.(*kmsg.MetadataResponse); ok && err == nil && described.Topics[0].ErrorCode == 0 {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.topicID = described.Topics[0].TopicID
	}
}
