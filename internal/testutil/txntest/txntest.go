// Package txntest writes records in Kafka's transactions for tests, with franz-go.
package txntest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Producer has one transactional id. Its methods end the test after an error.
type Producer struct {
	*kgo.Client
	t      testing.TB
	isOpen bool
}

// New returns a producer that ends with the test. Its transactions have the longest timeout, unless the options set another.
func New(t testing.TB, brokers []string, id string, opts ...kgo.Opt) *Producer {
	t.Helper()
	defaults := []kgo.Opt{
		kgo.SeedBrokers(brokers...), kgo.TransactionalID(id), kgo.TransactionTimeout(time.Hour),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.MetadataMinAge(10 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }), kgo.RequestRetries(10_000),
	}
	client, err := kgo.NewClient(append(defaults, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return &Producer{Client: client, t: t}
}

func (p *Producer) context() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute) // only a hang takes so long
	p.t.Cleanup(cancel)
	return ctx
}

// TryWrite appends records to the partitions that they name, and sets their offsets. It begins a transaction if none is open.
func (p *Producer) TryWrite(records ...*kgo.Record) error {
	if !p.isOpen {
		if err := p.BeginTransaction(); err != nil {
			return err
		}
		p.isOpen = true
	}
	return p.ProduceSync(p.context(), records...).FirstErr()
}

// TryEnd commits or aborts the open transaction.
func (p *Producer) TryEnd(isCommit bool) error {
	p.isOpen = false
	return p.EndTransaction(p.context(), kgo.TransactionEndTry(isCommit))
}

// Write is TryWrite that must succeed.
func (p *Producer) Write(records ...*kgo.Record) *Producer {
	p.t.Helper()
	require.NoError(p.t, p.TryWrite(records...))
	return p
}

// Commit ends the open transaction.
func (p *Producer) Commit() {
	p.t.Helper()
	require.NoError(p.t, p.TryEnd(true))
}

// Abort ends the open transaction.
func (p *Producer) Abort() {
	p.t.Helper()
	require.NoError(p.t, p.TryEnd(false))
}
