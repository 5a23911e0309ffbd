package kafka_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/testutil/txntest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// requireValues requires that a native reader of a partition gets exactly these values, and then no more for now.
func (c *cluster) requireValues(t testing.TB, partition string, want ...string) {
	t.Helper()
	var got []string
	require.NoError(t, c.log.Topic(partition).ScanPartitions(t.Context(), client.Range{}, func(_ *uint32, r *logv1.Record) error {
		got = append(got, string(r.GetValue()))
		return nil
	}))
	require.Equal(t, want, got, partition)
}

func listOverHTTP(t *testing.T, proxy, query string) string {
	t.Helper()
	page, err := testutil.Fetch(t.Context(), testutil.OneShot(), "http://"+proxy+"/v1/transactions"+query)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, page.Code, page.Body)
	return page.Body
}

func TestTransactions(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	for name, test := range map[string]func(*testing.T, *cluster, *transactor){
		"readers":     transactionHoldsReaders,
		"offsets":     transactionCommitsOffsets,
		"fencing":     transactionIsFenced,
		"timeout":     transactionTimesOut,
		"expired":     expiredTransactionIsAborted,
		"sequence":    sequenceOfAnEndedTransactionIsRefused,
		"enrolment":   transactionNeedsEnrolment,
		"late-end":    lateEndChangesNothing,
		"late-offset": lateOffsetChangesNothing,
		"late-init":   lateInitChangesNothing,
		"operators":   operatorsSeeAndAbort,
		"describe":    transactionIsDescribed,
	} {
		t.Run(name, func(t *testing.T) {
			c.createTopic(name, 2)
			test(t, c, beginTransactor(t, c.broker, name))
		})
	}
}

// T1, T2.
func transactionHoldsReaders(t *testing.T, c *cluster, x *transactor) {
	first := c.log.Topic(x.name + ":0")
	fetch := func(offset int64) (kmsg.FetchResponseTopicPartition, int, int64) {
		p := ask[*kmsg.FetchResponse](x.rawConn, fetchWithin(0, fetchRequest(x.name, offset, 0))).Topics[0].Partitions[0]
		got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset}, &p, kgo.DefaultDecompressor(), nil)
		require.NoError(t, got.Err)
		return p, len(got.Records), next
	}
	x.write(0, "a")
	x.write(1, "b")
	_, err := first.Produce(t.Context(), &logv1.Record{Value: []byte("plain")})
	require.NoError(t, err)
	p, count, _ := fetch(0)
	require.Equal(t, []int64{0, 0, 0}, []int64{int64(count), p.LastStableOffset, p.HighWatermark})
	_, err = first.Read(testutil.Context(t, testTimeout), 1)
	require.Equal(t, apierr.ReasonNotRead, apierr.ReasonOf(err))
	require.ErrorContains(t, err, "logd transaction list")

	waiting := dial(t, c.broker)
	longPoll := fetchRequest(x.name, 0, 1)
	waiting.send(longPoll)
	require.NoError(t, x.commit())
	require.Equal(t, 1, fetchReceive(waiting, longPoll)[0].count)
	require.NoError(t, x.commit(), "a client repeats its call")
	require.ErrorIs(t, x.abort(), kerr.InvalidTxnState)

	x.write(0, "aborted")
	require.NoError(t, x.abort())
	c.requireValues(t, x.name, "a", "b", "plain")
	_, count, next := fetch(2)
	require.Equal(t, []int64{0, 3}, []int64{int64(count), next}, "a reader reaches the end behind a hole")
}

// T1.
func transactionCommitsOffsets(t *testing.T, c *cluster, x *transactor) {
	fetchFill(c, x.name+":0", 9, 1)
	x.addOffset(1)
	_, err := x.stableOffset()
	require.ErrorIs(t, err, kerr.UnstableOffsetCommit)
	require.NoError(t, x.commit())
	x.requireOffset(1)

	x.addOffset(2)
	require.NoError(t, x.abort())
	x.requireOffset(1)

	x.addOffset(3)
	plain := newCommitter(t, c.broker, x.name, x.name)
	plain.are(nil, plain.commit(4, "", 0))
	require.NoError(t, x.commit())
	x.requireOffset(4)
	require.ErrorIs(t, persist(func() error { return x.offsetOnce(5) }), kerr.InvalidTxnState)
}

func transactionIsFenced(t *testing.T, c *cluster, old *transactor) {
	require.Zero(t, old.epoch)
	old.write(0, "aborted")
	x := beginTransactor(t, c.broker, old.name)
	require.Equal(t, old.producer, x.producer)
	require.ErrorIs(t, old.produce(0, "late"), kerr.InvalidProducerEpoch)
	require.ErrorIs(t, old.commit(), kerr.ProducerFenced)
	require.ErrorIs(t, old.init(time.Hour), kerr.ProducerFenced)
	x.write(0, "a")
	require.NoError(t, x.commit())
	c.requireValues(t, x.name, "a")
}

