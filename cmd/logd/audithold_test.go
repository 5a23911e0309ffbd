package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecordsThatGoUnderAHoldDoNotVerifyAsExpired(t *testing.T) {
	_, s, _ := oneNode(t)
	var topic, partition, dir, beforeHold string
	attempts := 0
	waitMatch(t, "Matching Records: 3", func() string { // on a busy machine, the records may expire before the hold
		attempts++
		topic = fmt.Sprint("t", attempts)
		partition = topic + ":1"
		dir = t.TempDir()
		s.ok("topic create -keys history -partitions 2 -retain-age 3s", topic)
		s.ok("produce -key-separator : -topic " + partition + " ann:opened bob:opened eve:opened")
		beforeHold = "audit verify -topic " + partition + s.digest(partition, dir)
		s.ok("topic set -retain-age 7y", topic)
		return s.ok(beforeHold)
	})
	require.Empty(t, s.exitsWith(0, beforeHold).stderr)
	s.ok("topic create -retain-age 3s clock")
	s.ok("produce -topic clock tick")
	s.waitOutput("consume -topic clock", `^$`) // the held records are past their former age too

	s.ok("erase -record-key ann -wait -topic", topic) // compaction leaves a hole at the partition's start
	require.Contains(t, s.exitsWith(1, beforeHold).stderr, "removed: 0;")

	s.ok("topic trim -before 2", partition)
	require.Contains(t, s.exitsWith(1, beforeHold).stderr, "removed: 0-1;", "no digest has found the hold yet")
	savedOnWindows := "\ufeff" + strings.ReplaceAll(s.ok("audit digest -topic", partition, dir), "\n", "\r\n")
	verifyHold := func(code int, more ...string) string {
		return s.exitsWith(code, "audit verify -topic "+partition, append(more, "-head", savedOnWindows, dir)...).stderr
	}
	require.Contains(t, verifyHold(1), "removed: 0-1;")
	verifyHold(0, "-erased", "\ufeff0\r\n1\r\n")
}
