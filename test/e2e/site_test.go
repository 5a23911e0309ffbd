package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
)

// site runs a runbook from its first line to its last. Its machines are folders and loopback addresses, so it
// needs no root. A block `sh node1 node2` runs on those machines, one after the other. The operator's machine
// has no address. Commands run as written, with these exceptions:
//
//   - /etc/logd, /etc/logproxy and /var/lib/logd are below the machine's folder, in
//     commands and in the configuration files that scp copies;
//   - name.example.net and 127.0.0.1 are the machine's loopback address;
//   - scp copies locally, and the test emulates systemctl and journalctl for the units in
//     deploy/systemd, since it cannot use systemd itself;
//   - node2.1a2b3c4d stands for the current id of node2.
//
// The machine names may be followed by `until` or `fails`. With `until`, the block is repeated until its output
// matches the `text` block after it. With `fails`, it must fail. A `text` block is the expected output of the block
// before it: each of its lines, in that order, where … matches anything. A comment <!-- test: … --> causes an event
// that the operator does not type; see applyDirective.
type site struct {
	t            *testing.T
	ctx          context.Context
	doc          string
	dir          string // contains one folder per machine, named after it
	shims        string
	subnet       *harness.Subnet
	hostNumbers  map[string]int // the last byte of each machine's address
	env          map[string][]string
	services     map[string]*harness.Process // by machine
	supervisors  sync.Map                    // by machine: the func that stops supervising its service
	readySignals map[string]chan struct{}    // by machine; capacity 1: the service has said READY=1
	exports      map[string]string           // by machine
}

func newSite(t *testing.T, doc string, limit time.Duration) *site {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), limit, errors.New("the test took too long"))
	t.Cleanup(cancel)
	s := &site{
		t: t, ctx: ctx, doc: doc, dir: t.TempDir(), hostNumbers: map[string]int{"proxy1": 101},
		env: map[string][]string{}, services: map[string]*harness.Process{}, readySignals: map[string]chan struct{}{}, exports: map[string]string{},
	}
	for i := 1; i <= 5; i++ {
		s.hostNumbers[fmt.Sprintf("node%d", i)] = i
	}
	var err error
	s.subnet, err = harness.ReserveSubnet()
	require.NoError(t, err)
	t.Cleanup(s.subnet.Close)
	s.shims = filepath.Join(s.dir, "shims")
	require.NoError(t, os.MkdirAll(s.shims, 0o700))
	if _, err := exec.LookPath("curl"); err != nil {
		self, err := os.Executable()
		require.NoError(t, err)
		require.NoError(t, os.Symlink(self, filepath.Join(s.shims, "curl"))) // see TestMain
	}
	s.writeSCPShim()
	s.createMachine("operator")
	examples, err := filepath.Abs(filepath.Join(repo, "examples"))
	require.NoError(t, err)
	require.NoError(t, os.Symlink(examples, filepath.Join(s.dir, "operator", "examples")))
	for name := range s.hostNumbers {
		s.createMachine(name)
	}
	t.Cleanup(s.close)
	return s
}

// createMachine makes an empty machine.
func (s *site) createMachine(name string) {
	s.t.Helper()
	for _, dir := range []string{"etc/logd", "etc/logproxy", "var/lib/logd"} {
		require.NoError(s.t, os.MkdirAll(filepath.Join(s.dir, name, dir), 0o700))
	}
	if s.hostNumbers[name] > 100 {
		s.env[name] = []string{"LOGPROXY_ADMIN_ADDRESS=" + s.address(name) + ":8412", "LOGD_ADDR=" + s.address(name) + ":8410"}
	}
	if s.hostNumbers[name] > 0 && s.hostNumbers[name] <= 100 {
		s.env[name] = []string{"LOGD_RAFT_HEARTBEAT_TIMEOUT=1s"} // with the default, a busy machine causes elections
	}
}

func (s *site) address(name string) string {
	return s.subnet.Host(s.hostNumbers[name])
}

// writeSCPShim writes the stand-in for scp, which knows the machines' addresses.
func (s *site) writeSCPShim() {
	s.t.Helper()
	script := `#!/bin/sh
set -eu
for to; do :; done
host=${to%%.*}
case $to in *.example.net:/*) ;; *) echo "scp: where is $to?" >&2; exit 1 ;; esac
root=` + s.dir + `/$host
last=$#; i=1; set -- "$@"
while [ $i -lt $last ]; do from=$1; shift; set -- "$@" "$from"; i=$((i+1)); done
shift
cp "$@" "$root${to#*:}"
case $host in
`
	for name := range s.hostNumbers {
		script += name + ") own=" + s.address(name) + " ;;\n"
	}
	script += `esac
find "$root/etc" -name '*.hcl' -exec sed -i -e "s#\"/etc/#\"$root/etc/#; s#\"/var/lib/#\"$root/var/lib/#; s#\"0\.0\.0\.0#\"$own#; s#\"127\.0\.0\.1#\"$own#"`
	for name := range s.hostNumbers {
		script += fmt.Sprintf(` -e 's#"%s\.example\.net#"%s#g'`, name, s.address(name))
	}
	script += " {} +\n"
	require.NoError(s.t, os.WriteFile(filepath.Join(s.shims, "scp"), []byte(script), 0o700))
}

