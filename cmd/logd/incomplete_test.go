package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/topicrestore"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAnIncompleteResultIsAFailure(t *testing.T) {
	_, user, admin := oneNode(t)
	user.run("a list of a misspelt topic", func(t *testing.T, s shell) {
		s.ok("produce -topic orders a")
		for _, kind := range []string{"transaction", "group", "cursor", "queue"} {
			s.ok(kind + " list -topic orders")
			s.exitsWith(1, kind+" list -topic ordres")
			s.exitsWith(1, kind+" list -topic orders:1")
		}
	})
	user.run("a cursor behind the lowest offset", func(t *testing.T, s shell) {
		s.ok("produce -topic late a b c d")
		require.Equal(t, "a\n", s.ok("consume -topic late -cursor c -n 1"))
		admin.ok("topic trim -before 3 late")
		got := s.exitsWith(1, "consume -topic late -cursor c")
		require.Equal(t, "d\n", got.stdout)
		require.Contains(t, got.stderr, "lacks 2 records")
		require.Empty(t, s.ok("consume -topic late -cursor c"))

		s.ok("produce -topic late e")
		admin.ok("topic trim -before latest late")
		require.Contains(t, s.exitsWith(1, "consume -topic late -cursor c").stderr, "lacks 1 records")
		require.Empty(t, s.ok("consume -topic late -cursor c"), "each loss is reported once")
	})
	user.run("a question beside redirected output", func(t *testing.T, s shell) {
		s.ok("produce -topic kept a")
		var out, errs bytes.Buffer
		env := cli.Env{Stdin: strings.NewReader("no\n"), Stdout: &out, Stderr: &errs, Environ: admin.environ, Interactive: true, IsRedirected: true}
		require.Equal(t, 1, runMain(t.Context(), env, strings.Fields("topic delete kept")))
		require.Contains(t, errs.String(), "Type kept to continue")
		require.Empty(t, out.String())
		require.Equal(t, "a\n", s.ok("consume -topic kept"))
	})
}

func TestACopyHasThePinnedJobs(t *testing.T) {
	_, s, _ := oneNode(t)
	s.ok("topic create -keep-unfinished -retain-age 1s -retain-size 1GiB -partitions 2 t")
	s.ok("queue create -topic t mail")
	s.ok("queue create -topic t bills")
	s.ok("produce -topic t:0 -delay 24h both none mail bills")
	s.ok("produce -topic t:1 -delay 24h second")
	s.ok("queue cancel -topic t:0 mail 1 3")
	s.ok("queue cancel -topic t:0 bills 1 2")
	s.waitOutput("consume -topic t", "^$")
	s.ok("topic set -retain-age 30d t")
	s.ok("produce -topic t:0 readable")

	copied := s.ok("consume -topic t -format json")
	values := regexp.MustCompile(`(?m)^{"partition":(\d),"offset":(\d),.*"text":"(\w+)"}}$`).ReplaceAllString(copied, "$1:$2 $3")
	require.Equal(t, "0:0 both\n0:2 mail\n0:3 bills\n1:0 second\n0:4 readable\n", values)
	require.Equal(t, 4, strings.Count(copied, `"due":`))
	require.Equal(t, 1, strings.Count(s.ok("consume -topic t -format json -from earliest"), "\n"))

	partial := s.exitsWith(1, "consume -topic t -with-times")
	require.Equal(t, 1, strings.Count(partial.stdout, "\n"))
	require.Contains(t, partial.stderr, "pinned jobs")
}

