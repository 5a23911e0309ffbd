package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kafkaProtocol is franz-go, with the same options for Kafka and for logd's listener.
type kafkaProtocol struct {
	seeds    []string // all brokers, whose ids count from 1
	settings []kmsg.CreateTopicsRequestTopicConfig
}

// connect returns an idempotent client with acks=all.
func (p kafkaProtocol) connect(more ...kgo.Opt) (*kgo.Client, error) {
	const retry = 50 * time.Millisecond // so short that a pause is the servers' and not the client's
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(p.seeds...), kgo.RequiredAcks(kgo.AllISRAcks()), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(retry), kgo.UnknownTopicRetries(-1), kgo.RetryBackoffFn(func(int) time.Duration { return retry }),
	}, more...)...)
}

// create puts each topic on all brokers, which lead in turn. It fails unless all replicas are in sync.
func (p kafkaProtocol) create(ctx context.Context, topics []string) error {
	c, err := p.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	for i, topic := range topics {
		var replicas []int32
		for j := range p.seeds {
			replicas = append(replicas, int32(1+(i+j)%len(p.seeds)))
		}
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{
			Topic: topic, NumPartitions: -1, ReplicationFactor: -1, Configs: p.settings,
			ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
		})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("create %s: %w", t.Topic, err)
		}
	}
	return p.checkReplicas(ctx, c, topics)
}

// checkReplicas returns an error unless all brokers serve, and each topic has its planned leader and all replicas in sync.
func (p kafkaProtocol) checkReplicas(ctx context.Context, c *kgo.Client, topics []string) error {
	req := kmsg.NewPtrMetadataRequest()
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if len(resp.Brokers) != len(p.seeds) {
		return fmt.Errorf("%d of %d brokers serve", len(resp.Brokers), len(p.seeds))
	}
	for _, t := range resp.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return err
		}
		for _, part := range t.Partitions {
			if len(part.ISR) != len(p.seeds) || part.Leader != part.Replicas[0] {
				return fmt.Errorf("of the replicas %v, %v are in sync and %d leads", part.Replicas, part.ISR, part.Leader)
			}
		}
	}
	return nil
}

func (p kafkaProtocol) deleteTopics(ctx context.Context, topics []string) error {
	c, err := p.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	req := kmsg.NewPtrDeleteTopicsRequest()
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		err = errors.Join(err, kerr.ErrorForCode(t.ErrorCode))
	}
	return err
}

func (p kafkaProtocol) ends(ctx context.Context, topics []string) (map[string]int, error) {
	c, err := p.connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	latest := kmsg.NewListOffsetsRequestTopicPartition()
	latest.Timestamp = -1
	req := kmsg.NewPtrListOffsetsRequest()
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{latest}})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	ends := make(map[string]int)
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			ends[t.Topic] = int(part.Offset)
			err = errors.Join(err, kerr.ErrorForCode(part.ErrorCode))
		}
	}
	return ends, err
}

func (p kafkaProtocol) read(ctx context.Context, topic string, from int, more func([]byte) bool) error {
	c, err := p.connect(
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(int64(from))}}),
		kgo.FetchMaxPartitionBytes(4<<20),
		kgo.DisableFetchSessions(), // a session saves nothing for one partition, and Close would wait for its end
	)
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		fetched := c.PollFetches(ctx)
		if err := fetched.Err(); err != nil {
			return err
		}
		for r := range fetched.RecordsAll() {
			if !more(r.Value) {
				return nil
			}
		}
	}
}

func (p kafkaProtocol) dial(ctx context.Context, opt writerOptions) (writer, error) {
	codec := kgo.NoCompression()
	if opt.lz4 {
		codec = kgo.Lz4Compression()
	}
	opts := []kgo.Opt{kgo.ProducerBatchCompression(codec)}
	if !opt.hasDefaults {
		opts = append(opts, kgo.ProducerLinger(opt.linger))
	}
	if opt.window > 0 {
		opts = append(opts, kgo.MaxBufferedRecords(opt.window))
	}
	c, err := p.connect(opts...)
	if err != nil {
		return nil, err
	}
	w := kafkaWriter{c, sync.OnceFunc(c.Close)}
	context.AfterFunc(ctx, w.closeOnce) // an idempotent client gives up a record in flight only when it is closed
	return w, nil
}

type kafkaWriter struct {
	client    *kgo.Client
	closeOnce func()
}

func (w kafkaWriter) Close() error {
	w.closeOnce()
	return nil
}

func (w kafkaWriter) produce(ctx context.Context, topic string, value []byte) error {
	return w.client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: value}).FirstErr()
}

func (w kafkaWriter) produceBatch(ctx context.Context, topic string, batch ...[]byte) error {
	_, err := w.send(ctx, topic, func(i int) []byte { return batch[i] }, func(sent int) bool { return sent < len(batch) })
	return err
}

func (w kafkaWriter) stream(ctx context.Context, topic string, v values, more func(int) bool) (int, error) {
	return w.send(ctx, topic, v.At, more)
}

func (w kafkaWriter) send(ctx context.Context, topic string, value func(int) []byte, more func(int) bool) (sent int, _ error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	onResponse := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	for ; ctx.Err() == nil && more(sent); sent++ {
		w.client.Produce(ctx, &kgo.Record{Topic: topic, Value: value(sent)}, onResponse)
	}
	err := w.client.Flush(ctx)
	return sent, errors.Join(context.Cause(ctx), err)
}