// T3.
func transactionTimesOut(t *testing.T, c *cluster, x *transactor) {
	require.ErrorIs(t, x.init(time.Hour+time.Millisecond), kerr.InvalidTransactionTimeout)
	require.NoError(t, x.init(2*time.Second))
	require.NoError(t, x.enrol(0))
	_ = x.produce(0, "aborted") // on a slow machine, the timeout comes first
	testutil.Eventually(t, testTimeout, func() error {
		if open, err := c.log.Transactions(t.Context(), ""); err != nil || len(open.GetTransactions()) > 0 {
			return fmt.Errorf("the transaction outlives its timeout: %v, %w", open, err)
		}
		return nil
	})
	require.ErrorIs(t, x.commit(), kerr.InvalidProducerEpoch)
	require.NoError(t, x.init(time.Hour), "the producer takes the new epoch")
	x.write(0, "a")
	require.NoError(t, x.commit())
	c.requireValues(t, x.name, "a")
}

func expiredTransactionIsAborted(t *testing.T, c *cluster, x *transactor) {
	x.write(0, "aborted")
	_, err := c.log.AbortTransaction(t.Context(), x.name, 0)
	require.NoError(t, err)
	require.ErrorIs(t, x.produce(0, "late"), kerr.InvalidProducerEpoch)
	require.ErrorIs(t, x.enrol(1), kerr.UnknownProducerID)
	require.ErrorIs(t, x.commit(), kerr.InvalidProducerEpoch)
	require.NoError(t, x.abort())
	require.NoError(t, x.abort(), "a client repeats its call")
	require.ErrorIs(t, x.commit(), kerr.InvalidTxnState)
	x.write(0, "a")
	require.NoError(t, x.commit())
	c.requireValues(t, x.name, "a")
}

// KafkaJS takes its sequences back if any partition of a request has failed.
func sequenceOfAnEndedTransactionIsRefused(t *testing.T, c *cluster, x *transactor) {
	x.write(0, "aborted")
	x.sequences[0]--
	require.NoError(t, x.produce(0, "aborted"), "a repetition within the transaction")
	require.NoError(t, x.abort())
	x.sequences[0]--
	require.NoError(t, x.enrol(0))
	require.ErrorIs(t, x.produce(0, "would be lost"), kerr.OutOfOrderSequenceNumber)
	require.NoError(t, x.init(time.Hour))
	x.write(0, "a")
	require.NoError(t, x.commit())
	c.requireValues(t, x.name, "a")
}

func transactionNeedsEnrolment(t *testing.T, c *cluster, x *transactor) {
	require.ErrorIs(t, x.produce(0, "a"), kerr.InvalidTxnState)
	require.ErrorIs(t, x.commit(), kerr.InvalidTxnState)
	require.NoError(t, x.abort())
	_, err := c.log.Topic("trail").CreateWith(t.Context(), client.TopicSettings{AppendOnly: new(true)})
	require.NoError(t, err)
	for other, want := range map[string]error{"trail": kerr.PolicyViolation, "default": kerr.PolicyViolation, "missing": kerr.UnknownTopicOrPartition} {
		require.Equal(t, []error{kerr.OperationNotAttempted, want}, x.enrolOnce([]string{x.name, other}, 0))
	}
	require.NoError(t, x.enrol(1))
	require.ErrorIs(t, x.produce(0, "a"), kerr.InvalidTxnState)
	require.NoError(t, x.abort())
}

// T4: the first request of each pair is stuck on a connection that its client has given up.
func lateEndChangesNothing(t *testing.T, c *cluster, abandoned *transactor) {
	abandoned.write(0, "a")
	x := abandoned.reconnect(c.broker)
	require.NoError(t, x.commit())
	x.write(0, "aborted")
	require.ErrorIs(t, abandoned.endOnce(true), kerr.ConcurrentTransactions, "a late commit")

	abandoned, x = x, x.reconnect(c.broker)
	require.NoError(t, x.abort())
	x.write(0, "b")
	require.ErrorIs(t, abandoned.endOnce(false), kerr.ConcurrentTransactions, "a late abort")
	require.NoError(t, x.commit())
	c.requireValues(t, x.name, "a", "b")
}

// T4.
func lateOffsetChangesNothing(t *testing.T, c *cluster, abandoned *transactor) {
	fetchFill(c, abandoned.name+":0", 9, 1)
	abandoned.addOffset(1)
	x := abandoned.reconnect(c.broker)
	require.NoError(t, x.abort())
	x.write(0, "a")
	require.ErrorIs(t, abandoned.offsetOnce(2), kerr.CoordinatorLoadInProgress)
	require.NoError(t, x.commit())
	x.requireOffset(-1)
}

