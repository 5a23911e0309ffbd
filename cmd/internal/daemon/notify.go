package daemon

import (
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/logd-io/logd/internal/clients/cli"
)

// notifier tells the service manager that started this process about its state, as sd_notify(3)
// of systemd does: it sends datagrams with VARIABLE=value lines to the socket in NOTIFY_SOCKET.
// Without that variable, it does nothing.
type notifier struct {
	write  func(message string) error // nil: there is no service manager
	stderr io.Writer

	mu       sync.Mutex
	ready    bool   // READY=1 was sent; guarded by mu
	stopping bool   // STOPPING=1 was sent, and is the last message; guarded by mu
	status   string // the last STATUS; guarded by mu
	failed   bool   // a message could not be sent, which is reported once; guarded by mu
}

func newNotifier(env cli.Env) *notifier {
	n := &notifier{stderr: env.Stderr}
	// "@" stands for an abstract socket, as in package net. Other kinds of address (vsock) are ignored: they are meant
	// for a virtual machine as a whole, not for the processes in it.
	if socket := env.Getenv("NOTIFY_SOCKET"); strings.HasPrefix(socket, "/") || strings.HasPrefix(socket, "@") {
		n.write = func(message string) error { return sendDatagram(socket, message) }
	}
	return n
}

// datagramTimeout is how long a service manager that does not read may delay this process.
const datagramTimeout = time.Second

func sendDatagram(socket, message string) error {
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetWriteDeadline(time.Now().Add(datagramTimeout)); err != nil {
		return err
	}
	_, err = io.WriteString(conn, message)
	return err
}

// send sends a message. The caller holds mu.
func (n *notifier) send(lines ...string) {
	if n.write == nil || n.stopping {
		return
	}
	if err := n.write(strings.Join(lines, "\n")); err != nil && !n.failed {
		n.failed = true
		fmt.Fprintf(n.stderr, "==> Cannot notify the service manager: %v\n", err)
	}
}

// statusLine returns the STATUS= line for text. It replaces line breaks and other control characters with spaces.
func statusLine(text string) string {
	return "STATUS=" + strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text)
}

const (
	extendInterval = 10 * time.Second
	extendBy       = 30 * time.Second
)

func extendLine(by time.Duration) string {
	return "EXTEND_TIMEOUT_USEC=" + strconv.FormatInt(by.Microseconds(), 10)
}

// ExtendStartTimeout keeps extending the service manager's start timeout, until the caller calls the returned function.
// Otherwise reading a large log could exceed that timeout. A process that hangs sends no extensions, so the timeout
// still applies to it.
func ExtendStartTimeout(env cli.Env, status string) (stop func()) {
	return newNotifier(env).extendStartTimeout(status)
}

func (n *notifier) extendStartTimeout(status string) (stop func()) {
	if n.write == nil {
		return func() {}
	}
	sendExtension := func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.send(statusLine(status), extendLine(extendBy))
	}
	sendExtension()
	return cli.RunEvery(extendInterval, sendExtension)
}

// setState reports whether the process can serve and, if not, why. If serving is set, the process
// counts as started.
func (n *notifier) setState(serving bool, reasons []string) {
	status := "ready"
	if len(reasons) > 0 {
		status = strings.Join(reasons, "; ")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var lines []string
	if serving && !n.ready {
		n.ready = true
		lines = append(lines, "READY=1")
	}
	if status != n.status {
		n.status = status
		lines = append(lines, statusLine(status))
	}
	if len(lines) > 0 {
		n.send(lines...)
	}
}

// reload calls f to reload the configuration, and notifies the service manager before and after. It sends nothing
// until the process counts as started, since the manager would take the reload's READY=1 for the end of the start.
func (n *notifier) reload(f func()) {
	n.mu.Lock()
	report := n.ready
	if report {
		n.send("RELOADING=1", "MONOTONIC_USEC="+strconv.FormatInt(monotonic().Microseconds(), 10))
	}
	n.mu.Unlock()
	f()
	n.mu.Lock()
	defer n.mu.Unlock()
	if report {
		n.send("READY=1", statusLine(n.status))
	}
}

// exitTimeout is how long the process may take to exit after the drain.
const exitTimeout = 15 * time.Second

// sendStopping reports that the process is stopping, and how long that may take. err is the failure that stops it, or
// nil if the process was told to stop.
func (n *notifier) sendStopping(drain time.Duration, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	status := "draining"
	if err != nil {
		status = err.Error()
	}
	n.send("STOPPING=1", statusLine(status), extendLine(drain+exitTimeout))
	n.stopping = true
}

// watchdogInterval returns how often the service manager expects a sign of life, or 0 if it expects
// none.
func watchdogInterval(env cli.Env) time.Duration {
	usec, err := strconv.ParseInt(env.Getenv("WATCHDOG_USEC"), 10, 64)
	if err != nil || usec <= 0 {
		return 0
	}
	if pid := env.Getenv("WATCHDOG_PID"); pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return 0
	}
	return max(time.Duration(usec)*time.Microsecond/2, time.Millisecond)
}

// watchdog sends WATCHDOG=1 at intervals, if the service manager expects that. It calls checkAlive before each
// message, so the messages stop if that call hangs.
func (n *notifier) watchdog(period time.Duration, checkAlive func()) (stop func()) {
	if n.write == nil || period == 0 {
		return func() {}
	}
	return cli.RunEvery(period, func() {
		checkAlive()
		n.mu.Lock()
		defer n.mu.Unlock()
		n.send("WATCHDOG=1")
	})
}
