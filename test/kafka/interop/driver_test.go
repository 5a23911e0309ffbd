package interop_test

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/kafka/interop/line"
)

// timeout only ends a wait that hangs.
const timeout = 3 * time.Minute

// driver is one run of a client's program.
type driver struct {
	t      *testing.T
	name   string
	input  io.WriteCloser
	output testutil.Log
	log    testutil.Log
	ended  chan struct{}
	cancel context.CancelFunc
	err    error // valid once ended is closed
}

// start runs a command of c on the test's topic. The test's end kills it.
func (c client) start(t *testing.T, command, broker string, options ...string) *driver {
	t.Helper()
	release := func() {}
	if c.isJava() {
		jvm.Lock()
		release = jvm.Unlock
	}
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	args := slices.Concat(c.command[1:], []string{command, "broker=" + broker, "topic=" + topic(t)}, options)
	d := &driver{t: t, name: fmt.Sprint(c.name, " ", command, " ", options), ended: make(chan struct{}), cancel: cancel}
	cmd := exec.CommandContext(ctx, c.command[0], args...)
	cmd.Stdout = &d.output
	cmd.Stderr = &d.log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // kcat's driver must end its child
	cmd.WaitDelay = 10 * time.Second
	input, err := cmd.StdinPipe()
	d.input = input
	go func() {
		defer close(d.ended)
		defer release()
		defer cancel()
		d.err = cmd.Run()
	}()
	t.Cleanup(func() {
		<-d.ended
		if t.Failed() {
			t.Logf("%s printed %d lines, ended with %v, and logged:\n%s", d.name, len(d.lines()), d.err, &d.log)
		}
	})
	require.NoError(t, err)
	return d
}

// send gives a producer one batch.
func (d *driver) send(records []line.Record) {
	d.t.Helper()
	_, err := io.WriteString(d.input, strings.Join(lines(records), "\n")+"\n\n")
	require.NoError(d.t, err, d.name)
}

func (d *driver) lines() []string { return strings.Fields(d.output.String()) }

func (d *driver) awaitLines(count int) {
	d.t.Helper()
	until(d.t, fmt.Sprintf("%s prints %d lines", d.name, count), func() bool {
		require.False(d.t, wait.IsClosed(d.ended), "%s has ended", d.name)
		return len(d.lines()) >= count
	})
}

// wait ends the input, and returns the program's result.
func (d *driver) wait() error {
	d.input.Close()
	<-d.ended
	return d.err
}

// kill ends the program without letting it finish its work.
func (d *driver) kill() {
	d.cancel()
	<-d.ended
}

// finish requires success, and returns the output.
func (d *driver) finish() []string {
	d.t.Helper()
	require.NoError(d.t, d.wait(), d.name)
	return d.lines()
}

func (c client) produce(t *testing.T, broker string, records []line.Record, options ...string) {
	t.Helper()
	producer := c.start(t, "produce", broker, options...)
	producer.send(records)
	producer.finish()
}

// startConsumer joins the group that is named like the test's topic.
func (c client) startConsumer(t *testing.T, broker string, count int, options ...string) *driver {
	t.Helper()
	return c.start(t, "consume", broker, append([]string{"group=" + topic(t), fmt.Sprint("count=", count)}, options...)...)
}

// requireReads requires that the group's next records are want, which is sorted by partition.
func (c client) requireReads(t *testing.T, broker string, want []line.Record, options ...string) {
	t.Helper()
	got := c.startConsumer(t, broker, len(want), options...).finish()
	partition := func(text string) string { return strings.Split(text, ",")[0] }
	slices.SortStableFunc(got, func(a, b string) int { return strings.Compare(partition(a), partition(b)) })
	requireLines(t, c.view(want), got, c.name)
}
