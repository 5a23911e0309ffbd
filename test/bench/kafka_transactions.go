package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// transactions compares small transactions, each with one record for each of two topics. Only Kafka's protocol has them.
func transactions(ctx context.Context, b *bench) {
	names := slices.DeleteFunc(b.systemNames(), func(name string) bool { return name == logproxy })
	for _, producers := range flagOr(b.calls, 1, 16) {
		check(b.scope("table", func() {
			var contenders []contender
			for _, s := range b.systems(ctx, names...) {
				contenders = append(contenders, contenderOf(s.name, func(d time.Duration) figures { return b.runTransactions(ctx, s, producers, d) }))
			}
			b.printTurns(ctx, fmt.Sprintf("transactions of two records, producers: %d", producers), contenders)
		}))
	}
}

// runTransactions counts each transaction as one record. It then reads the committed ones back.
func (b *bench) runTransactions(ctx context.Context, s *system, producers int, d time.Duration) figures {
	ctx = b.limited(ctx, d)
	v := newValues(cmp.Or(b.size, small))
	topics := s.newTopics(ctx, 2)
	measured := b.measure(ctx, "transactions", func() figures {
		clients := b.transactionalClients(s, topics[0], producers)
		var committed atomic.Int64
		transact := func(ctx context.Context, i int) error {
			if err := writeOpen(ctx, clients[i], topics, v.At(int(committed.Add(1)))); err != nil {
				return err
			}
			return clients[i].EndTransaction(ctx, kgo.TryCommit)
		}
		check(parallel(ctx, producers, transact)) // each producer finds its coordinator, and gets its epoch
		b.settle(ctx)
		measured := s.processes(ctx).observe(func() result { return must(closedLoop(ctx, producers, d, transact)) })
		for _, topic := range topics {
			left := committed.Load()
			check(s.read(ctx, topic, 0, func([]byte) bool {
				left--
				return left > 0
			}))
		}
		return measured
	})
	check(s.drop(ctx, topics))
	return measured
}

// transactionalClients returns producers that last until the end of the scope.
func (b *bench) transactionalClients(s *system, prefix string, count int) (clients []*kgo.Client) {
	for i := range count {
		c := must(s.protocol.(kafkaProtocol).connect(
			kgo.TransactionalID(fmt.Sprint(prefix, "-", i)), kgo.TransactionTimeout(hangTimeout),
			kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ConcurrentTransactionsBackoff(time.Millisecond), // so that a pause is the servers' and not the client's
		))
		b.cleanup(func() error { c.Close(); return nil })
		clients = append(clients, c)
	}
	return clients
}

// writeOpen begins a transaction, and writes a value to each topic.
func writeOpen(ctx context.Context, c *kgo.Client, topics []string, value []byte) error {
	if err := c.BeginTransaction(); err != nil {
		return err
	}
	var records []*kgo.Record
	for _, topic := range topics {
		records = append(records, &kgo.Record{Topic: topic, Value: value})
	}
	return c.ProduceSync(ctx, records...).FirstErr()
}

// besideTransactions compares plain writes in two clusters of logd. In one, other topics have open and aborted transactions.
func besideTransactions(ctx context.Context, b *bench) {
	const without, with = "without transactions", "beside transactions"
	for _, w := range []workload{b.singleProduces(cmp.Or(b.calls, manyClients), b.conns, 1), b.oneStream(newValues(small), false)} {
		check(b.scope("table", func() {
			plain := b.systems(ctx, listener)[0]
			used := b.systems(ctx, listener)[0]
			topics := used.newTopics(ctx, 10)
			clients := b.transactionalClients(used, topics[0], b.scaled(100))
			check(parallel(ctx, len(clients), func(ctx context.Context, i int) error {
				return cmp.Or(writeOpen(ctx, clients[i], topics, nil), clients[i].EndTransaction(ctx, kgo.TryAbort), writeOpen(ctx, clients[i], topics, nil))
			}))
			b.printTurns(ctx, w.title, []contender{
				{with, []string{without}, func(d time.Duration) figures { return b.runWorkload(ctx, used, w, d) }},
				{without, nil, func(d time.Duration) figures { return b.runWorkload(ctx, plain, w, d) }},
			})
		}))
	}
}
