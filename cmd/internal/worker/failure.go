package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// judge reports an error of handle, and returns the error that tells client.Queue.Work what to do with the record.
// ctx ends when the worker begins to stop.
func (w *worker) judge(ctx context.Context, d *logv1.Delivery, err error) error {
	failed, hasRun := errors.AsType[*runError](err)
	if !hasRun {
		// The command has not started, so the record must not lose an attempt.
		return client.ErrRelease
	}
	note := ""
	switch code, hasExited := failed.exitCode(); {
	case hasExited && slices.Contains(w.GiveUpCodes, code):
		err = fmt.Errorf("%w: %w", client.ErrGiveUp, err)
		note = "; it is not retried (-give-up-code)"
	case awaitShutdown(ctx, failed):
		// Otherwise a few restarts of the worker would make a dead letter of a good record.
		err = client.ErrRelease
		note = "; released, since the worker is stopping"
	default:
		defer w.noteFailure()
	}
	job := fmt.Sprintf("offset %d", d.GetRecord().GetOffset())
	if d.Partition != nil {
		job += fmt.Sprintf(" of partition %d", d.GetPartition())
	}
	w.Warnf("%s, attempt %d: %v%s", job, d.GetAttempt(), failed.cause, note)
	return err
}

// awaitShutdown reports whether a command has failed because the worker stops. It waits up to shutdownLag to find out.
func awaitShutdown(ctx context.Context, failed *runError) bool {
	code, hasExited := failed.exitCode()
	if !hasExited {
		return errors.Is(failed.cause, errKilled)
	}
	return wait.Sleep(ctx, shutdownLag(code)) != nil
}

// shutdownLag returns how long after a command's exit a signal to the worker counts as the same shutdown. A service manager
// signals the processes in any order, and a command that handles its signal may exit with any code.
func shutdownLag(exitCode int) time.Duration {
	switch syscall.Signal(exitCode - signalExitBase) {
	case syscall.SIGTERM, syscall.SIGINT:
		return 2 * time.Second
	default:
		return cli.DuplicateSignalWindow
	}
}

// brokenAfter is the number of failures in a row from which client.Queue.Work backs off.
const brokenAfter = 10

func (w *worker) noteFailure() {
	if w.failures.Add(1) == brokenAfter {
		w.Warnf("%d commands in a row have failed: this worker backs off until one succeeds, and leaves records to healthy workers", brokenAfter)
	}
}

func (w *worker) noteSuccess() {
	if w.failures.Swap(0) >= brokenAfter {
		w.Warnf("a command has succeeded: this worker resumes its full rate")
	}
}
