package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestAppendOnlyInTheCommandsAndHTTP(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Configure = func(n *config.Node) { n.Retain.Age = 48 * time.Hour }
	})
	s := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	require.Contains(t, callTopicRoute(t, c, "PUT", "h?append_only=true&retain_age=9d"), `"append_only":true,"append_only_from":0`)
	require.Contains(t, callTopicRoute(t, c, "PATCH", "h?retain_age=1d"), "APPEND_ONLY")
	require.NotContains(t, s.runOnTerminal(0, "topic set -append-only=false h", ""), "Append Only", "its own age still applies")
	require.Contains(t, callTopicRoute(t, c, "PATCH", "h?append_only=true&retain_age=1d"), `"append_only":true`)

	s.ok("produce -topic t a b")
	require.Regexp(t, `Retain: without a limit\s+Append Only: from offset 2`, s.runOnTerminal(0, "topic set -append-only t", ""))
	require.Regexp(t, `"append_only": true,\s+"append_only_from": 2`, s.ok("topic describe -format json t"))
	require.NotContains(t, s.runOnTerminal(1, "topic delete t", ""), "to continue")
	require.Contains(t, s.runOnTerminal(1, "topic set -append-only=false t", "no\n"), "the cluster's retention applies to topic t")
	s.exitsWith(1, "topic set -append-only=false -retain-age 1s t")
	require.Regexp(t, `\nh .* 1d,append-only .*\nt .* append-only `, s.ok("topic list"))
	require.Contains(t, s.runOnTerminal(0, "topic set -append-only=false t", "t\n"), "as the cluster does")
}

// digest adds a digest of a topic to dir, and returns the arguments that verify it.
func (s shell) digest(topic, dir string) string {
	s.t.Helper()
	return " -head " + strings.TrimSpace(s.ok("audit digest -topic", topic, dir)) + " " + dir
}

func TestDigestsOutlastErasuresMirrorsAndRestores(t *testing.T) {
	c, s, admin := oneNode(t)
	dir := t.TempDir()
	s.ok("topic create -append-only -keys history t")
	s.ok("produce -topic t -key-separator : ann:opened bob:opened ann:closed bob:password")
	_, err := clustertest.Dial(t, c).Topic("t").Produce(t.Context(), &logv1.Record{
		Key: []byte{0xff, 0}, Value: []byte("<é>\u2028\r\n"), Timestamp: -1, AppendTime: 1,
		Headers: []*logv1.Header{{Key: "z", Value: []byte{0xfe}}, {Key: "A"}, {Key: "z", Value: []byte("1")}},
	})
	require.NoError(t, err)
	s.ok("produce -topic t -delay 1h later")
	evidence := s.digest("t", dir)
	require.Equal(t, evidence, admin.digest("t", dir))
	require.Contains(t, s.ok("audit verify -topic t"+evidence), "Matching Records: 6")

	s.ok("erase -topic t -offset 3")
	s.ok("erase -topic t -key ann -wait")
	evidence = s.digest("t", dir)
	requireEvidence := func(s shell, lines string) {
		t.Helper()
		require.Contains(t, s.exitsWith(1, "audit verify -topic t"+evidence).stderr, "removed: 0,2-3;")
		want := s.ok("audit verify -topic t -erased 0,2-3" + evidence)
		fromLines := "audit verify -i - -erased 0 -erased 2-3" + evidence
		require.Equal(t, want, s.pipe(0, lines, fromLines).stdout)
		require.Contains(t, s.pipe(1, strings.Replace(lines, "opened", "closed", 1), fromLines).stderr, "changed: 1\n")
		require.Contains(t, s.pipe(1, lines+lines, fromLines).stderr, "repeated")
		first, _, _ := strings.Cut(lines, "\n")
		require.Regexp(t, `(?s)"verified": false.*"removed": {[^}]*"4-5"`, s.pipe(1, first, fromLines+" -format json").stdout)
	}
	const export = "consume -topic t -with-times"
	requireEvidence(s, s.ok(export))
	requireEvidence(admin, callTopicRoute(t, c, "GET", "t/records?with_times=true"))
	require.Contains(t, s.pipe(1, s.ok("consume -topic t -format json"), "audit verify -i -"+evidence).stderr, "-with-times")

	target, m, _ := openMirrorOf(t, c)
	ctx, stop := context.WithCancel(t.Context())
	var following sync.WaitGroup
	defer following.Wait()
	defer stop()
	following.Go(func() { _ = m.Follow(ctx) })
	copies := adminShell(t, target, target.Nodes()[0])
	copies.waitOutput("topic describe t", `, 7\)`)
	stop()
	requireEvidence(copies, copies.ok(export))

	s.ok("topic set -tombstone-age 1s t")
	s.waitOutput("audit verify -topic t -erased 0,2-3"+evidence, `(?s)Verified.*Expired: offsets 6`)

	backup := filepath.Join(t.TempDir(), "backup")
	admin.ok("backup -o", backup)
	node := c.Nodes()[0]
	node.Stop()
	require.NoError(t, os.RemoveAll(node.Config().DataDir))
	admin.ok("inspect import -no-gap -name node1 -i", backup, node.Config().DataDir)
	require.NoError(t, node.Revive())
	admin = adminShell(t, c, node)
	admin.waitOutput("topic describe t", "Append Only: from offset 0")
	admin.ok("produce -topic t restored")
	evidence = admin.digest("t", dir)
	require.Contains(t, admin.ok("audit verify -topic t -erased 0,2-3"+evidence), "Matching Records: 4")
	require.Contains(t, admin.exitsWith(1, "audit verify -topic t -erased 0,2"+evidence).stderr, "removed: 3;")
}

