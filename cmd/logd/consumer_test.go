package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// runAsProgramEnv is the variable that makes the test binary run as logd.
const runAsProgramEnv = "TEST_AS_LOGD"

// process is logd with real signals and pipes.
type process struct {
	*exec.Cmd
	t              *testing.T
	stdout, stderr testutil.Log
}

// prepare returns a process that has not started, with a working directory of its own.
func (s shell) prepare(line string, more ...string) *process {
	self, err := os.Executable()
	require.NoError(s.t, err)
	p := &process{t: s.t, Cmd: exec.CommandContext(testutil.Context(s.t, 3*time.Minute), self, append(strings.Fields(line), more...)...)}
	p.Env = append([]string{runAsProgramEnv + "=1", "PATH=" + os.Getenv("PATH"), "GORACE=atexit_sleep_ms=0"}, s.environ...)
	p.Dir, p.Stdout, p.Stderr, p.SysProcAttr = s.t.TempDir(), &p.stdout, &p.stderr, &syscall.SysProcAttr{Setpgid: true}
	return p
}

func (p *process) start() *process {
	require.NoError(p.t, p.Start())
	p.t.Cleanup(func() { _, _ = p.Process.Kill(), p.Wait() })
	return p
}

// interrupt signals the process group, as Ctrl-C does.
func (p *process) interrupt() *process {
	require.NoError(p.t, syscall.Kill(-p.Process.Pid, syscall.SIGINT))
	return p
}

func (p *process) waitExit(code int) string {
	p.t.Helper()
	_ = p.Wait()
	require.Equal(p.t, code, p.ProcessState.ExitCode(), p.stderr.String())
	return p.stdout.String()
}

func (p *process) waitOutput(pattern string) *process {
	p.t.Helper()
	waitMatch(p.t, pattern, func() string { return p.stdout.String() + p.stderr.String() })
	return p
}

func (s shell) waitOutput(line, pattern string) {
	s.t.Helper()
	waitMatch(s.t, pattern, func() string { return logdIn(s.t, s.environ, "", strings.Fields(line)...).stdout })
}

func waitMatch(t *testing.T, pattern string, text func() string) {
	t.Helper()
	testutil.Eventually(t, time.Minute, func() error {
		if got := text(); !regexp.MustCompile(pattern).MatchString(got) {
			return fmt.Errorf("%q does not match %q", got, pattern)
		}
		return nil
	})
}

// runOnTerminal runs a command on a terminal with that input, and returns its output.
func (s shell) runOnTerminal(code int, line, input string) string {
	s.t.Helper()
	var out testutil.Log
	env := cli.Env{Stdin: strings.NewReader(input), Stdout: &out, Stderr: &out, Environ: s.environ, Interactive: true}
	require.Equal(s.t, code, runMain(s.t.Context(), env, strings.Fields(line)), out.String())
	return out.String()
}

func (s shell) run(name string, test func(*testing.T, shell)) {
	s.t.Run(name, func(t *testing.T) { test(t, shell{t, s.environ}) })
}

// writerFunc is a writer that passes each line to the function.
type writerFunc func(line string) error

func (h writerFunc) Write(b []byte) (int, error) { return len(b), h(string(b)) }

func closedPipe(t *testing.T) *os.File {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	require.NoError(t, r.Close())
	t.Cleanup(func() { w.Close() })
	return w
}