func (s *site) close() {
	for name, p := range s.services {
		s.kill(name)
		if s.t.Failed() {
			s.t.Logf("the end of the log on %s:\n%s", name, p.Tail(30))
		}
		requireNoRace(s.t, p)
	}
}

var (
	hostPort          = regexp.MustCompile(`\b(node[0-9]|proxy[0-9])\.example\.net:([0-9]+)`)
	folders           = regexp.MustCompile(`(^|[\s"'=])(/etc/logd|/etc/logproxy|/var/lib/logd)\b`)
	exampleID         = regexp.MustCompile(`\b(node[0-9])\.1a2b3c4d\b`)
	systemctlCommand  = regexp.MustCompile(`^systemctl (start|stop|restart|reload) (logd|logd-serve|logproxy)$`)
	journalctlCommand = regexp.MustCompile(`^journalctl -u (?:logd|logproxy) -n ([0-9]+)$`)
	execStartLine     = regexp.MustCompile(`(?m)^ExecStart=/usr/bin/(\S+) (.*)$`)
	restartSecLine    = regexp.MustCompile(`(?m)^RestartSec=([0-9]+)$`)
)

// localize rewrites a command for one of the document's machines so that it runs on this machine.
func (s *site) localize(host, line string) string {
	line = hostPort.ReplaceAllStringFunc(line, func(m string) string {
		parts := hostPort.FindStringSubmatch(m)
		return s.address(parts[1]) + ":" + parts[2]
	})
	line = folders.ReplaceAllString(line, "${1}"+filepath.Join(s.dir, host)+"${2}")
	if s.hostNumbers[host] > 0 {
		line = strings.ReplaceAll(line, "127.0.0.1:", s.address(host)+":")
	}
	return exampleID.ReplaceAllStringFunc(line, func(m string) string {
		name := strings.TrimSuffix(m, ".1a2b3c4d")
		return s.id(name)
	})
}

// id returns the cluster's id for the node with that name.
func (s *site) id(name string) (id string) {
	s.t.Helper()
	s.until("the id of "+name, func() error {
		for other, p := range s.services {
			if !p.IsRunning() || s.hostNumbers[other] > 100 {
				continue
			}
			for _, p := range s.peers(other) {
				if strings.HasPrefix(p.ID, name+".") {
					id = p.ID
					return nil
				}
			}
		}
		return errors.New("no running node lists that name")
	})
	return id
}

// listedPeer is a node in the output of list-peers.
type listedPeer struct {
	ID     string `json:"id"`
	Leader bool   `json:"leader"`
}

// peers returns the nodes that the asked node lists, or nil if it does not answer.
func (s *site) peers(asked string) (peers []listedPeer) {
	s.t.Helper()
	out, err := s.shell("operator", "logd operator raft list-peers -format json -timeout 5s -address "+s.address(asked)+":8400")
	if err != nil || json.Unmarshal([]byte(out), &peers) != nil {
		return nil
	}
	return peers
}

// awaitOtherLeader waits until every running node reports a leader other than the node with that id.
func (s *site) awaitOtherLeader(id string) {
	s.t.Helper()
	s.until("a leader that is not "+id, func() error {
		for name, p := range s.services {
			if !p.IsRunning() || s.hostNumbers[name] > 100 {
				continue
			}
			if !slices.ContainsFunc(s.peers(name), func(p listedPeer) bool { return p.Leader && p.ID != id }) {
				return errors.New(name + " reports no other leader")
			}
		}
		return nil
	})
}

func (s *site) until(what string, ok func() error) {
	s.t.Helper()
	require.NoError(s.t, harness.Within(s.ctx, waitTimeout, what, ok))
}

