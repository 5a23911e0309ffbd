package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

type kafkaGoClient target

func (c kafkaGoClient) dialer() *kafka.Dialer {
	dialer := *kafka.DefaultDialer
	if c.token != "" {
		dialer.TLS = c.tls
		dialer.SASLMechanism = plain.Mechanism{Username: user, Password: c.token}
	}
	return &dialer
}

func (c kafkaGoClient) produce(ctx context.Context, codec string) error {
	writer := &kafka.Writer{Addr: kafka.TCP(c.broker), Topic: c.topic}
	if c.token != "" {
		writer.Transport = &kafka.Transport{TLS: c.tls, SASL: c.dialer().SASLMechanism}
	}
	if err := writer.Compression.UnmarshalText([]byte(cmp.Or(codec, "none"))); err != nil {
		return err
	}
	defer writer.Close()
	return eachBatch(func(batch []line.Record) error {
		var messages []kafka.Message
		for _, r := range batch {
			m := kafka.Message{Time: time.UnixMilli(r.Time), Key: r.Key, Value: r.Value}
			for _, h := range r.Headers {
				m.Headers = append(m.Headers, kafka.Header{Key: h.Name, Value: h.Value})
			}
			messages = append(messages, m)
		}
		return writer.WriteMessages(ctx, messages...)
	})
}

func (c kafkaGoClient) consume(ctx context.Context, group string, count int) error {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{c.broker}, Topic: c.topic, GroupID: group, Dialer: c.dialer()})
	defer reader.Close()
	for range count {
		m, err := reader.ReadMessage(ctx)
		if err != nil {
			return err
		}
		r := line.Record{Partition: int64(m.Partition), Offset: m.Offset, Time: m.Time.UnixMilli(), Key: m.Key, Value: m.Value}
		for _, h := range m.Headers {
			r.Headers = append(r.Headers, line.Header{Name: h.Key, Value: h.Value})
		}
		fmt.Println(r)
	}
	return nil
}

func (c kafkaGoClient) search(ctx context.Context, millis int64) (int64, error) {
	conn, err := c.dialer().DialLeader(ctx, "tcp", c.broker, c.topic, 0)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	return conn.ReadOffset(time.UnixMilli(millis))
}

func (kafkaGoClient) transact(context.Context) error {
	return errors.New("kafka-go has no transactional writer")
}
