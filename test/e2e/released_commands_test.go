package e2e_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/promises"
)

// The commands for topics, cursors, queues, mirrors and stored data still print the JSON keys of the last release, and
// a mirror has its admin routes. Each cluster has one node, so that no election fails a command.
func TestReleasedTopicCommands(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	single := func(o *harness.Options) { o.Nodes = 1 }
	w, target := prepare(t, nil, single), prepare(t, nil, single)
	require.NoError(t, target.Start())
	c, n := w.startWithClient(), w.Nodes[0]
	var lines []string
	flags := w.flagsFor("admin", n)
	run := func(command string, args ...string) {
		t.Helper()
		lines = append(lines, jsonKeys(t, "logd "+command, w.logdJSON(command, slices.Concat(flags, args)...))...)
	}
	get := func(program, admin string) {
		t.Helper()
		status, err := harness.Get(w.ctx, "http://"+admin+"/api/status")
		require.NoError(t, err)
		lines = append(lines, jsonKeys(t, program+" GET /api/status", []byte(status))...)
	}

	run("topic create", "-retain-age=1h", "orders")
	run("topic start", "-offset=7", "spare")
	run("topic delete", "-yes", "spare")
	run("produce", "-topic=orders", "-record-key=k", "text", "\xff")
	run("topic set", "-retain-age=2h", "orders")
	run("topic describe", "orders")
	run("topic list")
	run("consume", "-topic=orders", "-cursor=billing")
	run("cursor rewind", "-topic=orders", "-to=earliest", "billing")
	run("cursor list")
	run("cursor rewind", "-topic=orders", "-to=latest", "spare")
	run("cursor delete", "-topic=orders", "-yes", "spare")
	run("queue create", "-topic=orders", "spare")
	run("queue delete", "-topic=orders", "-yes", "spare")
	q := c.Topic("orders").Queue("mail")
	got, err := q.Receive(w.ctx, client.ReceiveOptions{Max: 1})
	require.NoError(t, err)
	require.Len(t, got, 1)
	_, err = q.GiveUp(w.ctx, "too hard", got[0].GetReceipt())
	require.NoError(t, err)
	run("consume", "-topic=orders.dead", "-from=earliest")
	run("queue set", "-topic=orders", "-lease=1m", "mail")
	for _, verb := range []string{"pause", "resume", "describe", "redrive"} {
		run("queue "+verb, "-topic=orders", "mail")
	}
	run("queue list")
	_, err = c.Topic("orders").ProduceOnce(w.ctx, "id", &logv1.Record{}) // for the dump's request_key
	require.NoError(t, err)
	get("logd", n.Admin)
	backup := filepath.Join(t.TempDir(), "backup")
	w.logd(append([]string{"backup", "-o", backup}, flags...)...)

	require.NoError(t, target.Ready(w.ctx))
	m, admin := harness.NewMirror(w.Cluster, target.Cluster, "*"), target.Addr(201, 8422)
	m.Args[slices.Index(m.Args, "-admin-address")+1] = admin
	require.NoError(t, m.Start())
	t.Cleanup(func() { _ = m.Close(); requireNoRace(t, m) })
	w.until("the mirror reports a copied record", func() error {
		status, err := harness.Get(w.ctx, "http://"+admin+"/api/status")
		if err == nil && !regexp.MustCompile(`"last_copied":\s*\d`).MatchString(status) {
			return errors.New(status)
		}
		return err
	})
	get("logd mirror", admin)
	paths := candidatePaths(t, promises.Released(t, "routes-mirror"))
	promises.RequireKept(t, "routes-mirror", servedRoutes(t, w.ctx, "logd mirror", admin, paths))
	flags = harness.MirrorFlags(w.Cluster, target.Cluster)
	for _, verb := range []string{"promote", "status", "unseal", "seal"} {
		run("mirror " + verb)
	}
	skipped, err := json.Marshal([]mirror.SkipResult{{}}) // a real gap needs retention to overtake the mirror
	require.NoError(t, err)
	lines = append(lines, jsonKeys(t, "logd mirror skip", skipped)...)

	flags = nil
	run("status", "-admin", n.Admin)
	w.until("the first scrub has ended", func() error {
		_, err := os.Stat(filepath.Join(n.DataDir, "raft", "scrubbed"))
		return err
	})
	w.stop(n)
	run("inspect list", n.DataDir)
	run("inspect dump", "-records", n.DataDir)
	run("inspect verify", n.DataDir)
	run("inspect verify", backup)
	run("inspect import", "-i", backup, "-name", n.Name, t.TempDir())
	promises.RequireKept(t, "json-topics", lines)
}

// logdJSON runs a command of logd with -format json, and returns its standard output.
func (w *world) logdJSON(command string, args ...string) []byte {
	w.t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(w.ctx, filepath.Join(bin, "logd"), slices.Concat(strings.Fields(command), []string{"-format", "json"}, args)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(w.t, err, "logd %s: %s%s", command, out, &stderr)
	return out
}
