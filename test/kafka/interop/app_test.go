package interop_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/kafka/interop/line"
)

// appPartitions is the number of partitions in the applications' topics.
const appPartitions = 3

// KF1, KF3, KF7: without transactions, the applications promise only at-least-once results. A failover must still repeat
// nothing, since the proxy hides it.
func TestApplications(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-kafka runs the applications")
	}
	for _, app := range []struct {
		name  string
		check func(*appTest)
	}{
		{"rsyslog", checkRsyslog},
		{"streams", checkStreams},
		{"spring", checkSpring},
		{"flink", checkFlink},
		{"debezium", checkDebezium},
		{"spark", checkSpark},
		{"open-streams", checkStreamsRestore},
		{"open-connect", checkConnectRestore},
		{"once-streams", checkStreamsExactlyOnce},
		{"once-spring", checkSpringExactlyOnce},
		{"once-flink", checkFlinkExactlyOnce},
		{"once-connect", checkConnectExactlyOnce},
	} {
		t.Run(app.name, func(t *testing.T) { app.check(&appTest{world: start(t), t: t}) })
	}
}

// appTest is the test of one application. The names of all its topics begin with that of the test's own topic.
type appTest struct {
	*world
	t       *testing.T
	running []*harness.Process
	inputs  int // how many inputs were fed
}

// launch starts a program, which must run until stop or the test's end.
func (a *appTest) launch(name string, command ...string) *harness.Process {
	a.t.Helper()
	p := &harness.Process{Name: name, Path: command[0], Args: command[1:], Log: filepath.Join(a.t.TempDir(), "log")}
	require.NoError(a.t, p.Start())
	a.running = append(a.running, p)
	a.t.Cleanup(func() {
		if slices.Contains(a.running, p) {
			assert.NoError(a.t, p.Close())
		}
		logOnFailure(a.t, p)
	})
	return p
}

// launchJava runs a class of a folder that make has installed. args has further options of the JVM, the class, and its arguments.
func (a *appTest) launchJava(folder string, args ...string) *harness.Process {
	a.t.Helper()
	command := []string{
		"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
		"-Djava.io.tmpdir=" + a.t.TempDir(), "-cp", tools + folder + "/classes:" + tools + folder + "/jars/*",
	}
	return a.launch(folder, append(command, args...)...)
}

func (a *appTest) stop(p *harness.Process, signal syscall.Signal) {
	a.t.Helper()
	require.NoError(a.t, p.Signal(signal))
	ctx, cancel := context.WithTimeout(context.Background(), timeout) // the test's context ends before its cleanups
	defer cancel()
	_, err := p.Wait(ctx)
	require.NoError(a.t, err, "stop %s", p.Name)
	a.running = slices.DeleteFunc(a.running, func(other *harness.Process) bool { return other == p })
}

// await repeats check until it succeeds. It gives up at once if a program has ended.
func (a *appTest) await(what string, check func() error) {
	a.t.Helper()
	require.NoError(a.t, harness.Within(a.t.Context(), timeout, what, func() error {
		for _, p := range a.running {
			require.True(a.t, p.IsRunning(), "%s has ended before: %s", p.Name, what)
		}
		return check()
	}))
}

