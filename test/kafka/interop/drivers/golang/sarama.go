package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

type saramaClient target

func (c saramaClient) config() *sarama.Config {
	conf := sarama.NewConfig()
	conf.Producer.Return.Successes = true // SyncProducer requires it
	conf.Consumer.Offsets.Initial = sarama.OffsetOldest
	if c.token != "" {
		conf.Net.TLS.Enable = true
		conf.Net.TLS.Config = c.tls
		conf.Net.SASL.Enable = true
		conf.Net.SASL.User = user
		conf.Net.SASL.Password = c.token
	}
	return conf
}

func (c saramaClient) produce(_ context.Context, codec string) error {
	conf := c.config()
	if err := conf.Producer.Compression.UnmarshalText([]byte(cmp.Or(codec, "none"))); err != nil {
		return err
	}
	producer, err := sarama.NewSyncProducer([]string{c.broker}, conf)
	if err != nil {
		return err
	}
	defer producer.Close()
	return eachBatch(func(batch []line.Record) error {
		var messages []*sarama.ProducerMessage
		for _, r := range batch {
			m := &sarama.ProducerMessage{Topic: c.topic, Timestamp: time.UnixMilli(r.Time), Key: sarama.ByteEncoder(r.Key), Value: sarama.ByteEncoder(r.Value)}
			for _, h := range r.Headers {
				m.Headers = append(m.Headers, sarama.RecordHeader{Key: []byte(h.Name), Value: h.Value})
			}
			messages = append(messages, m)
		}
		return producer.SendMessages(messages)
	})
}

func (c saramaClient) consume(ctx context.Context, group string, count int) error {
	consumer, err := sarama.NewConsumerGroup([]string{c.broker}, group, c.config())
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	handler := &saramaHandler{stop: stop}
	handler.left.Store(int64(count))
	for ctx.Err() == nil && err == nil {
		err = consumer.Consume(ctx, []string{c.topic}, handler)
	}
	return errors.Join(err, consumer.Close())
}

// saramaHandler prints records, and calls stop after the last.
type saramaHandler struct {
	left atomic.Int64
	stop func()
}

func (*saramaHandler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (s *saramaHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		r := line.Record{Partition: int64(m.Partition), Offset: m.Offset, Time: m.Timestamp.UnixMilli(), Key: m.Key, Value: m.Value}
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, line.Header{Name: string(h.Key), Value: h.Value})
		}
		fmt.Println(r)
		session.MarkMessage(m, "")
		if s.left.Add(-1) == 0 {
			s.stop()
		}
	}
	return nil
}

func (c saramaClient) search(_ context.Context, millis int64) (int64, error) {
	conn, err := sarama.NewClient([]string{c.broker}, c.config())
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	return conn.GetOffset(c.topic, 0, millis)
}

func (c saramaClient) transact(context.Context) error {
	conf := c.config()
	conf.Producer.Transaction.ID = c.topic
	// Sarama requires these three settings for transactions.
	conf.Producer.Idempotent = true
	conf.Producer.RequiredAcks = sarama.WaitForAll
	conf.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer([]string{c.broker}, conf)
	if err != nil {
		return err
	}
	defer producer.Close()
	return transactor{
		begin: producer.BeginTxn,
		send: func(value []byte) error {
			_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: c.topic, Value: sarama.ByteEncoder(value)})
			return err
		},
		offset: func(offset int64) error {
			return producer.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{c.topic: {{Offset: offset}}}, c.topic)
		},
		end: func(isCommit bool) error {
			if isCommit {
				return producer.CommitTxn()
			}
			return producer.AbortTxn()
		},
	}.run()
}
