package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

func TestServeEndsWithItsTerminal(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	script, err := exec.LookPath("script")
	if err != nil || runtime.GOOS != "linux" {
		t.Skip("the test needs script from util-linux")
	}
	logd, data := filepath.Join(bin, "logd"), t.TempDir()
	terminal := &harness.Process{Name: "terminal", Path: script, Log: filepath.Join(t.TempDir(), "out"), Args: []string{
		"-qc", "exec " + logd + " serve -listen 127.0.0.1:0 -ports-admin 0 -data-dir " + data, os.DevNull,
	}}
	require.NoError(t, terminal.Start())
	t.Cleanup(func() { _ = terminal.Kill() })
	testutil.Eventually(t, waitTimeout, func() error {
		if out := terminal.Tail(50); !strings.Contains(out, "logd serve running!") {
			return fmt.Errorf("the output is %q", out)
		}
		return nil
	})
	require.NotContains(t, terminal.Tail(50), "election")
	require.NoError(t, terminal.Kill())
	testutil.Eventually(t, waitTimeout, func() error { return exec.Command(logd, "inspect", "verify", data).Run() }) // it needs the lock
}

// A server is started, reloaded, killed, restored from a backup and grown into a cluster, as the manual says. Then the
// cluster loses the server's machine, and still has every record.
//
//docs:run docs/ops/serve.md node1, node1 node2 node3, proxy1
func TestLongServeManual(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	for name, chapters := range map[string][]string{
		"original": {"Grow into a cluster"},
		"restored": {"Back up and restore", "Grow into a cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runServeManual(t, chapters)
		})
	}
}

func runServeManual(t *testing.T, chapters []string) {
	s := newSite(t, "docs/ops/serve.md", 5*time.Minute)
	run := func(host, line string) string {
		t.Helper()
		out, err := s.run(host, line)
		require.NoError(t, err, "%s\n%s", line, out)
		return out
	}
	// No machine reboots, so enable and disable have no effect.
	require.NoError(t, os.WriteFile(filepath.Join(s.shims, "systemctl"), []byte("#!/bin/sh\n[ $1 = enable ] || [ $1 = disable ]\n"), 0o700))
	own := s.address("node1")
	s.env["node1"] = []string{"LOGD_BIND_ADDR=" + own, "LOGD_LISTENER_ADDRESS=" + own + ":8410", "LOGD_ADDR=" + own + ":8410"}
	file := filepath.Join(s.dir, "node1/etc/logd/serve/serve.hcl")
	require.NoError(t, os.Mkdir(filepath.Dir(file), 0o700))
	var example string
	for _, b := range docBlocks(t, s.doc) {
		if b.info == "hcl" {
			example = strings.Join(b.body, "\n")
		}
	}
	testutil.ReplaceFile(t, file, example)
	run("node1", "logd validate -serve /etc/logd/serve")
	s.runChapter("Run as a service")

	testutil.ReplaceFile(t, file, example+"\ntopic \"added\" {}\n")
	run("node1", "systemctl reload logd-serve")
	s.until("SIGHUP creates the topic", func() error {
		_, err := s.run("node1", "logd topic list | grep added")
		return err
	})
	run("node1", "seq 1000 | logd produce -topic numbers && logd consume -topic numbers -cursor reader")
	run("node1", "seq 1001 5000 | logd produce -topic numbers")
	s.kill("node1")
	run("node1", "systemctl start logd-serve")

	for _, chapter := range chapters {
		s.runChapter(chapter)
	}
	s.kill("node1")
	run("proxy1", "echo 5001 | logd produce -topic numbers")
	require.Equal(t, run("proxy1", "seq 5001"), run("proxy1", "logd consume -topic numbers"))
	require.Equal(t, run("proxy1", "seq 1001 5001"), run("proxy1", "logd consume -topic numbers -cursor reader"))

	const checksums = "find /var/lib/logd/data -type f -exec cksum {} +"
	before := run("node1", checksums)
	out, err := s.run("node1", "logd serve -data-dir /var/lib/logd/data")
	require.Error(t, err)
	require.Contains(t, out, "belongs to a cluster with the nodes node1.")
	require.Equal(t, before, run("node1", checksums))
}
