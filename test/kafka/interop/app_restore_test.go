package interop_test

import (
	"fmt"
	"net"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/test/harness"
)

// In these tests, the newest state of an application lies behind an open record. Its successor must wait for that record.

// holdReaders writes an open record to the first count partitions of a topic.
func (a *appTest) holdReaders(job *txntest.Producer, suffix string, count int32) {
	for partition := range count {
		job.Write(&kgo.Record{Topic: topic(a.t) + suffix, Partition: partition, Key: []byte("open"), Value: []byte("open")})
	}
}

// awaitLog waits until a program has logged a text count times.
func (a *appTest) awaitLog(p *harness.Process, text string, count int) {
	a.t.Helper()
	a.awaitCount(p.Name+" logs "+text, count, func() int { return strings.Count(testutil.ReadFile(a.t, p.Log), text) })
}

// verbose returns the option of the JVM with which a class of Kafka logs each step.
func verbose(class string) string {
	return "-Dorg.slf4j.simpleLogger.log.org.apache.kafka." + class + "=trace"
}

// checkStreamsRestore requires that each key's counts rise one by one, which they do not with a part of the state.
func checkStreamsRestore(a *appTest) {
	want := map[string][]string{}
	a.create("")
	out := a.create("-out")
	feed := a.pageViews(want)
	job := txntest.New(a.t, a.sidecars[:1], topic(a.t)+"-job")
	launch := func() *harness.Process {
		logging := verbose("streams.processor.internals.StoreChangelogReader")
		return a.launchJava("streams", logging, "PageViews", a.sidecars[1], topic(a.t), a.t.TempDir(), "at_least_once")
	}
	first := launch()
	a.feedThrough(out, feed, func() { a.holdReaders(job, "-views-changelog", appPartitions) })
	a.awaitCommits()
	out.await(a.inputs)
	a.stop(first, syscall.SIGTERM)
	restored := a.inputs

	a.awaitLog(launch(), "Start restoring", appPartitions) // it has been told the ends by then
	job.Abort()
	a.feedThrough(out, feed)
	out.requireHistories(want, func(count []byte) string { return string(count) })
	a.t.Logf("%d inputs have %d results, and continue the %d counts of the first run", a.inputs, out.count(), restored)
}

// moveOffsetBehind deletes the stored offset of Connect's only task, and writes it again behind an open record. The worker
// cannot do that itself: Debezium reads that topic to its end at each commit, and so waits for the record.
func (a *appTest) moveOffsetBehind(job *txntest.Producer) {
	stored := &appTopic{test: a, suffix: "-offsets"}
	stored.catchUp(0)
	require.NotEmpty(a.t, stored.partitions[0])
	newest := stored.partitions[0][len(stored.partitions[0])-1]
	plain, err := kgo.NewClient(kgo.SeedBrokers(a.sidecars[0]), kgo.DefaultProduceTopic(topic(a.t)+stored.suffix))
	require.NoError(a.t, err)
	defer plain.Close()
	require.NoError(a.t, plain.ProduceSync(a.t.Context(), &kgo.Record{Key: newest.Key}).FirstErr())
	a.holdReaders(job, stored.suffix, 1)
	require.NoError(a.t, plain.ProduceSync(a.t.Context(), &kgo.Record{Key: newest.Key, Value: newest.Value}).FirstErr())
}

// checkConnectRestore requires that a worker reads all offsets of its predecessor, and repeats no row.
func checkConnectRestore(a *appTest) {
	const settings = "offset.storage.partitions=1"
	db := a.startPostgres()
	db.query("CREATE TABLE products (id int PRIMARY KEY, name text NOT NULL)")
	session := db.session()
	table := productHistories{}
	out := a.create(productsTopic)
	feed := func(i int) error {
		_, err := fmt.Fprintln(session, table.insert(i))
		return err
	}
	job := txntest.New(a.t, a.sidecars[:1], topic(a.t)+"-job")
	address := net.JoinHostPort(a.Host(111), connectPort)
	first := a.launchWorker(a.sidecars[1], address, settings)
	(&connectCluster{test: a, workers: map[string]*harness.Process{address: first}}).configure(a.connectorFor(db))
	a.feedThrough(out, feed)
	out.requireHistories(table, rowAfter)
	a.stop(first, syscall.SIGTERM)
	restored := a.inputs

	a.moveOffsetBehind(job)
	end := a.nextOffset(a.t, "-offsets")
	second := a.launchWorker(a.sidecars[1], address, settings, verbose("connect.util.KafkaBasedLog"))
	a.awaitLog(second, fmt.Sprintf("Behind end offset %d for %s-offsets-0", end, topic(a.t)), 1)
	job.Abort()
	a.feedThrough(out, feed)
	out.requireHistories(table, rowAfter)
	a.t.Logf("%d rows have %d events, and the first worker has copied %d", a.inputs, out.count(), restored)
}