func TestACopyHasDeadJobsThatArePinned(t *testing.T) {
	c, s, _ := oneNode(t)
	s.ok("queue create -topic default mail")
	s.ok("produce dead done")
	q := clustertest.Dial(t, c).Topic("default").Queue("mail")
	got, err := q.Receive(t.Context(), client.ReceiveOptions{Wait: time.Minute})
	require.NoError(t, err)
	_, err = q.GiveUp(t.Context(), "broken", got[0].GetReceipt())
	require.NoError(t, err)
	s.ok("queue cancel -topic default mail 1")
	s.ok("topic set -retain-age 1s default")
	s.waitOutput("consume", "^$")
	require.Contains(t, s.ok("consume -topic default -format json"), `"text":"dead"`)

	s.ok("topic set -keep-unfinished -retain-size 1GiB default")
	s.ok("produce -topic default -delay 24h waiting")
	s.waitOutput("consume", "^$")
	require.Contains(t, s.exitsWith(1, "consume -format json").stderr, "need -topic")
}

func TestABackupDuringARestoreIsAFailure(t *testing.T) {
	c, user, admin := oneNode(t)
	user.ok("produce -topic orders tea")
	from, err := export.NewReader(strings.NewReader(admin.ok("backup")))
	require.NoError(t, err)
	f := c.Files(tlsconf.RoleAdmin)
	node := c.Nodes()[0]
	connect := &cli.Connect{Address: node.Addr(), Timeout: time.Minute, Certs: cli.Certs{CACert: f.CA, Cert: f.Cert, Key: f.Key}}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	_, err = topicrestore.Run(ctx, cli.Env{}, connect, topicrestore.Options{
		Topic: "orders", As: "copy", Source: topicrestore.Source{Backup: from}, WorkDir: t.TempDir(),
		Approve: func(*topicrestore.Plan) error { return nil },
		OnStep: func(s topicrestore.Step) {
			if s == topicrestore.Promoting {
				interrupt()
			}
		},
	})
	require.ErrorContains(t, err, "unfinished")

	requireLacksCopy := func(command string) {
		file := filepath.Join(t.TempDir(), "backup.logd")
		args := strings.Replace(command, "FILE", file, 1)
		require.Contains(t, admin.exitsWith(1, args).stderr, "restore is unfinished: copy.")
		listed := admin.ok("inspect verify", file)
		require.Contains(t, listed, "\norders ")
		require.NotContains(t, listed, "\ncopy ")
	}
	requireLacksCopy("backup -o FILE")
	node.Stop()
	requireLacksCopy("inspect export -uncommitted -o FILE " + node.Config().DataDir)
}

func TestCommandsReadAGzippedBackup(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("produce -topic orders tea")
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, err := w.Write([]byte(admin.ok("backup")))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	file := filepath.Join(t.TempDir(), "monday.logd.gz")
	require.NoError(t, os.WriteFile(file, zipped.Bytes(), 0o600))

	require.Contains(t, admin.ok("inspect verify", file), "is complete")
	admin.ok("inspect import -name node1 -i", file, t.TempDir())
	admin.ok("topic restore -no-erasures -as copy -yes orders -work-dir", filepath.Join(t.TempDir(), "work"), "-i", file)
	require.Equal(t, "tea\n", user.ok("consume -topic copy"))
}

func TestARestoreRefusesRecordsPastTheirAge(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("topic create -retain-age 1h orders")
	user.ok("produce -topic orders tea")
	// The same backup, as if its record had been appended two hours ago.
	from, err := export.NewReader(strings.NewReader(admin.ok("backup -topic orders")))
	require.NoError(t, err)
	var old bytes.Buffer
	to, err := export.NewWriter(&old, from.Header)
	require.NoError(t, err)
	b, err := from.Next()
	require.NoError(t, err)
	b.Timestamp -= int64(2 * time.Hour)
	require.NoError(t, errors.Join(to.Batch(b), to.End()))

	restore := "topic restore -i - -no-erasures -yes orders -work-dir " + t.TempDir()
	require.Contains(t, admin.pipe(1, old.String(), restore+"/a -as refused").stderr, "would at once delete up to 1 records")
	user.exitsWith(1, "topic describe refused")
	admin.pipe(0, old.String(), restore+"/a -as refused -retain-age 1h")
	admin.pipe(0, old.String(), restore+"/b -as kept -retain-age 1d")
	require.Equal(t, "tea\n", user.ok("consume -topic kept"))
}
