package interop_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// The test follows the guide's steps with the guide's configuration.
func TestMoveFromKafka(t *testing.T) {
	suite.Join(t, "kafka-move")
	kafka := operator{t: t, broker: apacheKafka(t, "test-kafka-move")}
	w := start(t)
	logd := operator{t: t, broker: w.sidecars[0]}
	fillOrders(kafka)
	fillPrices(kafka)
	require.Len(t, kafka.readAs("connect-billing", "orders"), 460)
	kafka.run("kafka-consumer-groups --group connect-slow --topic orders --reset-offsets --to-offset 250 --execute")
	// The record at this offset is compacted away, so MirrorMaker cannot translate it.
	kafka.run("kafka-consumer-groups --group far-behind --topic prices --reset-offsets --to-offset 1 --execute")

	mirror := startMirrorMaker(t, kafka.broker, logd.broker)
	logd.awaitCopy(kafka, "prices")
	require.NoError(t, w.leader(t).Kill())
	produceAll(t, kafka.connect(), orderRecords(300, 50)...)
	require.Len(t, kafka.readAs("connect-billing", "orders"), 100)
	logd.awaitCopy(kafka, "orders")
	// MirrorMaker may find no translation for a group that lags. The guide therefore waits only for those that have caught up.
	until(t, "logd has the groups' offsets", func() bool {
		described := logd.run("kafka-consumer-groups --describe --all-groups")
		t.Log(described)
		return len(regexp.MustCompile(`connect-billing orders \d \d+ \d+ 0 `).FindAllString(described, -1)) == 2
	})
	require.NoError(t, mirror.Signal(syscall.SIGTERM))
	_, err := mirror.Wait(testutil.Context(t, timeout))
	require.NoError(t, err)

	logd.run("kafka-get-offsets --topic orders", "orders:0:250", "orders:1:310")
	requireLines(t, kafka.read("-C", "-t", "orders"), logd.read("-C", "-t", "orders"), "orders")
	requireLines(t, kafka.read("-C", "-t", "prices"), logd.readAs("far-behind", "prices"), "far-behind")
	unread := kafka.readAs("connect-slow", "orders")
	require.Len(t, unread, 200)
	require.Subset(t, logd.readAs("connect-slow", "orders"), unread)
	produceAll(t, logd.connect(), orderRecords(350, 1)...)
	require.Equal(t, logd.read("-C", "-t", "orders", "-o", "-1"), logd.readAs("connect-billing", "orders"))

	keys := "http://" + w.Proxy[0].Addr + "/v1/topics/prices/keys/"
	require.Equal(t, "3", run(t, "", "curl", "-fsS", keys+"tea"))
	require.Equal(t, "404", run(t, "", "curl", "-s", "-o", "/dev/null", "-w", "%{http_code}", keys+"milk"))
	logd.run("kafka-configs --describe --topic orders", "retention.ms=2592000000 .*", "retention.bytes=1000000 .*", "cleanup.policy=delete .*")
	settings := logd.run("kafka-configs --describe --topic prices", "cleanup.policy=compact .*", "delete.retention.ms=86400000 .*")
	require.NotContains(t, settings, "\nretention.ms", "the broker's file has log.retention.ms")
}

func startMirrorMaker(t *testing.T, kafka, logd string) *harness.Process {
	t.Helper()
	block := regexp.MustCompile("(?s)## Move from Kafka\n.*?```properties\n(.*?)```").FindStringSubmatch(testutil.ReadFile(t, kafkaGuide))
	require.NotNil(t, block, "the guide has no configuration")
	config := strings.NewReplacer("kafka.example:9092", kafka, "logd.example:9092", logd).Replace(block[1])
	require.Contains(t, config, "kafka.bootstrap.servers = "+kafka+"\nlogd.bootstrap.servers = "+logd+"\n")
	p := &harness.Process{
		Name: "MirrorMaker",
		Path: "java",
		Args: append(jvmArgs("mirror-maker", "org.apache.kafka.connect.mirror.MirrorMaker"), writeFile(t, config)),
	}
	startUntilCleanup(t, p)
	return p
}