// T4.
func lateInitChangesNothing(t *testing.T, c *cluster, x *transactor) {
	x.write(0, "a")
	require.ErrorIs(t, newTransactor(t, c.broker, x.name).initOnce(time.Hour), kerr.ConcurrentTransactions)
	require.NoError(t, x.commit())
	c.requireValues(t, x.name, "a")
}

func operatorsSeeAndAbort(t *testing.T, c *cluster, x *transactor) {
	fetchFill(c, x.name+":1", 3, 1)
	x.write(1, "aborted")
	described, err := c.log.Topic(x.name).Describe(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 1, described.GetUndecided())
	open, err := c.log.Transactions(t.Context(), x.name)
	require.NoError(t, err)
	listed := open.GetTransactions()[0]
	require.Equal(t, x.name, listed.GetTransactionalId())
	require.Equal(t, []uint64{1, 3}, []uint64{uint64(listed.GetPartitions()[0].GetPartition()), listed.GetPartitions()[0].GetOffset()})
	require.Contains(t, listOverHTTP(t, c.Proxy(), "?topic="+x.name), `"operators"`)
	open, err = c.log.Transactions(t.Context(), x.name+":0")
	require.NoError(t, err)
	require.Empty(t, open.GetTransactions())

	_, err = c.log.AbortTransaction(t.Context(), x.name, listed.GetNumber()-1)
	require.ErrorContains(t, err, "no such open transaction")
	_, err = c.log.AbortTransaction(t.Context(), x.name, listed.GetNumber())
	require.NoError(t, err)
	require.ErrorIs(t, x.commit(), kerr.InvalidProducerEpoch)
	c.requireValues(t, x.name+":1", "\x00", "\x00", "\x00")
}

func transactionIsDescribed(t *testing.T, _ *cluster, x *transactor) {
	describe := func(id string) kmsg.DescribeTransactionsResponseTransactionState {
		return ask[*kmsg.DescribeTransactionsResponse](x.rawConn, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{id}}).TransactionStates[0]
	}
	require.Equal(t, kerr.TransactionalIDNotFound.Code, describe("unknown").ErrorCode)
	require.Equal(t, "Empty", describe(x.name).State)
	x.write(1, "a")
	state := describe(x.name)
	require.Equal(t, []string{"Ongoing", x.name}, []string{state.State, state.Topics[0].Topic})
	require.Equal(t, []int32{1}, state.Topics[0].Partitions)
	listed := ask[*kmsg.ListTransactionsResponse](x.rawConn, &kmsg.ListTransactionsRequest{StateFilters: []string{"Ongoing"}}).TransactionStates
	require.Len(t, listed, 1)
	require.Equal(t, x.producer, listed[0].ProducerID)
	topics := []kmsg.DescribeProducersRequestTopic{{Topic: x.name, Partitions: []int32{0, 1}}}
	partitions := ask[*kmsg.DescribeProducersResponse](x.rawConn, &kmsg.DescribeProducersRequest{Topics: topics}).Topics[0].Partitions
	require.Empty(t, partitions[0].ActiveProducers)
	require.Equal(t, x.producer, partitions[1].ActiveProducers[0].ProducerID)
	require.NoError(t, x.commit())
	require.Equal(t, "CompleteCommit", describe(x.name).State)
}

func TestATransactionOutlivesItsLeaderAndItsProxy(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.createTopic("orders", 2)
	first := c.addProxy()
	x := beginTransactor(t, first.broker, "orders")
	x.write(0, "a")
	x.addOffset(0)
	c.killLeader()
	x.write(1, "b")
	require.NoError(t, first.Close())
	x = x.reconnect(c.broker)
	x.write(0, "c")
	require.NoError(t, x.commit())
	// Another client's commit may take a moment to reach a follower. This write moves the reader's session beyond it.
	_, err := c.log.Topic("orders").Produce(t.Context(), &logv1.Record{Value: []byte("d")})
	require.NoError(t, err)
	c.requireValues(t, "orders", "a", "b", "c", "d")
	x.requireOffset(0)
}