func TestAnErasureNamesATombstoneThatMayExpireBeforeItsDigest(t *testing.T) {
	_, s, _ := oneNode(t)
	dir := t.TempDir()
	s.ok("topic create -append-only -keys history t")
	s.ok("produce -topic t -key-separator : ann:opened bob:opened")
	s.digest("t", dir)
	require.Contains(t, s.ok("erase -topic t -key ann"), "tombstones in topic t: 2\n")
	require.Contains(t, s.ok("erase -topic t -key ann -format json"), `"tombstone_offsets": "2"`)
	s.ok("topic set -tombstone-age 1s t")
	s.waitOutput("consume -topic t -with-times", `^.*bob.*\n$`)
	verify := "audit verify -topic t" + s.digest("t", dir)
	require.Contains(t, s.exitsWith(1, verify, "-erased", "0").stderr, "before their digest: 2")
	s.ok(verify, "-erased", "0,2")
	require.Contains(t, s.exitsWith(2, verify, "-i", "export").stderr, "either -topic or -i")
}

func TestDigestsTellExpiryFromTampering(t *testing.T) {
	_, s, _ := oneNode(t)
	s.ok("topic create -append-only -retain-age 3s brief")
	s.ok("topic create -append-only -retain-age 1d t")
	var brief string
	waitMatch(t, "Matching Records: [1-9]", func() string { // on a busy machine, the record may expire before its digest
		s.ok("produce -topic brief a")
		brief = "audit verify -topic brief" + s.digest("brief", t.TempDir())
		return s.ok(brief)
	})

	s.ok("produce -topic t a b c")
	dir := t.TempDir()
	verify := "audit verify -topic t" + s.digest("t", dir)
	lines := s.ok("consume -topic t -with-times")
	s.ok("topic set -append-only=false t")
	require.Contains(t, s.exitsWith(0, "audit digest -topic t", dir).stderr, "not append-only")
	s.ok("topic trim -before 2 t")
	require.Contains(t, s.exitsWith(1, verify).stderr, "removed: 0-1;")
	s.ok("topic delete t")
	s.ok("topic create t")
	require.Contains(t, s.exitsWith(1, verify).stderr, "removed: 0-2;")
	s.pipe(0, lines, "produce -topic t -input json")
	require.Contains(t, s.exitsWith(1, verify).stderr, "changed: 0-2")
	s.exitsWith(2, "audit verify -topic t", dir)
	s.exitsWith(2, "audit verify -topic t -head abc", dir)

	s.waitOutput(brief, `(?s)Verified.*Matching Records: 0.*Expired: offsets`)
}
