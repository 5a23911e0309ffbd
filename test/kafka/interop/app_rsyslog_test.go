package interop_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// checkRsyslog sends a file's lines to a topic through one sidecar, and from there to another file through the other.
func checkRsyslog(a *appTest) {
	const message = "Zoë logged in, attempt %d"
	t := a.t
	dir := t.TempDir()
	input, err := os.Create(filepath.Join(dir, "input"))
	require.NoError(t, err)
	defer input.Close()
	output := writeFile(t, "")
	config := fillIn(t, "apps/rsyslog/rsyslog.conf", map[string]string{
		"DIR": dir, "INPUT": input.Name(), "OUTPUT": output, "TOPIC": topic(t), "BROKER": a.sidecars[0], "OTHER_BROKER": a.sidecars[1],
	})
	stored := a.create("")
	daemon := a.launch("rsyslog", "/usr/sbin/rsyslogd", "-n", "-i", "NONE", "-f", writeFile(t, config))

	a.feedThroughFailover(stored, func(i int) error {
		_, err := fmt.Fprintf(input, message+"\n", i)
		return err
	})
	a.awaitCount("lines in the output", a.inputs, func() int { return strings.Count(testutil.ReadFile(t, output), "\n") })
	a.awaitCommits()
	a.stop(daemon, syscall.SIGTERM)

	want := formatEach(message, a.inputs)
	stored.requireValues(want)
	requireUnordered(t, want, strings.Split(strings.TrimSpace(testutil.ReadFile(t, output)), "\n"), "rsyslog")
}
