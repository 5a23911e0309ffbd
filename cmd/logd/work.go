package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/settings/defaults"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

func workCommand() cli.Command {
	return cli.Command{
		Name:     "work",
		Synopsis: "Run a command for each record of a queue",
		Args:     "-- <path> [argument...]",
		Long: `Runs a command for each record of a queue, with the value on its standard input, and keeps the
record's lease meanwhile. With exit code 0 the record is done. Otherwise it comes again after
-backoff, and finally becomes a dead letter with the end of the standard error as its reason.
After a crash or a change of leader, a record may run twice.

The command's environment has these variables, each with LOGD_RECORD_ before its name:

  TOPIC, QUEUE, OFFSET, TIME
  ATTEMPT      1 for the first
  RECEIPT      the "done" for a produce that appends the output exactly once
  KEY_BASE64   the key
  KEY          the key as it is; omitted if it has a zero byte
  HEADERS      a JSON list, as in 'logd consume -format json'
  OMITTED      the names of the variables that are left out, as is any over 32 KiB

logd work waits for its server and its topic. -address is a proxy or any node. After a first
SIGINT or SIGTERM it lets the running commands finish; a second one kills them.`,
		Examples: `work -topic orders -queue mail -j 4 -- ./send.sh
work -topic orders -queue thumbnails -max-time 5m -- python3 resize.py`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			w := &worker{connect: cli.ConnectFlags(fs, env, cli.Sidecar), name: queueKind}
			topic := topicFlag(fs, "`topic` of the queue")
			fs.StringVar(&w.name.Name, "queue", "", "`name` of the queue. A new one begins at the topic's lowest offset")
			fs.IntVar(&w.options.Workers, "j", 1, "`number` of commands that run at a time. Default: 1")
			fs.DurationVar(&w.options.Backoff, "backoff", defaults.WorkBackoff, "`duration` from a record's first failure to its next attempt. It doubles, up to 10m. Default: 1s")
			fs.DurationVar(&w.program.maxTime, "max-time", 0, "`duration` after which a command is killed and its attempt has failed. Default: no limit")
			return func(ctx context.Context, args []string) error {
				w.name.Topic, w.environ = topic.String(), env.Environ
				w.program.args, w.program.stdout, w.program.stderr = args, env.Stdout, env.Stderr
				if err := w.check(); err != nil {
					return err
				}
				return w.run(ctx)
			}
		},
	}
}

const (
	// maxJobs is the most records that a queue can have in flight.
	maxJobs = 10000
	// reportInterval is the time after which a lasting problem is reported again.
	reportInterval = time.Minute
	// killGracePeriod is how long the failures of killed commands may take to reach the leader.
	killGracePeriod = 2 * time.Second
)

var (
	errKilled       = errors.New("killed by a second signal to logd work")
	errOutputClosed = errors.New("the standard output is closed")
)

// worker implements the command logd work.
type worker struct {
	connect *cli.Connect
	name    record.Consumer
	options client.WorkOptions
	environ []string
	program program

	mu            sync.Mutex
	lastProblem   string    // the last problem reported; guarded by mu
	lastProblemAt time.Time // guarded by mu
}

func (w *worker) check() error {
	switch {
	case w.name.Name == "":
		return cli.Usagef("name the queue with -queue")
	case len(w.program.args) == 0:
		return cli.Usagef("give the command to run, after --")
	case w.options.Workers < 1 || w.options.Workers > maxJobs:
		return cli.Usagef("-j %d: write 1 to %d", w.options.Workers, maxJobs)
	}
	if err := checkConsumer(w.name); err != nil {
		return err
	}
	return w.program.check()
}

func (w *worker) run(ctx context.Context) error {
	leader, err := w.connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	cli.SurviveClosedPipes()
	receiveCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	runCtx, release := w.untilSecondSignal(leader)
	defer release()

	w.options.Backoff, w.options.OnError = max(w.options.Backoff, 1), w.report // 0 would mean the default
	// A command goes on when its lease is lost: it may be half done, and its success still counts.
	err = leader.Topic(w.name.Topic).Queue(w.name.Name).Work(receiveCtx, w.options, func(_ context.Context, d *logv1.Delivery) error {
		err := w.handle(runCtx, receiveCtx.Done(), d)
		if err != nil && isClosedPipe(w.program.stdout) {
			stop(errOutputClosed) // all further records would fail too
		}
		return err
	})
	switch {
	case runCtx.Err() != nil:
		return errors.New("the running commands were killed; their attempts count as failed")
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
	signals := make(chan os.Signal, 2) // room for the first and the second signal
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		if awaitFirstSignal(signals) {
			w.logf("finishing the running commands; a second signal kills them")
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
	environ := recordEnviron(w.environ, w.name, d)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		err := w.program.run(ctx, environ, d.GetRecord().GetValue())
		if failed, ok := errors.AsType[*runError](err); ok {
			w.logf("offset %d, attempt %d: %v", d.GetRecord().GetOffset(), d.GetAttempt(), failed.cause)
			return err
		} else if err == nil {
			return nil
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
		w.lastProblem, w.lastProblemAt = problem, time.Now()
		w.logf("%s", problem)
	}
}

func (w *worker) logf(format string, args ...any) {
	fmt.Fprintf(w.program.stderr, "logd: "+format+"\n", args...)
}