// awaitCount waits until count returns at least want.
func (a *appTest) awaitCount(what string, want int, count func() int) {
	a.t.Helper()
	a.await(what, func() error {
		if got := count(); got < want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
}

// feedThroughFailover calls feed with the numbers of new inputs, before, during and after a leader's kill.
func (a *appTest) feedThroughFailover(out *appTopic, feed func(input int) error) {
	a.t.Helper()
	a.feedThrough(out, feed, a.killLeader)
}

func (a *appTest) killLeader() {
	require.NoError(a.t, a.leader(a.t).Kill())
	a.leader(a.t)
}

// feedThrough calls feed with the numbers of new inputs, and causes each fault once further results have arrived.
func (a *appTest) feedThrough(out *appTopic, feed func(input int) error, faults ...func()) {
	a.t.Helper()
	const (
		pause   = 5 * time.Millisecond
		results = 300 // on each side of a fault
	)
	// A single input shows when the application is ready. A slow start thus builds no backlog.
	before := out.count()
	require.NoError(a.t, feed(a.inputs))
	a.inputs++
	out.await(before + 1)

	ctx, cancel := context.WithCancel(a.t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil && assert.NoError(a.t, feed(a.inputs)) {
			a.inputs++
			wait.SleepUnless(pause, ctx.Done())
		}
	}()
	defer func() {
		cancel()
		<-ended
	}()
	out.await(before + results)
	for _, fault := range faults {
		fault()
		out.await(out.count() + results)
	}
	a.up(a.t)
}

// feeder returns a function that sends the record of an input to the test's topic, and does not wait for the response.
// Input i gets the partition i % appPartitions.
func (a *appTest) feeder(record func(input int) *kgo.Record) func(input int) error {
	a.t.Helper()
	producer, err := kgo.NewClient(kgo.SeedBrokers(a.sidecars[0]), kgo.DefaultProduceTopic(topic(a.t)), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(a.t, err)
	var failures testutil.Log
	a.t.Cleanup(func() {
		assert.Empty(a.t, failures.String())
		producer.Close()
	})
	return func(input int) error {
		r := record(input)
		r.Partition = int32(input % appPartitions)
		producer.Produce(context.Background(), r, func(_ *kgo.Record, err error) {
			if err != nil {
				fmt.Fprintf(&failures, "input %d: %v\n", input, err)
			}
		})
		return nil
	}
}

// awaitCommits waits until the group with the name of the test's topic has committed all inputs.
func (a *appTest) awaitCommits() {
	a.t.Helper()
	cursor := "/cursors/" + topic(a.t)
	for partition := range appPartitions {
		a.awaitPath(fmt.Sprint(":", partition, cursor))
	}
	a.awaitCount("the group commits all inputs", a.inputs, func() (sum int) {
		for partition := range appPartitions {
			sum += a.nextOffset(a.t, fmt.Sprint(":", partition, cursor))
		}
		return sum
	})
}

func (a *appTest) awaitPath(suffix string) {
	a.t.Helper()
	url := a.url(a.t, suffix)
	a.await(url+" exists", func() error {
		_, err := harness.Get(a.t.Context(), url)
		return err
	})
}

// manage runs a subcommand of logd topic.
func (a *appTest) manage(command, suffix string, flags ...string) {
	a.t.Helper()
	args := slices.Concat([]string{"topic", command, "-address", a.Proxy[0].Addr, "-timeout", timeout.String()}, flags, []string{topic(a.t) + suffix})
	run(a.t, "", filepath.Join(*bin, "logd"), args...)
}

// compact compacts a topic, and returns what remains.
func (a *appTest) compact(suffix string) *appTopic {
	a.t.Helper()
	a.manage("compact", suffix)
	return a.follow(suffix)
}

// appTopic follows a topic over HTTP, so that no fault of the listener's reads can hide one of its writes.
type appTopic struct {
	test       *appTest
	suffix     string
	partitions [appPartitions][]line.Record
	next       [appPartitions]int64
}

func (a *appTest) create(suffix string) *appTopic {
	a.t.Helper()
	a.call(a.t, http.MethodPut, fmt.Sprint(suffix, "?partitions=", appPartitions), nil)
	return a.follow(suffix)
}

// follow waits until a topic exists with all its partitions.
func (a *appTest) follow(suffix string) *appTopic {
	a.t.Helper()
	a.awaitPath(fmt.Sprint(suffix, ":", appPartitions-1))
	return &appTopic{test: a, suffix: suffix}
}

// records returns all records so far, by partition and offset.
func (f *appTopic) records() []line.Record {
	for partition := range f.partitions {
		f.catchUp(partition)
	}
	return slices.Concat(f.partitions[:]...)
}

func (f *appTopic) catchUp(partition int) {
	t := f.test.t
	for {
		path := fmt.Sprintf("%s:%d/records?n=1000&from=%d", f.suffix, partition, f.next[partition])
		page := f.test.call(t, http.MethodGet, path, nil)
		if len(page) == 0 {
			return
		}
		for text := range bytes.Lines(page) {
			r := parseListed(t, text)
			r.Partition = int64(partition)
			f.next[partition] = r.Offset + 1
			f.partitions[partition] = append(f.partitions[partition], r)
		}
	}
}

func (f *appTopic) count() int { return len(f.records()) }

func (f *appTopic) await(count int) {
	f.test.t.Helper()
	f.test.awaitCount("records in "+topic(f.test.t)+f.suffix, count, f.count)
}

// requireValues requires that the topic gets exactly these values, in any order.
func (f *appTopic) requireValues(want []string) {
	f.test.t.Helper()
	f.await(len(want))
	var got []string
	for _, r := range f.records() {
		got = append(got, string(r.Value))
	}
	requireUnordered(f.test.t, want, got, "HTTP")
}

// requireHistories requires that the topic gets exactly these values for each key, in order, as view shows them.
func (f *appTopic) requireHistories(want map[string][]string, view func(value []byte) string) {
	f.test.t.Helper()
	total := 0
	for _, values := range want {
		total += len(values)
	}
	f.await(total)
	got := map[string][]string{}
	for _, r := range f.records() {
		got[string(r.Key)] = append(got[string(r.Key)], view(r.Value))
	}
	for key, values := range got {
		require.Equal(f.test.t, want[key], values, "the values of the key %q", key)
	}
}

func requireUnordered(t *testing.T, want, got []string, reader string) {
	t.Helper()
	requireLines(t, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got)), reader)
}

// formatEach formats each number below count.
func formatEach(format string, count int) (texts []string) {
	for i := range count {
		texts = append(texts, fmt.Sprintf(format, i))
	}
	return texts
}

// fillIn returns the text of a file, with a value in place of each ${NAME}.
func fillIn(t *testing.T, path string, values map[string]string) string {
	t.Helper()
	text := testutil.ReadFile(t, path)
	for name, value := range values {
		text = strings.ReplaceAll(text, "${"+name+"}", value)
	}
	return text
}