// fillOrders leaves two partitions with the offsets from 100 and 40 to 299, and then an aborted transaction.
func fillOrders(o operator) {
	o.run("kafka-topics --create --topic orders --partitions 2 --config retention.ms=2592000000 --config retention.bytes=1000000")
	produceAll(o.t, o.connect(), orderRecords(0, 300)...)
	o.run(o.deleteRecordsCommand("orders", 0, 100))
	o.run(o.deleteRecordsCommand("orders", 1, 40))
	aborter := o.connect(kgo.TransactionalID("aborter"))
	require.NoError(o.t, aborter.BeginTransaction())
	produceAll(o.t, aborter, orderRecords(1000, 5)...)
	require.NoError(o.t, aborter.EndTransaction(testutil.Context(o.t, timeout), kgo.TryAbort))
}

// orderRecords returns count records of yesterday for each of two partitions.
func orderRecords(first, count int) (records []*kgo.Record) {
	for i := 2 * first; i < 2*(first+count); i++ {
		records = append(records, &kgo.Record{
			Topic:     "orders",
			Partition: int32(i % 2),
			Timestamp: time.Now().AddDate(0, 0, -1),
			Key:       fmt.Append(nil, "customer", i%7),
			Value:     fmt.Append(nil, "order", i),
			Headers:   []kgo.RecordHeader{{Key: "trace", Value: fmt.Append(nil, i)}},
		})
	}
	return records
}

// fillPrices leaves a compacted topic with gaps and a tombstone.
func fillPrices(o operator) {
	o.run("kafka-topics --create --topic prices --config cleanup.policy=compact --config segment.ms=60000 --config min.cleanable.dirty.ratio=0")
	producer := o.connect(kgo.DefaultProduceTopic("prices"))
	old := []*kgo.Record{
		kgo.KeyStringRecord("tea", "1"), kgo.KeyStringRecord("milk", "1"), kgo.KeyStringRecord("rice", "1"),
		kgo.KeyStringRecord("tea", "2"), kgo.KeyStringRecord("tea", "3"), {Key: []byte("milk")},
	}
	for _, r := range old {
		r.Timestamp = time.Now().Add(-time.Hour)
	}
	produceAll(o.t, producer, old...)
	produceAll(o.t, producer, kgo.KeyStringRecord("salt", "1")) // its later time ends the segment
	until(o.t, "Kafka compacts the topic", func() bool { return len(o.read("-C", "-t", "prices")) == 4 })
}

func produceAll(t *testing.T, producer *kgo.Client, records ...*kgo.Record) {
	t.Helper()
	require.NoError(t, producer.ProduceSync(testutil.Context(t, timeout), records...).FirstErr())
}

// read returns the records that kcat reads up to the end, by partition and without their offsets.
func (o operator) read(options ...string) []string {
	o.t.Helper()
	args := append([]string{"-b", o.broker, "-e", "-f", `%p,%T,%k,%S,%s,%h\n`}, options...)
	records := strings.Fields(run(o.t, "", "kcat", args...))
	slices.SortStableFunc(records, func(a, b string) int { return strings.Compare(a[:1], b[:1]) })
	return records
}

func (o operator) readAs(group, name string) []string {
	o.t.Helper()
	return o.read("-X", "auto.offset.reset=earliest", "-G", group, name)
}

// awaitCopy waits until MirrorMaker has noted the last offset of each partition of the source's topic.
func (o operator) awaitCopy(source operator, name string) {
	o.t.Helper()
	const progress = "mm2-offsets.kafka.internal"
	until(o.t, "MirrorMaker creates "+progress, func() bool { return strings.Contains(run(o.t, "", "kcat", "-b", o.broker, "-L"), progress) })
	for text := range strings.Lines(source.run("kafka-get-offsets --topic " + name)) {
		var partition, end int
		_, err := fmt.Sscanf(text, name+":%d:%d", &partition, &end)
		require.NoError(o.t, err, text)
		until(o.t, "MirrorMaker copies up to "+text, func() bool {
			noted := run(o.t, "", "kcat", "-b", o.broker, "-t", progress, "-C", "-e", "-K", " ")
			return len(testutil.LinesWith(noted, name, fmt.Sprint(`"partition":`, partition), fmt.Sprintf(`{"offset":%d}`, end-1))) > 0
		})
	}
}
