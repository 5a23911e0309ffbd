package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestListsHaveOneRowForEachConsumer(t *testing.T) {
	c, s, _ := oneNode(t)
	s.ok("topic create -partitions 12 t")
	s.ok("produce -topic t:1 a b")
	s.ok("produce -topic t:10 c")
	s.ok("produce -topic t2 d") // its name sorts between t and t:1
	for _, cursor := range []string{"t b", "t c", "t:10 a", "t2 a"} {
		s.ok("cursor rewind -to earliest -topic " + cursor)
	}
	s.ok("queue create -topic t q")

	require.Regexp(t, `PARTITIONS\nt +a +- +1 .* 1\nt +b +- +3 .* 12\nt +c +- +3 .* 12\nt2 +a +0 +1 .* 1\n$`, s.ok("cursor list"))
	require.Regexp(t, `OWNED\nt:1 +b +0 +2 .*\nt:1 +c +0 +2 .*\n$`, s.ok("cursor list -topic t:1"))
	require.Regexp(t, `\nt:10 +a +0 +1 `, s.ok("cursor list -topic t -partitions"))
	require.Regexp(t, `PARTITIONS\nt +q +3 .* 12\n$`, s.ok("queue list"))
	s.ok("queue pause -topic t:10 q")
	require.Regexp(t, `\nt +q .* only t:10 .* 12\n$`, s.ok("queue list"))
	require.Regexp(t, `\nt:0 +q .* false `, s.ok("queue list -topic t:0"))
	var each []cursorJSON
	require.NoError(t, json.Unmarshal([]byte(s.ok("cursor list -format json")), &each))
	require.Len(t, each, 26)
	require.Regexp(t, `"cursors": 3,\s+"queues": 1,`, s.ok("topic list -format json"))
	require.Contains(t, callTopicRoute(t, c, http.MethodGet, "t/cursors?sum_partitions=true&after=b"), `[{"topic":"t","name":"c",`)

	require.Contains(t, (shell{t, nil}).ok("status -admin", c.Nodes()[0].Agent().AdminAddr()), " 3 besides default", "t, t.dead and t2")

	var rows []string
	for after, more := "", true; more; {
		var page struct {
			Cursors []struct {
				Topic, Name string
				Lag         int
			}
			More bool
		}
		body := testutil.Get(t.Context(), t, "http://"+c.Proxy()+"/v1/cursors?sum_partitions=true&n=1&after="+after).Body
		require.NoError(t, json.Unmarshal([]byte(body), &page), body)
		require.Len(t, page.Cursors, 1)
		after, more = page.Cursors[0].Topic+"/"+page.Cursors[0].Name, page.More
		rows = append(rows, fmt.Sprint(after, " ", page.Cursors[0].Lag))
	}
	require.Equal(t, []string{"t/a 1", "t/b 3", "t/c 3", "t2/a 1"}, rows)
}
