package deb_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

const repo = "../../.."

// testTimeout is how long a test waits before it gives up.
const testTimeout = 90 * time.Second

var programs = []string{"logd", "logproxy"}

func skipUnlessRootWith(t *testing.T, tools ...string) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("the test needs root for its chroot")
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("%s is not installed", tool)
		}
	}
}

func output(t *testing.T, argv ...string) string {
	t.Helper()
	return testutil.Output(t, exec.Command(argv[0], argv[1:]...))
}

// TestMain builds the programs once, and not for each package.
func TestMain(m *testing.M) {
	if !suite.IsChosen("packages") {
		os.Exit(m.Run()) // every test skips, so none needs the programs
	}
	if out, err := exec.Command("make", "-s", "-C", repo, "build").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "make build: %v\n%s", err, out)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// buildPackages builds both packages with the version, and returns their contents by name.
func buildPackages(t *testing.T, version string) map[string][]byte {
	t.Helper()
	output(t, "make", "-s", "-C", repo, "-o", "build", "deb", "DEB_VERSION="+version)
	made := make(map[string][]byte)
	for _, name := range programs {
		found, err := filepath.Glob(filepath.Join(repo, "bin", "deb", name+"_"+version+"_*.deb"))
		require.NoError(t, err)
		require.Len(t, found, 1)
		made[name], err = os.ReadFile(found[0])
		require.NoError(t, err)
	}
	return made
}

// The packages have the expected files, and their builds are reproducible.
func TestSystemDebContents(t *testing.T) {
	suite.Join(t, "packages")
	skipUnlessRootWith(t, "dpkg-deb")
	first := buildPackages(t, "1.2.3")
	for name, content := range buildPackages(t, "1.2.3") {
		require.Equal(t, sha256.Sum256(first[name]), sha256.Sum256(content), "two builds of %s differ", name)
		file := filepath.Join(t.TempDir(), "it.deb")
		require.NoError(t, os.WriteFile(file, content, 0o600))

		var files []string
		for _, line := range strings.Split(strings.TrimSpace(output(t, "dpkg-deb", "--contents", file)), "\n") {
			f := strings.Fields(line)
			if path := strings.TrimPrefix(f[5], "."); f[0][0] != 'd' || f[0] != "drwxr-xr-x" {
				files = append(files, f[0]+" "+f[1]+" "+path)
			}
		}
		want := strings.Split(strings.NewReplacer("NAME", name).Replace(
			`-rw-r--r-- root/root /etc/NAME/NAME.hcl
drwxr-x--- root/root /etc/NAME/tls/
-rwxr-xr-x root/root /usr/bin/NAME
-rw-r--r-- root/root /usr/lib/systemd/system/NAME.service
-rw-r--r-- root/root /usr/share/bash-completion/completions/NAME
-rw-r--r-- root/root /usr/share/doc/NAME/CHANGELOG.md.gz
-rw-r--r-- root/root /usr/share/doc/NAME/README.Debian
-rw-r--r-- root/root /usr/share/doc/NAME/changelog.gz
-rw-r--r-- root/root /usr/share/doc/NAME/copyright
-rw-r--r-- root/root /usr/share/doc/NAME/dependencies.md
-rw-r--r-- root/root /usr/share/man/man8/NAME.8.gz`), "\n")
		wantConffiles := []string{"/etc/" + name + "/" + name + ".hcl"}
		if name == "logd" {
			want = append(want, "-rw-r--r-- root/root /etc/logd/serve/serve.hcl", "-rw-r--r-- root/root /usr/lib/systemd/system/logd-serve.service")
			wantConffiles = append(wantConffiles, "/etc/logd/serve/serve.hcl")
		}
		require.ElementsMatch(t, want, files)

		for field, want := range map[string]string{"Package": name, "Version": "1.2.3", "Depends": "adduser"} {
			require.Equal(t, want+"\n", output(t, "dpkg-deb", "--field", file, field))
		}
		control := filepath.Join(t.TempDir(), "control")
		output(t, "dpkg-deb", "--control", file, control)
		conffiles, err := os.ReadFile(filepath.Join(control, "conffiles"))
		require.NoError(t, err)
		require.ElementsMatch(t, wantConffiles, strings.Fields(string(conffiles)))
	}
}

