package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// DuplicateSignalWindow is the time after a first signal in which further signals count as duplicates of it. Duplicates
// occur because timeout(1) sends its signal both to the process and to its process group.
const DuplicateSignalWindow = 100 * time.Millisecond

// Signals returns a context that ends at the first SIGINT or SIGTERM, so that the process drains. Once
// DuplicateSignalWindow has passed since that signal, signals have their default effect again: a second one ends the
// process at once. The returned function releases the resources.
func Signals(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, stop := signal.NotifyContext(parent, syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, func() { time.AfterFunc(DuplicateSignalWindow, stop) })
	return ctx, stop
}

// ResetSignals restores the default effect of SIGINT, SIGTERM and SIGHUP, so that the next one ends
// the process at once. A command calls it when it begins to stop for another reason than a
// signal.
func ResetSignals() { signal.Reset(os.Interrupt, syscall.SIGTERM, syscall.SIGHUP) }

// SurviveClosedPipes makes a write to standard output or error fail if the reader has gone. By default
// such a write ends a Go program. Child processes keep the default.
func SurviveClosedPipes() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
