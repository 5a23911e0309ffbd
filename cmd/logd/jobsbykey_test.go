package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJobCommandsTakeAKey(t *testing.T) {
	_, s, _ := oneNode(t)
	s.ok("topic create -keys history t")
	s.ok("queue create -topic t q")
	s.ok("produce -topic t -key-separator : ann:a bob:b ann:c")
	s.ok("key put -topic t -key-encoding hex 00ff binary")
	s.ok("produce -topic t -record-key ann -priority 3 urgent")
	require.Regexp(t, `\n4 +ready +0 +priority=3 +ann`, s.ok("queue jobs -topic t -record-key ann q"))
	require.Regexp(t, `State: ready\s+Priority: 3\s+Failed`, s.ok("queue job -topic t q 4"))
	urgent := s.jobs("-topic t -record-key ann -from 3 q")[0]
	require.EqualValues(t, 3, urgent.Priority)
	require.Empty(t, urgent.Time)

	for _, line := range []string{"move q 0", "move -delay 1h q", "cancel -record-key ann q 1", "cancel -record-key= q", "jobs -record-key= q"} {
		s.exitsWith(2, "queue "+line+" -topic t")
	}
	require.JSONEq(t, `{"topic":"t","name":"q","count":3}`, s.ok("queue move -topic t -delay 2h -record-key ann -format json q"))
	require.Len(t, s.jobs("-topic t -state scheduled q"), 3)
	require.Contains(t, s.runOnTerminal(1, "queue cancel -topic t -record-key ann q", "no\n"), "cancels 3 of the jobs")
	require.Contains(t, s.ok("queue cancel -topic t -record-key ann q"), ": 3\n")
	require.Contains(t, s.runOnTerminal(0, "queue cancel -topic t -record-key ann q", ""), ": 0\n")
	require.Contains(t, s.ok("queue cancel -topic t -key-encoding hex -record-key 00ff q"), ": 1\n")
	require.Contains(t, s.exitsWith(1, "queue move -topic t -delay 1h q 0 1").stderr, "ignored 1 of")
	require.Len(t, s.jobs("-topic t q"), 1)
	require.Contains(t, s.ok("key get -topic t ann"), "urgent")
}

func TestImportedPinsEndWithTheirKey(t *testing.T) {
	c, _, s := oneNode(t)
	node := c.Nodes()[0]
	dir := node.Config().DataDir
	file := filepath.Join(t.TempDir(), "backup")
	s.ok("topic create -keys history -retain-age 1s -retain-size 1GiB -keep-unfinished t")
	s.ok("queue create -topic t q")
	s.ok("produce -topic t -delay 1d -key-separator : ann:a bob:b cy:c")
	s.waitOutput("topic describe -format json t", `"lowest(_offset)?": 3`)
	s.ok("key delete -topic t bob")
	s.ok("topic compact t")
	s.ok("erase -wait") // it drops the job's row at once; a backup would save that with a placeholder
	s.ok("backup -o", file)
	node.Stop()
	require.NoError(t, os.RemoveAll(dir))
	s.ok("inspect import -no-gap -name node1 -i", file, dir)
	require.NoError(t, node.Revive())
	_, err := c.WaitLeader(t.Context())
	require.NoError(t, err)
	s = adminShell(t, c, node)

	require.Len(t, s.jobs("-topic t -record-key ann q"), 1)
	s.ok("key delete -topic t ann")
	s.ok("topic compact t")
	require.Regexp(t, `ERROR\n2 +scheduled .* cy +c.*\n$`, s.ok("queue jobs -topic t q"))
	node.Stop()
	s.ok("inspect verify", dir)
}