func TestCursorAndQueueCommands(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("produce -topic t a b c d")
	user.run("consume resumes at the cursor, and rewind moves the cursor", func(t *testing.T, s shell) {
		require.Equal(t, "a\n", s.ok("consume -topic t -cursor c -n 1"))
		require.EventuallyWithT(t, func(t *assert.CollectT) { // the leader notices the stream's end a moment later
			assert.Regexp(t, `\nt +c +1 +3 +\w+ +false\n`, s.ok("cursor list"))
		}, testTimeout, 10*time.Millisecond)
		require.Equal(t, "1\tb\n", s.ok("consume -topic t -cursor c -f -n 1 -offsets"))
		require.Equal(t, "c\nd\n", s.ok("consume -topic t -cursor c"))
		require.Empty(t, s.ok("consume -topic t -cursor c"))
		for to, want := range map[string]string{"earliest": "a\nb\nc\nd\n", "1h": "a\nb\nc\nd\n", "2": "c\nd\n", "-1": "d\n", "latest": "", "2200-01-01": ""} {
			require.Contains(t, s.ok("cursor rewind -topic t c -to", to), "from offset 4 to")
			require.Equal(t, want, s.ok("consume -topic t -cursor c"), to)
		}
		s.exitsWith(1, "cursor rewind -topic t c -to 5")
		require.JSONEq(t, `{"topic":"t","name":"new","next_offset":4,"former_offset":null,"lag_records":0,"lag_seconds":0,"owned":false}`,
			s.ok("cursor rewind -topic t new -to latest -format json"))
		require.Contains(t, s.runOnTerminal(1, "cursor delete -topic t new", "no\n"), "Type new to continue")
		s.runOnTerminal(0, "cursor delete -topic t new", "new\n")
		require.Contains(t, s.exitsWith(1, "cursor delete -topic t new").stderr, "has no cursor")
	})
	user.run("consume commits exactly the written lines", func(t *testing.T, s shell) {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		consume := func(out writerFunc) int {
			env := cli.Env{Stdout: out, Stderr: t.Output(), Environ: s.environ}
			return runMain(ctx, env, strings.Fields("consume -topic t -cursor w -f"))
		}
		require.Equal(t, 1, consume(func(line string) error { return map[string]error{"b\n": syscall.ENOSPC}[line] }))
		require.Equal(t, 0, consume(func(string) error { interrupt(); return nil }))
		p := s.prepare("consume -topic t -cursor w -f")
		p.Stdout = closedPipe(t)
		p.start().waitExit(1)
		require.Equal(t, "c\nd\n", s.ok("consume -topic t -cursor w"))
	})
	user.run("consume leaves no part of a line in a full file", func(t *testing.T, s shell) {
		line := strings.Repeat("x", 300)
		s.ok("produce -topic long", line, line, line, line)
		p := s.prepare("consume -topic long -cursor c")
		p.Path, p.Args = "/bin/sh", append([]string{"sh", "-c", `(ulimit -f 1; "$@" && exit) >>out; "$@" >>out; cat out`, "sh"}, p.Args...)
		require.Equal(t, strings.Repeat(line+"\n", 4), p.start().waitExit(0))
		require.Contains(t, p.stderr.String(), "file too large")
	})
	user.run("a second consumer takes over", func(t *testing.T, s shell) {
		const consume = "consume -topic x -cursor c -f"
		s.ok("produce -topic x one")
		first := s.prepare(consume).start().waitOutput("one")
		s.waitOutput("cursor list -topic x", ` 1 +0 +- +true`)
		second := s.prepare(consume).start()
		s.ok("produce -topic x two")
		require.Equal(t, "one\ntwo\n", first.waitOutput("two").interrupt().waitExit(0))
		s.ok("produce -topic x three")
		second.waitOutput("^three\n")
		s.ok("cursor rewind -topic x -to 1 c")
		second.waitOutput("^three\ntwo\nthree\n")
		s.ok("cursor delete -topic x c")
		second.waitOutput("has no cursor").waitExit(1)
	})
	user.run("queues are administered", func(t *testing.T, s shell) {
		require.Contains(t, s.exitsWith(1, "queue pause -topic t q").stderr, "does not exist")
		require.Contains(t, s.ok("queue create -topic t -from -1 -by-key -lease 90s q"), "Lag: 1, from offset 3 on")
		require.Contains(t, s.exitsWith(1, "queue create -topic t q").stderr, "already exists")
		for _, wrong := range []string{"-max-attempts=4294967297", "-max-attempts=0", "-lease=1ms", "-max-in-flight=100001", "-backoff=2y"} {
			s.exitsWith(1, "queue set -topic t q", wrong)
		}
		s.ok("queue set -topic t -max-attempts 2 q")
		s.ok("queue pause -topic t q")
		require.Regexp(t, `Lease: 1m30s\s+Max Attempts: 2\s+By Key: true\s+Paused: true`, s.ok("queue describe -topic t q"))
		require.Contains(t, s.ok("queue resume -topic t q -format json"), `"paused": false`)
		require.Regexp(t, `\nt +q +1 +\w+ +0 +0 +0 +false +0 +1 +0 +0 +0 +0\n`, s.ok("queue list"))
		require.Equal(t, "[]\n", s.ok("queue list -topic default -format json"))
		require.Contains(t, s.runOnTerminal(1, "queue delete -topic t q", ""), "with a lag of 1")
	})
	require.Regexp(t, `Cursors .*: c, w\n.*Queues .*: q .*\nType t to`, admin.runOnTerminal(1, "topic delete t", ""))
	require.Regexp(t, `"queues": \[\s+"q"`, admin.ok("topic delete t -format json"))
}

