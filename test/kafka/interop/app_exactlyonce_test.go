package interop_test

import (
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/test/harness"
)

// feedThroughKills starts an application at the second sidecar. While inputs arrive, it kills the application, that sidecar, the
// leader, and the application again. Each kill leaves open transactions, or calls without a response.
func (a *appTest) feedThroughKills(out *appTopic, feed func(input int) error, launch func(broker string) *harness.Process) {
	a.t.Helper()
	app := launch(a.sidecars[1])
	replaceApp := func(broker string) func() {
		return func() {
			a.stop(app, syscall.SIGKILL)
			app = launch(broker)
		}
	}
	killProxy := func() {
		require.NoError(a.t, a.Proxy[1].Kill())
		a.up(a.t)
	}
	a.feedThrough(out, feed, replaceApp(a.sidecars[1]), killProxy, a.killLeader, replaceApp(a.sidecars[0]))
}

// logCounts says how much the test has compared, and how much the kills have aborted.
func (a *appTest) logCounts(out *appTopic) {
	offsets := 0
	for partition := range appPartitions {
		offsets += a.nextOffset(a.t, fmt.Sprint(out.suffix, ":", partition))
	}
	a.t.Logf("%d inputs have %d results, and %d aborted ones", a.inputs, out.count(), offsets-out.count())
}

// checkStreamsExactlyOnce requires that each key's counts rise one by one. A repeated or lost input, or an aborted count in the
// restored store, would break that series.
func checkStreamsExactlyOnce(a *appTest) {
	want := map[string][]string{}
	a.create("")
	out := a.create("-out")
	a.feedThroughKills(out, a.pageViews(want), func(broker string) *harness.Process {
		return a.launchJava("streams", "PageViews", broker, topic(a.t), a.t.TempDir(), "exactly_once_v2")
	})
	a.awaitCommits()
	out.requireHistories(want, func(count []byte) string { return string(count) })
	a.logCounts(out)
}

func checkSpringExactlyOnce(a *appTest) {
	a.create("")
	out := a.create("-out")
	feed := a.feeder(func(i int) *kgo.Record { return kgo.StringRecord(fmt.Sprint("order ", i)) })
	a.feedThroughKills(out, feed, func(broker string) *harness.Process {
		return a.launchJava("spring", "shop.Orders",
			"--topic="+topic(a.t),
			"--spring.kafka.bootstrap-servers="+broker,
			"--spring.kafka.producer.transaction-id-prefix="+topic(a.t),
			"--spring.kafka.consumer.isolation-level=read_committed",
			"--spring.kafka.consumer.auto-offset-reset=earliest",
			"--spring.kafka.consumer.properties.session.timeout.ms=10000",
			"--logging.level.root=warn")
	})
	a.awaitCommits()
	out.requireValues(formatEach("shipped order %d", a.inputs))
	a.logCounts(out)
}

// checkFlinkExactlyOnce restores each job from its predecessor's last checkpoint. The new process then commits that checkpoint's
// transactions, and aborts the later ones.
func checkFlinkExactlyOnce(a *appTest) {
	a.create("")
	out := a.create("-out")
	feed := a.feeder(func(i int) *kgo.Record { return kgo.StringRecord(fmt.Sprint("event ", i)) })
	checkpoints := a.t.TempDir()
	a.feedThroughKills(out, feed, func(broker string) *harness.Process {
		args := []string{
			"UpperCase", broker, topic(a.t), "earliest", "EXACTLY_ONCE",
			"execution.checkpointing.dir=file://" + checkpoints, "execution.checkpointing.externalized-checkpoint-retention=RETAIN_ON_CANCELLATION",
		}
		if last := a.lastCheckpoint(checkpoints); last != "" {
			args = append(args, "execution.state-recovery.path=file://"+last)
		}
		return a.launchJava("flink", args...)
	})
	a.awaitCommits()
	out.requireValues(formatEach("EVENT %d", a.inputs))
	a.logCounts(out)
}

// lastCheckpoint returns the folder of Flink's newest complete checkpoint, or "". Their numbers continue across jobs.
func (a *appTest) lastCheckpoint(root string) (last string) {
	files, err := filepath.Glob(filepath.Join(root, "*", "chk-*", "_metadata"))
	require.NoError(a.t, err)
	highest := 0
	for _, file := range files {
		number, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(file)), "chk-"))
		require.NoError(a.t, err)
		if number > highest {
			highest = number
			last = filepath.Dir(file)
		}
	}
	return last
}

// checkConnectExactlyOnce copies the inserts of a table with Debezium. The worker stores its place in PostgreSQL's log with the
// events, in one transaction, and fences its predecessor's task.
func checkConnectExactlyOnce(a *appTest) {
	db := a.startPostgres()
	db.query("CREATE TABLE products (id int PRIMARY KEY, name text NOT NULL)")
	session := db.session()
	table := productHistories{}
	out := a.create(productsTopic)
	feed := func(i int) error {
		_, err := fmt.Fprintln(session, table.insert(i))
		return err
	}
	connector := strings.Replace(a.connectorFor(db), "{", `{"exactly.once.support": "required",`, 1)
	address := net.JoinHostPort(a.Host(111), connectPort)
	isConfigured := false
	a.feedThroughKills(out, feed, func(broker string) *harness.Process {
		worker := a.launchWorker(broker, address, "exactly.once.source.support=enabled")
		if !isConfigured {
			isConfigured = true
			(&connectCluster{test: a, workers: map[string]*harness.Process{address: worker}}).configure(connector)
		}
		return worker
	})
	out.requireHistories(table, rowAfter)
	a.logCounts(out)
}
