package cli

import (
	"context"
	"io"
	"os"
	"time"

	"github.com/logd-io/logd/internal/process/telemetry"
)

// flushTimeout is how long an exiting process waits for its buffered output to be written.
const flushTimeout = 2 * time.Second

// detach returns a copy of env whose Stdout and Stderr never block. The process also survives if the reader of either
// one exits. The returned function writes the remaining lines, and waits at most flushTimeout.
func detach(env Env) (Env, func()) {
	SurviveClosedPipes()
	same := isSameFile(env.Stdout, env.Stderr)
	if file := unblockStderr(env); file != nil {
		env.Stderr = file
	}
	stderr := telemetry.NewOutput(env.Stderr)
	stdout := stderr
	if !same {
		stdout = telemetry.NewOutput(env.Stdout)
	}
	env.Stdout = stdout
	env.Stderr = stderr
	return env, func() {
		ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
		defer cancel()
		stdout.Close(ctx)
		stderr.Close(ctx)
	}
}

// isSameFile returns whether a and b are the same file, in which lines have to keep their order.
func isSameFile(a, b io.Writer) bool {
	fa, aFile := a.(*os.File)
	fb, bFile := b.(*os.File)
	if !aFile || !bFile {
		return false
	}
	sa, errA := fa.Stat()
	sb, errB := fb.Stat()
	return errA == nil && errB == nil && os.SameFile(sa, sb)
}