// T5: one follower has the records of a transaction long before it learns of their commit.
func TestAReaderOfOnePartOfACommitGetsTheOthers(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.createTopic("events", 1)
	c.createTopic("state", 1, "cleanup.policy=compact")
	producer := txntest.New(t, []string{c.addProxy().broker}, "bank")
	leader, err := c.WaitLeader(t.Context())
	require.NoError(t, err)
	slow := c.Nodes()[(slices.Index(c.Nodes(), leader)+1)%3]
	for round := range uint64(8) {
		value := fmt.Append(nil, round)
		slow.Lag(0)
		producer.Write(&kgo.Record{Topic: "state", Key: []byte("total"), Value: value})
		event := &kgo.Record{Topic: "events", Value: value}
		producer.Write(event)
		time.Sleep(200 * time.Millisecond) // the follower catches up. If it does not, this round only proves less
		slow.Lag(150 * time.Millisecond)
		producer.Commit()
		_, err := c.log.Topic("events").Read(t.Context(), uint64(event.Offset))
		require.NoError(t, err)
		for range 4 {
			got, err := c.log.Topic("state").Key("total").Get(t.Context())
			require.NoError(t, err, "the reader has gone back before the commit")
			require.Equal(t, value, got.GetValue(), "the reader has gone back before the commit")
		}
	}
}

func TestTransactionsNeedTheirPermissions(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, withRules(t, "p, shop, shop-*, produce", "p, shop, other, consume", "p, writer, other, produce", "p, reader, shop-orders, consume"))
	as := func(principal string) *sidecar { return c.addProxy(func(p *config.Proxy) { p.Principal = principal }) }
	c.createTopic("shop-orders", 1)
	c.createTopic("other", 1)
	shop := as("shop")
	require.ErrorIs(t, newTransactor(t, shop.broker, "other").init(time.Hour), kerr.TransactionalIDAuthorizationFailed)
	shop.awaitLine(t, "produce.transaction")
	x := beginTransactor(t, shop.broker, "shop-orders")
	require.Equal(t, []error{kerr.TopicAuthorizationFailed}, x.enrolOnce([]string{"other"}, 0))
	x.write(0, "a")

	intruder := x.reconnect(as("writer").broker)
	foreign := kafkabatch.Request("other", kafkabatch.Of("foreign").From(x.producer, x.epoch, 0).InTransaction())
	foreign.TransactionID = &x.name
	intruder.send(foreign)
	requireProduceError(intruder.rawConn, kerr.TransactionalIDAuthorizationFailed)
	require.ErrorIs(t, intruder.abort(), kerr.TransactionalIDAuthorizationFailed)
	require.Contains(t, listOverHTTP(t, as("reader").Addr(), ""), "shop-orders", "a reader learns why it waits")
	require.NoError(t, x.commit())
	c.requireValues(t, "shop-orders", "a")
}

func TestAClusterMayRefuseTransactions(t *testing.T) {
	t.Parallel()
	p := start(t, oneNode, func(o *devcluster.Options) {
		o.Configure = func(n *config.Node) { n.Transactions.MaxTimeout = 0 }
	}).addProxy()
	require.ErrorIs(t, newTransactor(t, p.broker, "orders").init(time.Minute), kerr.TransactionalIDAuthorizationFailed)
	p.awaitLine(t, "transactions.max_timeout")
}

func TestAConditionAndAnErasureWaitForAnOpenValue(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("users", 1, "cleanup.policy=compact")
	users := c.log.Topic("users")
	secret := strings.Repeat("secret", 3)
	p := txntest.New(t, c.Kafka(), "signup").Write(&kgo.Record{Topic: "users", Key: []byte("ann"), Value: []byte(secret)})

	// A single attempt shows the refusal. The client's methods would retry.
	absent := users.Key("ann").IfAbsent().Part(&logv1.Record{Value: []byte("second")})
	_, err := logv1.NewKeysClient(c.log.Conn()).Append(testutil.Context(t, testTimeout), &logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{absent}})
	require.Equal(t, apierr.ReasonNotSent, apierr.ReasonOf(err), "%v", err)

	erased := make(chan error, 1)
	go func() {
		e, err := users.EraseKey(t.Context(), []byte("ann"))
		if err == nil {
			err = c.log.WaitErased(t.Context(), e.ID)
		}
		erased <- err
	}()
	require.Never(t, func() bool { return len(erased) > 0 }, 300*time.Millisecond, 10*time.Millisecond)
	p.Commit()
	require.NoError(t, testutil.Receive(t, testTimeout, erased, "the erasure"))
	c.requireValues(t, "users", "")
}

func TestAPurgeNamesTheTransactionThatItWaitsFor(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("users", 1, "cleanup.policy=compact")
	p := txntest.New(t, c.Kafka(), "signup").Write(&kgo.Record{Topic: "users", Key: []byte("ann"), Value: []byte("a")})
	e, err := c.log.Topic("users").Compact(t.Context())
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		state, _ := logv1.NewTopicsClient(c.log.Conn()).GetErasure(t.Context(), &logv1.GetErasureRequest{ErasureId: e.ID})
		return strings.Contains(state.String(), "logd transaction list")
	}, testTimeout, 20*time.Millisecond)
	p.Commit()
	require.NoError(t, c.log.WaitErased(testutil.Context(t, testTimeout), e.ID))
	c.requireValues(t, "users", "a")
}