func TestConsumerUsageErrors(t *testing.T) {
	s := shell{t, []string{"LOGD_ADDR=" + serveLister(t)}}
	for _, line := range []string{
		"consume -cursor c", "consume -topic t -cursor=", "consume -topic t -cursor c -from 1", "consume -exclusive", "consume -take-over",
		"cursor rewind -topic t c", "cursor delete t c", "queue describe q", "queue set -topic t q", "queue create -topic t a/b",
		"work -topic t true", "work -queue q true", "work -topic t -queue q", "work -topic t -queue q -j 0 true",
		"work -topic t -queue q -give-up-code 0 true", "work -topic t -queue q -give-up-code 256 true",
		"queue jobs -topic t -state finished q", "queue job -topic t", "queue job -topic t q", "queue cancel -topic t q", "queue run -topic t q x",
		"queue redrive -topic t -n 1 q 0", "queue rewind -topic t q", "queue purge -topic t -before= q",
		"produce -delay 1h x", "produce -topic t -delay= x", "produce -topic t -delay 367d x", "produce -topic t -delay 9999-01-01 x",
	} {
		s.exitsWith(2, line)
	}
}

func TestConsumersAtAFollowerOutliveTheLeader(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Configure = ownPorts(t) })
	leader, err := c.WaitLeader(t.Context())
	require.NoError(t, err)
	follower := otherNode(c, leader)
	s, log := adminShell(t, c, follower), clustertest.Dial(t, c)
	produce := func(value string) {
		testutil.Eventually(t, time.Minute, func() error { // it may have to wait for an election
			_, err := log.Topic("t").ProduceOnce(t.Context(), value, &logv1.Record{Value: []byte(value)})
			return err
		})
	}
	produce("before")
	worker := s.prepare("work -topic t -queue q cat").start()
	reader := s.prepare("consume -topic t -cursor c -f -timeout 1m").start().waitOutput("before")
	worker.waitOutput("before")
	require.NoError(t, leader.Kill())
	produce("after")
	require.Equal(t, "before\nafter\n", reader.waitOutput("after").interrupt().waitExit(0))
	s.waitOutput("queue describe -topic t q", "Lag: 0, from offset 2")
	worker.interrupt().waitExit(0)
}

// requireAsksBesideJSON runs a command on a terminal and types the answer. It checks that stdout holds only JSON.
func (s shell) requireAsksBesideJSON(line, answer string) {
	s.t.Helper()
	var out, errs strings.Builder
	env := cli.Env{Stdin: strings.NewReader(answer + "\n"), Stdout: &out, Stderr: &errs, Environ: s.environ, Interactive: true}
	require.Zero(s.t, runMain(s.t.Context(), env, strings.Fields(line)), errs.String())
	require.True(s.t, json.Valid([]byte(out.String())), out.String())
	require.Contains(s.t, errs.String(), "Type "+answer+" to continue")
}

func TestAQuestionStaysOutOfTheJSON(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("produce -topic t a")
	user.ok("consume -topic t -cursor c")
	user.run("cursor", func(_ *testing.T, s shell) { s.requireAsksBesideJSON("cursor delete -format json -topic t c", "c") })
	admin.run("topic", func(_ *testing.T, s shell) { s.requireAsksBesideJSON("topic delete -format json t", "t") })
}

func TestTheLargestRecordCanBeRedrivenRepeatedly(t *testing.T) {
	t.Parallel()
	ctx, c := t.Context(), clustertest.Dial(t, clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 }))
	topic := c.Topic(strings.Repeat("t", record.MaxTopicName-len(record.DeadSuffix)))
	queue := topic.Queue(strings.Repeat("q", record.MaxTopicName))
	value := make([]byte, config.MaxRecordSize-4) // its tag and length take the rest
	_, err := topic.Produce(ctx, &logv1.Record{Value: value})
	require.NoError(t, err)
	for range 3 {
		got, err := queue.Receive(ctx, client.ReceiveOptions{})
		require.NoError(t, err)
		require.Len(t, got, 1)
		require.Len(t, got[0].GetRecord().GetValue(), len(value))
		_, err = queue.GiveUp(ctx, strings.Repeat("r", 2000), got[0].GetReceipt())
		require.NoError(t, err)
		sent, err := queue.Redrive(ctx, 0)
		require.NoError(t, err)
		require.EqualValues(t, 1, sent)
	}
	for _, r := range []*logv1.Record{
		{Value: value, Key: []byte("k")},
		{Value: value, Headers: []*logv1.Header{{Key: record.HeaderOnlyQueue, Value: make([]byte, 3*record.MaxStoredName)}}},
	} {
		_, err = c.ProduceBatch(ctx, "", topic.Part(r))
		require.ErrorContains(t, err, "the limit is")
	}
}
