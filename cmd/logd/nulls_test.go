package main

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

const linesWithNulls = `{"offset":0,"time":"2024-01-02T03:04:05Z","key":{"text":"a"},"null_value":true,"value":null}
{"offset":1,"time":"2024-01-02T03:04:06Z","key":{"text":"b"},"tombstone":true,"value":null}
{"offset":2,"time":"1970-01-01T00:00:00.000000001Z","empty_key":true,"headers":[{"key":"h","null_value":true},{"key":"h"}],"value":{"text":"{}"}}
{"offset":3,"time":"2024-01-02T03:04:07Z","key":{"text":"c"},"headers":[{"key":"by","value":{"text":"secret-c"}}],"tombstone":true,"value":null}
{"offset":4,"time":"2024-01-02T03:04:08Z","key":{"text":"d"},"headers":[{"key":"by","value":{"text":"secret-d"}}],"tombstone":true,"value":null}
{"offset":5,"time":"2024-01-02T03:04:09Z","value":null}
`

func TestNullsAndWholeTombstones(t *testing.T) {
	c, user, _ := oneNode(t)
	user.ok("topic create -keys history source")
	user.pipe(0, linesWithNulls, "produce -input json -topic source")
	require.Equal(t, linesWithNulls, user.ok("consume -format json -topic source"))

	user.run("a copy over HTTP keeps them", func(t *testing.T, s shell) {
		s.ok("topic create -keys history copy")
		for _, query := range []string{"until=3&values=json", "from=3"} { // without and with Jobs.Add
			lines := callTopicRoute(t, c, http.MethodGet, "source/records?"+query)
			resp, err := testutil.OneShot().Post("http://"+c.Proxy()+"/v1/topics/copy/records", "application/x-ndjson", strings.NewReader(lines))
			require.NoError(t, err)
			body, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			require.NoError(t, err)
			require.Equal(t, http.StatusOK, resp.StatusCode, "%s", body)
		}
		require.Equal(t, linesWithNulls, s.ok("consume -format json -topic copy"))
		s.ok("topic delete copy")
	})
	user.run("an erasure removes a tombstone's headers", func(t *testing.T, s shell) {
		digests := t.TempDir()
		head := strings.TrimSpace(s.exitsWith(0, "audit digest -topic source", digests).stdout)
		s.ok("erase -topic source -offset 3")
		s.ok("erase -topic source -record-key d -wait")
		require.Equal(t, `{"offset":3,"time":"2024-01-02T03:04:07Z","key":{"text":"c"},"tombstone":true,"value":null}`+"\n",
			s.ok("consume -format json -topic source -from 3 -n 1"))
		require.Empty(t, filesWith(t, c, "secret-"))
		s.exitsWith(1, "audit verify -topic source -head", head, digests)
		s.exitsWith(0, "audit verify -topic source -erased 3-4 -head", head, digests)
	})
}
