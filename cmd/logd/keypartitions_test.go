package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// KF10
func TestKeyCommandsCoverAllPartitions(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("topic create -partitions 3 t")
	for _, line := range []string{"t:2 ann old", "t:1 ann new", "t:0 bob b", "t:2 eve e"} {
		user.ok("key put -topic " + line)
	}
	check := func(list string) {
		for _, s := range []shell{user, admin} {
			require.Equal(t, "1:0\tnew\n", s.ok("key get -offsets -topic t ann"))
			require.Equal(t, list, s.ok("key list -topic t"))
			require.JSONEq(t, `{"key":{"text":"ann"},"offset":0,"partition":1}`, s.ok("key list -format json -prefix a -topic t"))
			s.exitsWith(4, "key get -topic t nobody")
			require.Contains(t, s.exitsWith(1, "key history -topic t ann").stderr, "t:0")
		}
	}
	check("ann\nbob\neve\n")
	user.ok("topic set -keys history t")
	user.ok("key delete -topic t:0 eve")
	check("ann\nbob\n")
	require.Equal(t, "0:0\tb\n1:0\tnew\n", user.exitsWith(4, "key get -offsets -topic t bob eve ann").stdout)
	require.Contains(t, user.exitsWith(1, "key delete -if-exists -topic t ann").stderr, "t:0")
	admin.ok("key delete -topic t ann")
	require.Equal(t, "eve\n", user.ok("key list -topic t:2"))
	require.Empty(t, user.ok("key list -topic t:1"))
}
