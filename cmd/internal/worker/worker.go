// Package worker runs a program for each record of a queue. The exit code decides between an ack, a retry and a dead letter.
package worker

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// Options says which program runs for the records of which queue.
type Options struct {
	Queue       record.Consumer
	Program     Program
	Environ     []string      // what the program inherits
	Jobs        int           // how many programs run at a time, 1 to MaxJobs
	Backoff     time.Duration // from a record's first failure to its next attempt; 0: the queue's backoff
	GiveUpCodes []int         // the exit codes that make a record a dead letter at once
	Warnf       func(format string, args ...any)
}

const (
	// MaxJobs is the most programs that may run at a time.
	MaxJobs = 10000
	// reportInterval is the time after which a lasting problem is reported again.
	reportInterval = time.Minute
	// killGracePeriod is how long the failures of killed commands may take to reach the leader.
	killGracePeriod = 2 * time.Second
)

var (
	errKilled       = errors.New("killed by a second signal to logd work")
	errOutputClosed = errors.New("the standard output is closed")
)

// worker is the state of Run.
type worker struct {
	Options
	failures atomic.Int64 // failed attempts since the last success

	mu            sync.Mutex
	lastProblem   string    // the last problem reported; guarded by mu
	lastProblemAt time.Time // guarded by mu
}

// Run handles records until ctx ends, and then waits for the running programs. The caller ends ctx at the first SIGINT
// or SIGTERM; at the second, Run kills the programs.
func Run(ctx context.Context, connect *cli.Connect, o Options) error {
	if err := o.Program.check(); err != nil {
		return err
	}
	w := &worker{Options: o}
	leader, err := connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	// SIGPIPE would end the worker in the middle of its jobs.
	cli.SurviveClosedPipes()
	receiveCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	// The commands do not run under ctx, which ends at the first signal: they may finish.
	runCtx, release := w.untilSecondSignal(leader)
	defer release()

	options := client.WorkOptions{Workers: o.Jobs, Backoff: o.Backoff, OnError: w.report}
	// A command continues when its lease is lost: it may be half done, and its success still counts.
	err = leader.Topic(w.Queue.Topic).Queue(w.Queue.Name).Work(receiveCtx, options, func(_ context.Context, d *logv1.Delivery) error {
		err := w.handle(runCtx, receiveCtx.Done(), d)
		if err == nil {
			w.noteSuccess()
			return nil
		}
		if isClosedPipe(w.Program.Stdout) {
			stop(errOutputClosed) // all further records would fail too
		}
		return w.judge(receiveCtx, d, err)
	})
	switch {
	case runCtx.Err() != nil:
		return errors.New("the running commands were killed; their records will be redelivered")
	case !errors.Is(err, context.Canceled):
		return err
	case ctx.Err() == nil:
		return context.Cause(receiveCtx)
	}
	return nil
}

// untilSecondSignal returns a context that ends at the second SIGINT or SIGTERM. It closes conn when killGracePeriod
// has passed since that signal.
func (w *worker) untilSecondSignal(conn io.Closer) (_ context.Context, release func()) {
	ctx, kill := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 2) // capacity for the first and the second signal
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		if awaitFirstSignal(signals) {
			w.Warnf("finishing the running commands; a second signal kills them")
		}
		if _, ok := <-signals; ok {
			kill(errKilled)
			cli.ResetSignals()
			defer time.AfterFunc(killGracePeriod, func() { _ = conn.Close() }).Stop()
			<-signals
		}
	})
	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		watcher.Wait()
		kill(nil)
	}
}

// awaitFirstSignal waits for a signal, and then discards further signals for cli.DuplicateSignalWindow. It returns
// false if the channel is closed before that time is over.
func awaitFirstSignal(signals <-chan os.Signal) bool {
	_, ok := <-signals
	timer := time.NewTimer(cli.DuplicateSignalWindow)
	defer timer.Stop()
	for ok {
		select {
		case _, ok = <-signals:
		case <-timer.C:
			return true
		}
	}
	return false
}

// handle runs the command for a record. If the command cannot be started, handle keeps the record and retries until
// the stopping channel is closed. Such a failure is not the record's fault, and the next record would fail too.
func (w *worker) handle(ctx context.Context, stopping <-chan struct{}, d *logv1.Delivery) error {
	environ := RecordEnviron(w.Environ, w.Queue, d)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		err := w.Program.run(ctx, environ, d.GetRecord().GetValue())
		if _, hasRun := errors.AsType[*runError](err); hasRun || err == nil {
			return err
		}
		w.report(err)
		select {
		case <-tick.C:
		case <-stopping:
			return err
		}
	}
}

// report prints an error that does not stop the worker. It prints the same error twice in a row only after
// reportInterval has passed.
func (w *worker) report(err error) {
	if info, _ := apierr.From(err); info.Reason == apierr.ReasonNotLeader && info.Metadata[apierr.KeyAddress] != "" {
		return // the next call goes to the leader
	}
	problem := cli.Explain(err).Error()
	if !errors.Is(err, client.ErrLeaseLost) {
		problem = "waiting: " + problem
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if problem != w.lastProblem || time.Since(w.lastProblemAt) >= reportInterval {
		w.lastProblem = problem
		w.lastProblemAt = time.Now()
		w.Warnf("%s", problem)
	}
}
