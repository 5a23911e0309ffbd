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
			require.Equal(t, "2:0\told\n1:0\tnew\n", s.ok("key history -offsets -from 1h -topic t ann"))
		}
	}
	check("ann\nbob\neve\n")
	user.ok("topic set -keys history t")
	user.ok("key delete -topic t:0 eve")
	check("ann\nbob\n")
	require.Equal(t, "0:0\tb\n1:0\tnew\n", user.exitsWith(4, "key get -offsets -topic t bob eve ann").stdout)
	user.exitsWith(5, "key delete -if-exists -topic t nobody")
	admin.ok("key delete -topic t ann")
	require.Equal(t, "eve\n", user.ok("key list -topic t:2"))
	require.Empty(t, user.ok("key list -topic t:1"))
}

func TestKeyListNamesEveryDoubtfulKey(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("topic create -keys newest -partitions 3 t")
	for _, line := range []string{"t:0 ann a", "t:0 bob b", "t:1 bob b", "t:1 cy c", "t:2 bob lost", "t:2 cy lost", "t:0 dan d", "t:1 eve e"} {
		user.ok("key put -topic " + line)
	}
	user.ok("topic set -partitions 4 t")
	admin.ok("topic trim -before 0 t:2")
	require.Regexp(t, `(?s)doubtful.*permanently deletes`, admin.runOnTerminal(1, "topic trim -before 2 t:2", "no\n"))
	require.Contains(t, admin.exitsWith(0, "topic trim -before 2 t:2").stderr, "'logd key list -topic t'")

	for _, s := range []shell{user, admin} {
		got := s.exitsWith(1, "key list -topic t")
		require.Equal(t, "ann\ndan\neve\n", got.stdout)
		require.Regexp(t, "^doubtful\tt:0,t:1\tbob\ndoubtful\tt:1\tcy\n.*omits 2 ", got.stderr)
	}
	require.Contains(t, user.exitsWith(1, "key list -format json -topic t").stderr, `{"key":{"text":"bob"},"partitions":[0,1]}`)
	require.Contains(t, user.exitsWith(1, "key get -topic t bob").stderr, "in t:1")
	require.Equal(t, "a\nd\n", user.exitsWith(1, "key get -topic t ann bob dan").stdout)
	require.Equal(t, "dan\n", user.ok("key list -prefix d -topic t"))

	user.ok("key delete -topic t ann")
	user.ok("key put -topic t bob b")
	user.ok("key put -topic t:1 cy c")
	require.Equal(t, "bob\ncy\ndan\neve\n", user.ok("key list -topic t"))
}
