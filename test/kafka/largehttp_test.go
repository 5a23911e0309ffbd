package kafka_test

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// shownRecord is a record in the JSON of the HTTP API.
type shownRecord struct {
	Value json.RawMessage
	JSON  json.RawMessage
}

func (r shownRecord) bytes(t *testing.T) []byte {
	if r.JSON != nil {
		return r.JSON
	}
	var text string
	if json.Unmarshal(r.Value, &text) == nil {
		return []byte(text)
	}
	var binary struct{ Base64 []byte }
	require.NoError(t, json.Unmarshal(r.Value, &binary))
	return binary.Base64
}

// shownPage is any response or line with records.
type shownPage struct {
	shownRecord
	Record           *shownRecord
	Records          []shownRecord
	Jobs, Deliveries []struct{ Record shownRecord }
	Done             string
}

func (p shownPage) records() []shownRecord {
	all := p.Records
	for _, j := range append(p.Jobs, p.Deliveries...) {
		all = append(all, j.Record)
	}
	if p.Record != nil {
		all = append(all, *p.Record)
	}
	if p.Value != nil || p.JSON != nil {
		all = append(all, p.shownRecord)
	}
	return all
}

// Each form of a large value takes its own way into JSON: as base64, as an escaped string, or embedded.
func TestHTTPShowsLargeRecords(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("files", 1, allowsLargest)
	_, err := c.log.Topic("files").Set(t.Context(), client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)})
	require.NoError(t, err)
	want := [][]byte{
		[]byte("first"), noise(4 << 20), bytes.Repeat([]byte("\x00\"é\n"), 300_000), []byte("small"),
		fmt.Appendf(nil, `{"text":"%s"}`, strings.Repeat("a", 1<<20)), []byte("last"),
	}
	var records []kmsg.Record
	for _, value := range want {
		records = append(records, kmsg.Record{Key: []byte("k"), Value: value})
	}
	require.NoError(t, produceBatch(dial(t, c.broker), "files", kafkabatch.New(records...)))

	call := func(t *testing.T, method, path, body string, isCompressed bool) (http.Header, []byte) {
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.Proxy()+path, strings.NewReader(body))
		require.NoError(t, err)
		req.Header.Set("Content-Type", "application/json")
		if !isCompressed {
			req.Header.Set("Accept-Encoding", "identity")
		}
		resp, err := testutil.OneShot().Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		content, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, resp.StatusCode, "%.300s", content)
		return resp.Header, content
	}
	_, err = c.log.Topic("files").Queue("listed").Ensure(t.Context(), &logv1.QueueSettings{})
	require.NoError(t, err)

	for _, request := range []string{
		"GET records?values=json", "GET records?order=newest", "GET records?key=k&values=json", "GET history/k?values=json",
		"POST cursors/one/next?values=json", "POST cursors/many/next?n=10", "POST queues/q/receive?n=10&values=json", "GET queues/listed/jobs?values=json",
	} {
		t.Run(request, func(t *testing.T) {
			method, target, _ := strings.Cut(request, " ")
			route, query, _ := strings.Cut(target, "?")
			var got [][]byte
			for calls, next := 0, query; len(got) < len(want); calls++ {
				require.Less(t, calls, len(want), "each response has a record")
				header, content := call(t, method, "/v1/topics/files/"+route+"?"+next, "", calls%2 == 0)
				for lines := json.NewDecoder(bytes.NewReader(content)); lines.More(); {
					var page shownPage
					require.NoError(t, lines.Decode(&page))
					for _, r := range page.records() {
						got = append(got, r.bytes(t))
					}
					if page.Done != "" {
						next = query + "&done=" + page.Done
					} else if page.Jobs != nil {
						next = fmt.Sprint(query, "&after=", len(got)-1)
					}
				}
				if link, ok := strings.CutPrefix(header.Get("Link"), "<?"); ok {
					next, _, _ = strings.Cut(link, ">")
				}
			}
			if strings.Contains(query, "newest") {
				slices.Reverse(got)
			}
			require.True(t, slices.EqualFunc(want, got, bytes.Equal), "the values differ from those that were written")
		})
	}

	_, bare := call(t, http.MethodGet, "/v1/topics/files/records/1", "", false)
	require.True(t, bytes.Equal(want[1], bare))
	_, viaConnect := call(t, http.MethodPost, "/log.v1.Topics/Consume", `{"topic":"files","offset":1}`, false)
	require.True(t, bytes.Contains(viaConnect, base64.StdEncoding.AppendEncode(nil, want[1])))
}
