package interop_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/recordjson"
	"github.com/logd-io/logd/test/kafka/interop/line"
)

// topic returns the name of the test's own topic.
func topic(t *testing.T) string { return strings.ReplaceAll(t.Name(), "/", ".") }

func (w *world) url(t *testing.T, suffix string) string {
	return "http://" + w.Proxy[0].Addr + "/v1/topics/" + topic(t) + suffix
}

// call requires that an HTTP request succeeds, and returns the response. suffix follows the name of the test's topic.
func (w *world) call(t *testing.T, method, suffix string, body io.Reader) []byte {
	t.Helper()
	url := w.url(t, suffix)
	req, err := http.NewRequestWithContext(testutil.Context(t, timeout), method, url, body)
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/x-ndjson")
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Less(t, resp.StatusCode, http.StatusMultipleChoices, "%s %s: %s", method, url, text)
	return text
}

func (w *world) createTopic(t *testing.T, partitions int) {
	t.Helper()
	w.call(t, http.MethodPut, fmt.Sprint("?partitions=", partitions), nil)
}

// nextOffset returns that of a partition or a cursor.
func (w *world) nextOffset(t *testing.T, suffix string) int {
	t.Helper()
	var described struct {
		Next int `json:"next_offset"`
	}
	require.NoError(t, json.Unmarshal(w.call(t, http.MethodGet, suffix, nil), &described))
	return described.Next
}

func (w *world) awaitRecords(t *testing.T, count int) {
	t.Helper()
	until(t, fmt.Sprintf("the topic has %d records", count), func() bool { return w.nextOffset(t, "") >= count })
}

// post appends records to the partition of the first.
func (w *world) post(t *testing.T, records []line.Record) {
	t.Helper()
	type object = map[string]any
	binary := func(b []byte) object { return object{"base64": nullable(b, false)} }
	var body bytes.Buffer
	for _, r := range records {
		var headers []object
		for _, h := range r.Headers {
			headers = append(headers, object{"key": h.Name, "value": binary(h.Value), "null_value": h.Value == nil})
		}
		require.NoError(t, json.NewEncoder(&body).Encode(object{
			"time":       time.UnixMilli(r.Time),
			"key":        binary(r.Key),
			"empty_key":  r.Key != nil && len(r.Key) == 0,
			"value":      binary(r.Value),
			"null_value": r.Value == nil,
			"headers":    headers,
		}))
	}
	w.call(t, http.MethodPost, fmt.Sprintf(":%d/records", records[0].Partition), &body)
}

// list returns all records of a topic with one partition, once it has at least count.
func (w *world) list(t *testing.T, count int) (records []line.Record) {
	t.Helper()
	var next int64
	until(t, fmt.Sprintf("HTTP lists %d records", count), func() bool {
		page := w.call(t, http.MethodGet, fmt.Sprint("/records?n=1000&from=", next), nil)
		for text := range bytes.Lines(page) {
			r := parseListed(t, text)
			records = append(records, r)
			next = r.Offset + 1
		}
		return len(page) == 0 && len(records) >= count
	})
	return records
}

func parseListed(t *testing.T, text []byte) line.Record {
	t.Helper()
	var place struct{ Offset int64 }
	require.NoError(t, json.Unmarshal(text, &place))
	stored, err := recordjson.Parse(text)
	require.NoError(t, err)
	r := line.Record{
		Offset: place.Offset,
		Time:   time.Unix(0, stored.Timestamp).UnixMilli(),
		Key:    nullable(stored.Key, len(stored.Key) == 0 && !stored.EmptyKey),
		Value:  nullable(stored.Value, stored.NullValue),
	}
	for _, h := range stored.Headers {
		r.Headers = append(r.Headers, line.Header{Name: h.Key, Value: nullable(h.Value, h.NullValue)})
	}
	return r
}

func nullable(b []byte, isNull bool) []byte {
	if isNull {
		return nil
	}
	return append([]byte{}, b...)
}

// requireStored requires that HTTP lists exactly what the producer has sent. It returns those records with their
// offsets and times.
func (w *world) requireStored(t *testing.T, producer client, sent []line.Record) []line.Record {
	t.Helper()
	want := placed(sent, 0, 0)
	got := w.list(t, len(want))
	if producer.hasNoTimestamps {
		for i := range want {
			require.WithinRange(t, time.UnixMilli(got[i].Time), w.began, time.Now())
			want[i].Time = got[i].Time
		}
	}
	listed := slices.Clone(want)
	for i, r := range listed { // a list sorts the headers
		listed[i].Headers = slices.SortedStableFunc(slices.Values(r.Headers), func(a, b line.Header) int { return strings.Compare(a.Name, b.Name) })
	}
	requireLines(t, lines(listed), lines(got), "HTTP")
	return want
}