// The packages are installed, configured as README.Debian says, run as their user, upgraded with local changes
// kept, removed and purged.
func TestSystemDebLifecycle(t *testing.T) {
	suite.Join(t, "packages")
	skipUnlessRootWith(t, "dpkg", "adduser", "systemd-analyze", "unshare", "nsenter")
	r := newRoot(t)
	for _, version := range []string{"1.2.3", "1.2.4"} {
		for name, content := range buildPackages(t, version) {
			r.write("/tmp/"+name+"_"+version+".deb", "0644", bytes.NewReader(content))
		}
	}
	// A fake service manager that records its commands.
	r.sh("mkdir -p /run/systemd/system && rm -f /usr/bin/systemctl /bin/systemctl")
	r.write("/usr/bin/systemctl", "0755", strings.NewReader("#!/bin/sh\necho \"$*\" >>/tmp/told\n"))
	systemctlCalls := func() string {
		defer r.sh(">/tmp/told")
		return r.sh("cat /tmp/told")
	}

	out := r.run("dpkg", "--install", "logd_1.2.3.deb", "logproxy_1.2.3.deb")
	require.Contains(t, out, "systemctl enable --now logd-serve")
	require.Equal(t, strings.Repeat("--system daemon-reload\n", 2), systemctlCalls(), "nothing is enabled, and nothing started")
	require.Equal(t, `700 logd:logd /var/lib/logd
700 logproxy:logproxy /var/lib/logproxy
750 root:logd /etc/logd/tls
750 root:logproxy /etc/logproxy/tls
644 root:root /etc/logd/logd.hcl
`, r.stat("/var/lib/logd", "/var/lib/logproxy", "/etc/logd/tls", "/etc/logproxy/tls", "/etc/logd/logd.hcl"))
	for _, name := range programs {
		require.Regexp(t, `:/usr/sbin/nologin\n$`, r.run("getent", "passwd", name))
		r.run(name, "validate", "-no-files", "/etc/"+name+"/"+name+".hcl") // as shipped
		unit := "/usr/lib/systemd/system/" + name + ".service"
		require.Empty(t, r.run("systemd-analyze", "verify", "--man=no", unit))
		// A Go program exits with 2 on a panic, and also on a wrong command line.
		require.NotContains(t, r.run("cat", unit), "\nRestartPreventExitStatus")
		// The threshold is in tenths. Most of the remaining exposure comes from network access.
		r.run("systemd-analyze", "security", "--offline=true", "--threshold=15", "--no-pager", unit)
		require.Contains(t, r.run("zcat", "/usr/share/man/man8/"+name+".8.gz"), ".SH FILES")
		require.Equal(t, r.run("/usr/bin/"+name, "completion", "bash"), r.run("cat", "/usr/share/bash-completion/completions/"+name))
	}

	r.runServe()

	// The commands of README.Debian, in order.
	r.runReadme("logd")
	r.runReadme("logproxy")
	require.Equal(t, "--quiet enable --now logd\n--quiet enable --now logproxy\n", strings.ReplaceAll(systemctlCalls(), "enable", "--quiet enable"))
	require.Equal(t, "640 root:logd /etc/logd/tls/node1-key.pem\n640 root:logproxy /etc/logproxy/gossip.key\n",
		r.stat("/etc/logd/tls/node1-key.pem", "/etc/logproxy/gossip.key"))
	r.runAgent()

	r.sh("echo 'log_level = \"warn\"' >>/etc/logd/logd.hcl")
	edited := r.sh("cat /etc/logd/logd.hcl")
	out = r.run("dpkg", "--install", "logd_1.2.4.deb", "logproxy_1.2.4.deb")
	require.Contains(t, out, "logd: version 1.2.3 is still running")
	upgradeCalls := systemctlCalls()
	for _, verb := range []string{"stop", "restart", "disable"} {
		require.NotContains(t, upgradeCalls, verb, "an upgrade leaves the node running")
	}
	require.Equal(t, edited, r.sh("cat /etc/logd/logd.hcl"))
	require.Equal(t, "1.2.4", r.run("dpkg-query", "--show", "--showformat", "${Version}", "logd"))

	r.run("dpkg", "--remove", "logd", "logproxy")
	require.Contains(t, systemctlCalls(), "--quiet disable --now logd.service logd-serve.service\n")
	r.fails("test", "-e", "/usr/bin/logd")
	require.Equal(t, edited, r.sh("cat /etc/logd/logd.hcl"), "a removal keeps the configuration")

	// A purge removes what the package installed. It leaves records and keys.
	r.sh("touch /var/lib/logproxy/cluster")
	out = r.run("dpkg", "--purge", "logd", "logproxy")
	r.fails("test", "-e", "/var/lib/logproxy")
	require.Contains(t, out, "keeping /var/lib/logd, which has records")
	require.Contains(t, out, "keeping /etc/logd, which has files that the package did not install")
	r.fails("test", "-e", "/etc/logd/logd.hcl")
	r.run("test", "-d", "/var/lib/logd/data")
	r.run("test", "-e", "/etc/logd/tls/node1-key.pem")

	r.sh("rm -rf /var/lib/logd /etc/logd /etc/logproxy")
	r.run("dpkg", "--install", "logd_1.2.4.deb", "logproxy_1.2.4.deb")
	r.run("dpkg", "--purge", "logd", "logproxy")
	for _, path := range []string{"/var/lib/logd", "/var/lib/logproxy", "/etc/logd", "/etc/logproxy", "/usr/share/doc/logd"} {
		r.fails("test", "-e", path)
	}
}

