package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestACopyKeepsDueTimes(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("topic create -keys history mail")
	user.ok("produce -topic mail -record-key ann -delay 2d a b")
	user.ok("produce -topic mail now")
	user.ok("produce -topic mail -delay 1h c")
	user.ok("key delete -topic mail bob")
	user.ok("produce -topic mail -delay 3h d")
	lines := user.ok("consume -topic mail -format json")
	scheduled := regexp.MustCompile(`.*"due".*`)
	require.Len(t, scheduled.FindAllString(lines, -1), 4)
	require.NotContains(t, lines, "append_time")
	timed := user.ok("consume -topic mail -with-times")
	require.Equal(t, 6, strings.Count(timed, `"append_time"`))
	each := strings.SplitAfter(timed, "\n")

	for name, s := range map[string]shell{"proxy": user, "node": admin} {
		for command, want := range map[string]string{
			"consume": timed, "consume -f -from 0 -n 6": timed, "consume -cursor " + name: timed, "consume -linearizable -from 3": each[3],
			"key get ann": each[1], "key history ann": each[0] + each[1],
		} {
			require.Equal(t, want, s.ok(command+" -topic mail -with-times"), "%s at the %s", command, name)
		}
		s.ok("topic create -keys history", name)
		s.ok("queue create send -topic", name)
		require.Contains(t, s.pipe(0, timed, "produce -input json -topic "+name).stdout, "acked 6  first offset 0  last offset 5")
		require.Equal(t, scheduled.FindAllString(lines, -1), scheduled.FindAllString(s.ok("consume -format json -topic", name), -1))
		require.Equal(t, 4, strings.Count(s.ok("queue jobs send -format json -topic", name), `"scheduled"`))
	}

	require.Regexp(t, "line 1 .*needs -topic", user.pipe(1, lines, "produce -input json").stderr)
	require.Contains(t, user.pipe(1, each[1]+each[2], "produce -input json -topic once -expected-offset 0").stderr, "line 2 has another due time")
	user.pipe(0, each[0], "produce -input json -topic once -expected-offset 0")
	user.pipe(0, each[1]+each[2], "produce -input json -topic once -delay 1h")
	once := strings.SplitAfter(user.ok("consume -topic once -format json"), "\n")
	require.Equal(t, strings.SplitAfter(lines, "\n")[:2], once[:2])
	require.Contains(t, once[2], `"due"`)

	user.ok("topic create -retain-age 1d short")
	require.Regexp(t, `(?s)line 2 .*keeps records for only.* -skip 1`, user.pipe(1, each[2]+each[0]+each[2], "produce -input json -topic short").stderr)
	require.Equal(t, "now\n", user.ok("consume -topic short"))
}