// shell runs a line in the machine's own shell, and returns all its output.
func (s *site) shell(host, line string) (string, error) {
	script := fmt.Sprintf("export PATH=%s:%s:$PATH\n%s%s", s.shims, bin, s.exports[host], line)
	ctx, cancel := context.WithTimeout(s.ctx, 2*waitTimeout) // a line may wait a long time
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", script)
	cmd.WaitDelay = time.Second // for the shell's children
	cmd.Dir = filepath.Join(s.dir, host)
	cmd.Env = append(os.Environ(), s.env[host]...)
	if s.hostNumbers[host] > 0 && s.hostNumbers[host] <= 100 {
		cmd.Env = append(cmd.Env, "LOGD_ADMIN_ADDR="+s.address(host)+":8402")
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run runs one command of the document.
func (s *site) run(host, line string) (string, error) {
	if m := systemctlCommand.FindStringSubmatch(line); m != nil {
		return "", s.systemctl(host, m[1], m[2])
	}
	if m := journalctlCommand.FindStringSubmatch(line); m != nil {
		n, err := strconv.Atoi(m[1])
		require.NoError(s.t, err)
		require.Contains(s.t, s.services, host)
		return s.services[host].Tail(n) + "\n", nil
	}
	line = s.localize(host, line)
	if strings.HasPrefix(line, "export ") {
		s.exports[host] += line + "\n"
		return "", nil
	}
	return s.shell(host, line)
}

// systemctl does what systemctl does with a unit of deploy/systemd.
func (s *site) systemctl(host, verb, name string) error {
	p := s.services[host]
	switch verb {
	case "reload":
		return p.Signal(syscall.SIGHUP)
	case "stop", "restart":
		s.unsupervise(host)
		if p.IsRunning() {
			if err := p.Stop(s.ctx); err != nil {
				return err
			}
		}
		if verb == "stop" {
			return nil
		}
	}
	text := testutil.ReadFile(s.t, filepath.Join(repo, "deploy", "systemd", name+".service"))
	starts := execStartLine.FindStringSubmatch(text)
	require.NotNil(s.t, starts, "%s.service has no ExecStart line", name)
	args := append(slices.Clone(s.env[host]), filepath.Join(bin, starts[1]))
	args = append(args, strings.Fields(s.localize(host, starts[2]))...)
	if p == nil {
		p = &harness.Process{Name: host, Log: filepath.Join(s.dir, host+".log")}
		s.services[host] = p
		s.listen(host)
	}
	p.Path, p.Args = "/usr/bin/env", append([]string{"NOTIFY_SOCKET=" + s.notifySocket(host)}, args...)
	for _, line := range []string{"Type=notify", "Restart=on-failure"} {
		require.Contains(s.t, text, "\n"+line+"\n", name)
	}
	pause, err := time.ParseDuration(restartSecLine.FindStringSubmatch(text)[1] + "s")
	require.NoError(s.t, err)
	select {
	case <-s.readySignals[host]: // left over from an earlier run
	default:
	}
	if err := p.Start(); err != nil {
		return err
	}
	defer s.supervise(host, p, pause)
	ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
	defer cancel()
	ended := make(chan struct{})
	go func() { // ends with ctx, at the latest
		_, _ = p.Wait(ctx)
		close(ended)
	}()
	select {
	case <-s.readySignals[host]:
		return nil
	case <-ended:
		return fmt.Errorf("job for %s failed; journalctl -u %s says more", name, name)
	}
}

func (s *site) notifySocket(host string) string { return filepath.Join(s.shims, host+".sock") }

// listen receives the messages that the service on a machine sends to its manager.
func (s *site) listen(host string) {
	s.t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: s.notifySocket(host), Net: "unixgram"})
	require.NoError(s.t, err)
	ready, ended := make(chan struct{}, 1), make(chan struct{})
	s.readySignals[host] = ready
	go func() { // joined by the cleanup
		defer close(ended)
		b := make([]byte, 4096)
		for {
			n, err := conn.Read(b)
			if err != nil {
				return
			}
			if slices.Contains(strings.Split(string(b[:n]), "\n"), "READY=1") {
				wait.Wake(ready)
			}
		}
	}()
	s.t.Cleanup(func() { _ = conn.Close(); <-ended })
}

// supervise restarts a service that has failed, until the service is stopped.
func (s *site) supervise(host string, p *harness.Process, pause time.Duration) {
	ctx, cancel := context.WithCancel(s.ctx)
	ended := make(chan struct{})
	s.supervisors.Store(host, func() { cancel(); <-ended })
	go func() { // joined by unsupervise
		defer close(ended)
		for {
			code, err := p.Wait(ctx)
			if err != nil || code == 0 {
				return
			}
			harness.Sleep(ctx, pause)
			if ctx.Err() != nil || p.Start() != nil {
				return
			}
		}
	}()
}

func (s *site) unsupervise(host string) {
	if end, ok := s.supervisors.LoadAndDelete(host); ok {
		end.(func())()
	}
}

// kill ends a process without warning.
func (s *site) kill(host string) {
	s.t.Helper()
	s.unsupervise(host)
	if p := s.services[host]; p.IsRunning() {
		require.NoError(s.t, p.Kill())
	}
}
