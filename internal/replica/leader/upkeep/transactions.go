package upkeep

import (
	"context"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// A purge removes aborted records from the files, and frees their ranges. It is due after purgeInterval, or earlier if the
	// ranges fill purgeFullness of a principal's share.
	purgeInterval = 24 * time.Hour
	purgeFullness = 0.5
	// No size counts aborted records, so only a purge frees their space. While the disk is nearly full, it is due after this time.
	shortPurgeInterval = time.Minute

	// maxExpiries bounds the aborts of one round, so that they do not crowd out the producers.
	maxExpiries = 4096
)

var timeoutLines = loglimit.Rule{Period: time.Minute, Burst: 20}

// TransactionMetrics are the metrics of Kafka's transactions.
type TransactionMetrics struct {
	open, oldest, ids, fullness prometheus.Gauge
	timeouts                    prometheus.Counter
}

// NewTransactionMetrics registers the metrics, unless reg is nil.
func NewTransactionMetrics(reg prometheus.Registerer) *TransactionMetrics {
	gauge := func(name, help string) prometheus.Gauge {
		return prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	m := &TransactionMetrics{
		open:     gauge("logd_transactions_open", "Kafka transactions that are open."),
		oldest:   gauge("logd_transaction_oldest_seconds", "Age of the oldest open Kafka transaction. Readers of its partitions wait for it."),
		ids:      gauge("logd_transactional_ids", "Transactional ids that the cluster remembers."),
		fullness: gauge("logd_transaction_tables_used_ratio", "Used part of the fullest table of transactions, or of a principal's share of it."),
		timeouts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "logd_transaction_timeouts_total", Help: "Kafka transactions that this node has aborted after their timeout.",
		}),
	}
	if reg != nil {
		reg.MustRegister(m.open, m.oldest, m.ids, m.fullness, m.timeouts)
	}
	return m
}

// Transactions aborts the transactions that have outlived their timeout (T3), and has aborted records purged.
//
// It measures monotonic time from when it first saw a transaction in its own term. So no clock and no outage aborts one early.
type Transactions struct {
	ReadState   func(func(*machine.Machine))
	Submit      func(entry.TransactionCall) (*batcher.PendingBatch, error)
	IsDiskTight func() bool
	Metrics     *TransactionMetrics
	Logger      hclog.Logger

	term         uint64
	seenAt       map[record.Transaction]time.Time
	abortedSince time.Time // zero while there are no aborted ranges
	lines        loglimit.Limiter[struct{}]
}

// transactionState is what one round needs of the state machine.
type transactionState struct {
	usage   machine.TransactionUsage
	open    []machine.TransactionalID
	orphans []record.Transaction
}

// Run updates the metrics, and aborts and purges while this node leads.
func (x *Transactions) Run(ctx context.Context, n lead.Node) {
	lead.Repeat(ctx, time.Second, func(ctx context.Context) {
		term, isLeader := n.Term()
		var s transactionState
		x.ReadState(func(m *machine.Machine) {
			s = transactionState{usage: m.TransactionUsage(), open: m.OpenTransactionalIDs(), orphans: m.OrphanedTransactions()}
		})
		x.measure(&s, n)
		if !isLeader {
			return
		}
		if term != x.term {
			x.term = term
			x.seenAt = nil
		}
		x.expire(ctx, &s)
		x.purge(ctx, &s, n)
	})
}

func (x *Transactions) measure(s *transactionState, n lead.Node) {
	var oldest time.Duration
	if len(s.open) > 0 {
		now := n.Now().Stamp
		for i := range s.open {
			oldest = max(oldest, now.Sub(time.Unix(0, s.open[i].OpenTime)))
		}
	}
	x.Metrics.open.Set(float64(len(s.open)))
	x.Metrics.oldest.Set(oldest.Seconds())
	x.Metrics.ids.Set(float64(s.usage.IDs))
	x.Metrics.fullness.Set(max(s.usage.EnrolmentFullness, s.usage.RangeFullness))
}

// expiry is an abort in flight.
type expiry struct {
	pending *batcher.PendingBatch
	id      *machine.TransactionalID // nil for an orphan
}

func (x *Transactions) expire(ctx context.Context, s *transactionState) {
	var expiries []expiry
	abort := func(t record.Transaction, id *machine.TransactionalID) {
		if len(expiries) == maxExpiries {
			return
		}
		outcome := entry.Outcome{Transaction: t}
		if p, err := x.Submit(entry.TransactionCall{Op: entry.ExpireTransaction, Outcome: outcome.Encode()}); err == nil {
			expiries = append(expiries, expiry{p, id}) // after an error, the next round tries again
		}
	}
	for _, t := range s.orphans {
		abort(t, nil)
	}
	seenAt := make(map[record.Transaction]time.Time, len(s.open))
	for i := range s.open {
		id := &s.open[i]
		since, isKnown := x.seenAt[id.Transaction()]
		if !isKnown {
			since = time.Now()
		}
		seenAt[id.Transaction()] = since
		if time.Since(since) >= id.Timeout {
			abort(id.Transaction(), id)
		}
	}
	x.seenAt = seenAt
	for _, e := range expiries {
		if res, err := e.pending.Wait(ctx); err == nil && res.Call.Verdict == machine.Accepted {
			x.report(e.id)
		}
	}
}

// report tells the operator of an abort, since a producer that commits from a later process, as Flink does, loses data by it.
func (x *Transactions) report(id *machine.TransactionalID) {
	if id == nil {
		x.Logger.Info("aborted a Kafka transaction that was open before a promotion or a restore")
		return
	}
	x.Metrics.timeouts.Inc()
	if dropped, ok := x.lines.Allow(timeoutLines, struct{}{}); ok {
		x.Logger.Warn("aborted a Kafka transaction after its timeout; if its producer was still at work, raise transaction.timeout.ms",
			loglimit.WithDropped([]any{"transactional_id", id.ID, "timeout", id.Timeout}, dropped)...)
	}
}

func (x *Transactions) purge(ctx context.Context, s *transactionState, n lead.Node) {
	v := n.Catalog().View()
	switch {
	case s.usage.AbortedRanges == 0, v.Requested > v.Purged:
		x.abortedSince = time.Time{}
		return
	case x.abortedSince.IsZero():
		x.abortedSince = time.Now()
	}
	// Open ranges may fill the table too. A purge for a few aborted ones would free nothing.
	freesSpace := s.usage.RangeFullness >= purgeFullness && s.usage.AbortedRanges >= machine.MaxTransactionRanges/100
	interval := purgeInterval
	if x.IsDiskTight() {
		interval = shortPurgeInterval
	}
	if !freesSpace && time.Since(x.abortedSince) < interval {
		return
	}
	p, err := x.Submit(entry.TransactionCall{Op: entry.PurgeAborted})
	if err == nil {
		_, err = p.Wait(ctx)
	}
	if err != nil {
		x.Logger.Debug("the leader could not ask for a purge of aborted records", "err", err) // the next round tries again
	}
}
