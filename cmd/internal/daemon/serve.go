package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/logd-io/logd/internal/clients/cli"
)

// Process is the server that a command opens and runs: a node, a proxy or a mirror.
type Process interface {
	Run(ctx context.Context) error // blocks until ctx ends, and then drains
	Close() error
}

// ReadinessReporter is a Process that knows whether it can serve.
type ReadinessReporter interface {
	NotReady() []string // the reasons why it cannot serve, if any. It does not block
	// Follow calls f at once, and again whenever NotReady may have changed. It blocks until ctx
	// ends.
	Follow(ctx context.Context, f func())
}

// Service is a process with the information that Serve needs.
type Service struct {
	Title string
	Facts []cli.Fact
	Process
	// Reload applies the settings that may change while the process runs, and reads the files
	// that the configuration names again. If it fails, nothing changes. Serve calls it after
	// SIGHUP. Nil: nothing may change.
	Reload       func() error
	DrainTimeout time.Duration // the configured time limit of a drain
	// If StartedWhenReady is set, the service counts as started only when it can serve, and the service manager delays
	// dependent services until then. Otherwise the service counts as started when it listens.
	StartedWhenReady bool
	// FactsWhenReady delays the title and the facts until a ReadinessReporter can serve, so that they follow the log of its start.
	FactsWhenReady bool
}

// RunAgent opens a service and serves it, with the runtime tuned for a server. If opening fails and ctx has ended,
// RunAgent returns nil, since the process was told to stop during its start. A SIGHUP during the start takes effect
// after the start.
func RunAgent(ctx context.Context, env cli.Env, open func() (Service, error)) error {
	// Catch SIGHUP before open, which can take minutes. By default the signal ends the process.
	hangups := catchHangups()
	defer signal.Stop(hangups)
	defer TuneRuntime()()
	s, err := open()
	if err != nil && ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	return serve(ctx, env, s, hangups)
}

// Serve prints the facts, runs the process until it ends, and closes it. SIGHUP makes the process
// reload. If there is a service manager, Serve tells it about the start, reloads and the end, and
// about the state of a ReadinessReporter process.
func Serve(ctx context.Context, env cli.Env, s Service) error {
	return serve(ctx, env, s, catchHangups())
}

func serve(ctx context.Context, env cli.Env, s Service, hangups chan os.Signal) error {
	n := newNotifier(env)
	defer onHangup(env, n, hangups, s.Reload)()
	writeFacts := sync.OnceValue(func() error { return cli.WriteFacts(env.Stdout, s.Title, s.Facts) })
	if !s.FactsWhenReady {
		if err := writeFacts(); err != nil {
			return errors.Join(err, s.Close())
		}
	}
	stopReporting := reportReadiness(n, s, func() { _ = writeFacts() }) // a closed stdout does not stop a running server
	defer stopReporting()
	defer n.watchdog(watchdogInterval(env), func() {
		if p, ok := s.Process.(ReadinessReporter); ok {
			p.NotReady()
		}
	})()
	// Report this once, and before Serve returns, even if the process ends at once.
	draining := sync.OnceFunc(func() {
		fmt.Fprintln(env.Stderr, "==> Draining; a second signal stops at once")
		n.sendStopping(s.DrainTimeout, nil)
	})
	stop := context.AfterFunc(ctx, draining)
	defer stop()
	err := s.Run(ctx)
	if ctx.Err() != nil {
		draining()
	} else {
		n.sendStopping(s.DrainTimeout, err)
	}
	return errors.Join(err, s.Close())
}

// reportReadiness tells the service manager about the state of the process until the caller calls the
// returned function. It calls onReady whenever it finds the process ready.
func reportReadiness(n *notifier, s Service, onReady func()) (stop func()) {
	p, ok := s.Process.(ReadinessReporter)
	if !ok {
		n.setState(true, nil)
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { // stop ends it and waits for it
		defer close(done)
		p.Follow(ctx, func() {
			reasons := p.NotReady()
			n.setState(!s.StartedWhenReady || len(reasons) == 0, reasons)
			if len(reasons) == 0 {
				onReady()
			}
		})
	}()
	return func() {
		cancel()
		<-done
	}
}

// UntilTerminalCloses returns a context that also ends when the terminal of standard error is closed. A server that
// takes SIGHUP for a reload would otherwise keep running unseen.
func UntilTerminalCloses(ctx context.Context, env cli.Env) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if !env.Terminal {
		return ctx, cancel
	}
	hangups := catchHangups()
	go func() { // ends with ctx
		defer signal.Stop(hangups)
		for {
			select {
			case <-hangups:
				if !term.IsTerminal(syscall.Stderr) {
					cancel()
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return ctx, cancel
}

// catchHangups returns a channel that gets SIGHUP, which then does not end the process.
func catchHangups() chan os.Signal {
	hangups := make(chan os.Signal, 1) // capacity 1: a second signal during the first adds nothing
	signal.Notify(hangups, syscall.SIGHUP)
	return hangups
}

// onHangup calls reload after each SIGHUP. Without reload, SIGHUP does nothing, and does not end
// the process. The returned function restores the default.
func onHangup(env cli.Env, n *notifier, hangups chan os.Signal, reload func() error) func() {
	done := make(chan struct{})
	go func() { // ends when the channel is closed; the returned function waits for it
		defer close(done)
		for range hangups {
			n.reload(func() {
				if reload == nil {
					fmt.Fprintln(env.Stderr, "==> SIGHUP: nothing can be changed while running")
					return
				}
				fmt.Fprintln(env.Stderr, "==> SIGHUP: reading the configuration and the files it names again")
				if err := reload(); err != nil {
					fmt.Fprintf(env.Stderr, "==> Nothing was changed: %v\n", err)
				}
			})
		}
	}()
	return func() {
		// Stop comes first, since a signal for a closed channel would panic.
		signal.Stop(hangups)
		close(hangups)
		<-done
	}
}