// runReadme runs the commands that a package's README.Debian shows, except logd wait. Waiting is up to the caller.
func (r *root) runReadme(name string) {
	r.t.Helper()
	text := r.run("cat", "/usr/share/doc/"+name+"/README.Debian")
	shown, _, ok := strings.Cut(text, "\nAn upgrade ")
	require.True(r.t, ok)
	commands := strings.Join(regexp.MustCompile(`(?m)^    .*$`).FindAllString(shown, -1), "\n")
	require.Contains(r.t, commands, "systemctl enable --now "+name)
	r.sh(strings.Replace(commands, "\n    logd wait", "", 1))
}

// runServe runs the command of the unit logd-serve as its user, with the shipped configuration. Then it removes the data.
func (r *root) runServe() {
	r.t.Helper()
	const unit = "/usr/lib/systemd/system/logd-serve.service"
	require.Empty(r.t, r.run("systemd-analyze", "verify", "--man=no", unit))
	r.run("systemd-analyze", "security", "--offline=true", "--threshold=15", "--no-pager", unit)
	r.run("logd", "validate", "-serve", "/etc/logd/serve")
	out := r.run("unshare", "--net", "sh", "-euc", `ip link set lo up
		setpriv --reuid=logd --regid=logd --clear-groups $(sed -n 's/^ExecStart=//p' `+unit+`) &
		trap 'kill $!; wait $!' EXIT
		logd wait -timeout 90s
		echo hello | logd produce
		logd consume`)
	require.Contains(r.t, out, "\nhello\n")
	require.Equal(r.t, "700 logd:logd /var/lib/logd/data\n", r.stat("/var/lib/logd/data"))
	r.sh("rm -r /var/lib/logd/data")
}

// runAgent runs the configured node as its user until it can serve. The node runs alone, since there are no others.
func (r *root) runAgent() {
	r.t.Helper()
	argv := r.command("setpriv", "--reuid=logd", "--regid=logd", "--clear-groups", "env",
		"LOGD_BOOTSTRAP_EXPECT=1", "LOGD_RETRY_JOIN=127.84.1.1:8401", "LOGD_BIND_ADDR=127.84.1.1", "LOGD_ADVERTISE_ADDR=127.84.1.1", "LOGD_PORTS_RPC=0", "LOGD_PORTS_ADMIN=0", "LOGD_DATA_DIR=/var/lib/logd/data",
		"logd", "agent", "-config", "/etc/logd/logd.hcl").Args
	path, err := exec.LookPath(argv[0])
	require.NoError(r.t, err)
	p := &harness.Process{Name: "logd", Path: path, Args: argv[1:], Log: filepath.Join(r.t.TempDir(), "out")}
	require.NoError(r.t, p.Start())
	ctx, cancel := context.WithTimeout(r.t.Context(), testTimeout)
	defer cancel()
	err = harness.Until(ctx, func() error {
		m := regexp.MustCompile(`Admin: (\S+)`).FindStringSubmatch(p.Tail(200))
		if m == nil {
			return os.ErrNotExist
		}
		out, err := r.command("logd", "wait", "-timeout", "0", "-admin", m[1]).CombinedOutput()
		_ = out
		return err
	})
	require.NoError(r.t, err, p.Tail(50))
	require.NoError(r.t, p.Stop(ctx))
	require.Equal(r.t, "700 logd:logd /var/lib/logd/data\n", r.stat("/var/lib/logd/data"))
}
