package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

type franzClient target

var franzCodecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func (c franzClient) open(options ...kgo.Opt) (*kgo.Client, error) {
	options = append(options, kgo.SeedBrokers(c.broker))
	if c.token != "" {
		options = append(options, kgo.DialTLSConfig(c.tls), kgo.SASL(plain.Auth{User: user, Pass: c.token}.AsMechanism()))
	}
	return kgo.NewClient(options...)
}

func (c franzClient) produce(ctx context.Context, codec string) error {
	var options []kgo.Opt
	if codec != "" {
		options = append(options, kgo.ProducerBatchCompression(franzCodecs[codec]))
	}
	producer, err := c.open(options...)
	if err != nil {
		return err
	}
	defer producer.Close()
	return eachBatch(func(batch []line.Record) error {
		var messages []*kgo.Record
		for _, r := range batch {
			m := &kgo.Record{Topic: c.topic, Timestamp: time.UnixMilli(r.Time), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				m.Headers = append(m.Headers, kgo.RecordHeader{Key: h.Name, Value: h.Value})
			}
			messages = append(messages, m)
		}
		return producer.ProduceSync(ctx, messages...).FirstErr()
	})
}

func (c franzClient) consume(ctx context.Context, group string, count int) error {
	options := []kgo.Opt{kgo.ConsumerGroup(group), kgo.ConsumeTopics(c.topic)}
	if c.groupProtocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	consumer, err := c.open(options...)
	if err != nil {
		return err
	}
	defer consumer.Close()
	for count > 0 {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, m := range fetches.Records() {
			r := line.Record{Partition: int64(m.Partition), Offset: m.Offset, Time: m.Timestamp.UnixMilli(), Key: m.Key, Value: m.Value}
			for _, h := range m.Headers {
				r.Headers = append(r.Headers, line.Header{Name: h.Key, Value: h.Value})
			}
			fmt.Println(r)
			count--
		}
	}
	return consumer.CommitUncommittedOffsets(ctx)
}

func (c franzClient) search(ctx context.Context, millis int64) (int64, error) {
	conn, err := c.open()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = millis
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: c.topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	resp, err := req.RequestWith(ctx, conn)
	if err != nil {
		return 0, err
	}
	found := resp.Topics[0].Partitions[0]
	return found.Offset, kerr.ErrorForCode(found.ErrorCode)
}

func (c franzClient) transact(ctx context.Context) error {
	producer, err := c.open(kgo.TransactionalID(c.topic))
	if err != nil {
		return err
	}
	defer producer.Close()
	return transactor{
		begin: producer.BeginTransaction,
		send: func(value []byte) error {
			return producer.ProduceSync(ctx, &kgo.Record{Topic: c.topic, Value: value}).FirstErr()
		},
		offset: func(int64) error { return errors.New("franz-go sends only the offsets that a group's member has read") },
		end:    func(isCommit bool) error { return producer.EndTransaction(ctx, kgo.TransactionEndTry(isCommit)) },
	}.run()
}
