package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// traceFile has all events of one simulation and the nodes' logs. A seed does not repeat the scheduling of goroutines, so
// the file may be the only evidence of a bug. It has no buffer, since a panic in a node would lose that.
type traceFile struct {
	*os.File
	begin time.Time // virtual

	mu  sync.Mutex
	err error // of the first failed write; guarded by mu
}

// newTraceFile creates a file in the directory SIM_TRACES, or else in logd-sim-<uid> of the temporary directory.
func newTraceFile(t *testing.T, seed uint64) *traceFile {
	dir := cmp.Or(os.Getenv("SIM_TRACES"), filepath.Join(os.TempDir(), fmt.Sprint("logd-sim-", os.Getuid())))
	require.NoError(t, os.MkdirAll(dir, 0o750))
	f, err := os.CreateTemp(dir, fmt.Sprintf("seed-%d-*.txt", seed))
	require.NoError(t, err)
	return &traceFile{File: f}
}

// printf adds a line. It does nothing if f is nil.
func (f *traceFile) printf(node, format string, args ...any) {
	if f == nil {
		return
	}
	line := event{at: time.Since(f.begin), node: node, what: fmt.Sprintf(format, args...)}.String()
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		_, f.err = f.WriteString(line)
	}
}

func (f *traceFile) logger(node string) hclog.Logger {
	if f == nil {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, DisableTime: true, Output: tracedLog{f, node}})
}

// tracedLog adds a node's log to the trace.
type tracedLog struct {
	file *traceFile
	node string
}

func (l tracedLog) Write(line []byte) (int, error) {
	l.file.printf(l.node, "%s", bytes.TrimSpace(line))
	return len(line), nil
}

// finish ends the file with the violation, and returns its path. Without a violation, it removes the file.
func (f *traceFile) finish(t *testing.T, found *violation) (path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if found == nil {
		require.NoError(t, f.Close())
		require.NoError(t, os.Remove(f.Name()))
		return ""
	}
	_, writeErr := fmt.Fprintln(f.File, found)
	closeErr := f.Close()
	if err := cmp.Or(f.err, writeErr, closeErr); err != nil {
		t.Errorf("the trace is incomplete: %v", err)
	}
	return f.Name()
}

// deleteYoungRecords does what a bug in retention would: it raises the floor of an age past a record that has not reached it.
func (w *world) deleteYoungRecords() {
	config := record.TopicConfig{RetainAge: time.Hour}
	for w.pause(100 * time.Millisecond) {
		if n := w.leader(); n != nil && w.o.committed() > 0 {
			if e := n.engine(); e != nil {
				e.Raft.Apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: record.DefaultTopic, Config: config, Fields: record.SetsRetainAge}), 0)
				e.Raft.Apply(entry.SetFloors([]entry.Floor{{Age: time.Hour, Position: record.Position(w.o.committed())}}), 0)
			}
		}
	}
}

func TestATraceExplainsItsViolation(t *testing.T) {
	t.Setenv("SIM_TRACES", t.TempDir())
	res := simulate(t, simOptions{seed: 1, length: time.Minute, packs: true, configureHost: func(h *simHost) {
		if h.id != simID(1, 1) {
			return
		}
		h.w.wg.Go(func() {
			h.w.pause(100 * time.Millisecond)
			h.kill()
			h.start()
			h.w.deleteYoungRecords()
		})
	}})
	require.NotNil(t, res.found)
	require.Contains(t, res.report(1), "trace: "+res.trace)
	const deletion = `entry \d+ deletes the offsets .* in topic default \(age 1h0m0s.* old\n`
	require.Regexp(t, deletion, res.tail)

	trace, err := os.ReadFile(res.trace)
	require.NoError(t, err)
	before, after, _ := bytes.Cut(trace, []byte("VIOLATION"))
	for _, line := range []string{
		`has faults for 1m0s.*seed:1 `, `n2\S+ +has clock skew`, `n1\S+ +is killed`, `leader in term \d`, `n\d\S+ +\[INFO\]`,
		`entry \d+: batch .* for default at offset 0`, `set topic default to age 1h`, `entry \d+ of term \d+: floors.*1h0m0s`, deletion,
	} {
		require.Regexp(t, line, string(before))
	}
	for _, line := range []string{`model +topic default \(age 1h`, `ends with .*AppliedIndex`, `violated "` + ruleRetained + `": entry.*\n$`} {
		require.Regexp(t, line, string(after))
	}
}

func TestAPassingSeedLeavesNoTrace(t *testing.T) {
	suite.Join(t, "heavy")
	dir := t.TempDir()
	t.Setenv("SIM_TRACES", dir)
	simulate(t, simOptions{seed: 1, length: time.Second}).require(t, 1)
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}
