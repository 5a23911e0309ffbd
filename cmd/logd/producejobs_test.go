package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddedJobsOnTheCommandLine(t *testing.T) {
	_, user, admin := oneNode(t)
	for topic, s := range map[string]shell{"proxy": user, "node": admin} {
		const table = "ID;at\r\n1;2h\r\n2;\r\n"
		importCSV := "produce -input csv -id-field id -due-field at -priority 4 -topic " + topic
		s.ok("topic create -keys history", topic)
		require.NotContains(t, s.pipe(0, table, importCSV).stdout, "duplicates")
		require.Contains(t, s.pipe(0, table+"3;1d\r\n", importCSV).stdout, "acked 3  first offset 0  last offset 2  duplicates 2")
		require.Regexp(t, `(?s)line 4 .*has this id.*-skip 2`, s.pipe(1, table+"3;2d\r\n", importCSV).stderr)
		require.Contains(t, s.pipe(1, table+";2d\r\n", importCSV).stderr, `line 4: "id" holds no id`)
		s.ok("produce -priority 1 -expected-offset 3 a b -topic", topic)

		lines := s.ok("consume -format json -topic", topic)
		require.Equal(t, []int{2, 3}, []int{strings.Count(lines, `"due"`), strings.Count(lines, `"priority"`)})
		s.pipe(0, lines, "produce -input json -topic copy-"+topic)
		require.Equal(t, lines, s.ok("consume -format json -topic copy-"+topic))

		put := "key put -if-absent -delay 1d ann a b -topic " + topic
		require.Equal(t, "offset 6\n", s.ok(put))
		s.pipe(5, "", put)
		require.Contains(t, s.ok("key get -format json ann -topic", topic), `"due"`)
		for _, putCode := range []int{0, 5} {
			s.pipe(0, `{"id":"free","key":"ann","tombstone":true}`, "produce -input json -topic "+topic)
			s.pipe(putCode, "", put)
		}
	}
	for flags, want := range map[string]string{
		"-topic t -priority high": `like 3, not "high"`, "-topic t -priority 1 -delay 1h": "either", "-priority 1": "needs -topic",
	} {
		require.Contains(t, user.pipe(2, "x", "produce "+flags).stderr, want)
	}
}
