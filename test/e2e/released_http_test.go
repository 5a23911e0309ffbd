package e2e_test

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/promises"
)

// Headers of requests.
const (
	asBytes = "Accept: application/octet-stream"
	asJSON  = "Content-Type: application/json"
	asLines = "Content-Type: application/x-ndjson"
)

// The proxy's HTTP API still describes what the last release described. It also responds to the same requests with the
// same statuses, headers, JSON keys and reasons.
func TestReleasedHTTP(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	w := prepareManaged(t)
	w.up()
	document, err := harness.Get(w.ctx, "http://"+w.proxy.Addr+"/openapi.json")
	require.NoError(t, err)
	described, err := promises.OpenAPI([]byte(document))
	require.NoError(t, err)
	promises.RequireKept(t, "openapi", described)

	const (
		topic, records = "/v1/topics/t", "/v1/topics/t/records"
		cursor, queue  = topic + "/cursors/c", topic + "/queues/q"
	)
	h := &httpTranscript{w: w}
	h.call("PUT "+topic, "")
	h.call("PUT "+topic, "")
	h.call("POST "+records+"?expected_offset=0", "v", "Idempotency-Key: a", "Logd-Key: k", "Logd-Header-By: ann")
	h.call("POST "+records, "other", "Idempotency-Key: a")
	h.call("POST "+records, "other", "Logd-Request-Id: a")
	h.call("POST "+records+"?expected_offset=0", "v")
	h.call("POST "+records, strings.Repeat(`{"value":{"base64":"/w=="},"key":"k","headers":{"tag":["a","b"]},"time":"2030-01-02T15:04:05Z"}`+"\n", 5), asLines)
	h.call("POST "+records, `{"value":"v","key":"`+strings.Repeat("k", 9000)+`"}`, asLines)
	h.call("POST "+records, "v", "Content-Encoding: br")
	h.call("GET "+records+"/0?linearizable=true&topic_id=2", "")
	h.call("GET "+records+"/6", "")
	h.call("GET "+records+"/99", "")
	h.call("GET "+records+"?from=earliest&n=2", "")
	h.call("GET "+records+"?n=1", "", "Accept: text/event-stream", "Last-Event-ID: 0")
	h.call("GET "+records+"?unknown=1", "")
	h.call("PATCH "+records, "")
	h.call("GET "+topic, "")
	h.call("GET /v1/topics?prefix=t&after=a&n=1", "")
	h.call("GET /v1/topics/unknown", "")
	h.call("GET /unknown", "")

	h.call("POST "+cursor+"/next", "", asBytes)
	h.call("POST "+cursor+"/next?done={token}&wait=1s", "")
	h.call("PUT "+cursor+"?done={token}", "")
	h.call("POST "+records+"?done={token}", "v")
	h.call("POST "+cursor+"/rewind", `{"to":"latest"}`, asJSON)
	h.call("PUT "+cursor+"?done={token}", "")
	h.call("POST "+cursor+"/next", "", asBytes)

	h.call("PUT "+queue+"?lease=1h&max_attempts=9&max_in_flight=9&by_key=false&paused=false&offset=0", "")
	h.call("POST "+queue+"/receive?wait=1m&n=1&worker=w", "")
	for _, action := range []string{"extend", "retry&delay=1h", "give_up&reason=r", "done&n=1"} {
		h.call("POST "+queue+"/receive?wait=1m", "", asBytes)
		h.call("POST "+queue+"/ack?receipts={token}&action="+action, "")
	}
	h.call("GET "+topic+"/cursors?after=a&n=1", "")
	h.call("GET "+topic+"/queues?after=a&n=1", "")
	for _, method := range []string{"GET ", "DELETE ", "GET "} {
		h.call(method+cursor, "")
		h.call(method+queue, "")
	}

	h.call("POST /", `{"record":{"value":"dg=="}}`)
	h.call("GET /", `{"offset":0}`)
	h.call("GET /", `{"offset":9}`)
	h.call("POST /log.v1.Topics/GetOffsets", `{"topic":"t"}`, asJSON)
	h.call("POST /log.v1.Log/GetOffsets", "\x00\x00\x00\x00\x00", "Content-Type: application/grpc-web+proto")
	h.callImportsAndSearches()
	h.callKeys()
	h.callJobs()
	h.callPartitions()
	h.callUrgentAndUniqueJobs()
	h.callGroups()
	h.callDeletions()
	promises.RequireKept(t, "http", h.lines)
}

func (h *httpTranscript) callImportsAndSearches() {
	const records = "/v1/topics/orders/records"
	h.call("POST "+records+"?split=lines&key_field=by&time_field=at", `{"by":"ann","at":"2024-01-15"}`)
	h.call("POST "+records+"?split=array", `[1,2]`)
	h.call("POST "+records, "{}", asJSON, "ce-specversion: 1.0", "ce-id: 42", "Logd-Time: 2024-03-01", "Logd-Offset: 1")
	h.call("GET "+records+"/3", "")
	h.call("GET "+records+"?order=newest&until=3&n=1&values=json", "")
	h.call("GET "+records+"?key=ann&text=by&time_from=2024-01-01&time_until=2024-02-01&preview=4", "")
	h.call("POST /v1/topics/orders/cursors/c/next?n=2&wait=1m", "")
	h.call("GET /v1/cursors?contains=orders", "")
	h.call("GET /v1/health", "")
}

func (h *httpTranscript) callKeys() {
	const (
		topic = "/v1/topics/accounts"
		ann   = topic + "/keys/ann"
		batch = `{"parts":[{"topic":"accounts","key":"bob","if_none_match":"*","records":[{"json":80}]}]}`
	)
	h.call("PUT "+topic+"?keys=history&tombstone_age=7d", "")
	h.call("PUT "+ann, "100", "If-None-Match: *")
	h.call("PUT "+ann, "100", "If-None-Match: *")
	h.call("PUT "+ann, "80", "If-Match: *")
	h.call("GET "+ann+"?linearizable=true", "")
	h.call("GET "+ann, "", "If-None-Match: *")
	h.call("HEAD "+topic+"/keys?key=ann", "")
	h.call("GET "+topic+"/history/ann?n=1", "")
	h.call("POST /v1/batches", batch, asJSON)
	h.call("POST /v1/batches", batch, asJSON)
	h.call("DELETE "+ann, "")
	h.call("GET "+ann, "")
	h.call("GET "+topic+"/history?with_deleted=true", "", "Logd-Key: ann")
	h.call("GET "+topic+"/records/3", "")
	h.call("DELETE /v1/topics/orders/keys/ann", "")
}

func (h *httpTranscript) callJobs() {
	const (
		topic = "/v1/topics/mail"
		queue = topic + "/queues/send"
	)
	h.call("PUT "+topic+"?retain_size=1GiB&keep_unfinished=true", "")
	h.call("PUT "+queue+"?lease=1h&backoff=10s&max_backoff=1h&max_blocked=9&dead_age=7d", "")
	h.call("PATCH "+queue+"?max_attempts=9", "")
	h.call("POST "+topic+"/records", "later", "Logd-Delay: 1h")
	h.call("POST "+topic+"/records", "now")
	for _, action := range []string{"release", "give_up&reason=r"} {
		h.call("POST "+queue+"/receive?wait=1m&process=p", "", asBytes)
		h.call("POST "+queue+"/ack?receipts={token}&action="+action, "")
	}
	h.call("GET "+queue+"/jobs?state=dead", "")
	h.call("GET "+queue+"/jobs/0", "")
	h.call("GET /v1/queues?contains=mail", "")
	h.call("POST "+queue+"/redrive?all_dead=true", "")
	h.call("POST "+queue+"/cancel?offsets=0", "")
	h.call("POST "+queue+"/purge?before=2", "")
	h.call("POST "+queue+"/rewind?to=earliest", "")
}

func (h *httpTranscript) callPartitions() {
	const topic = "/v1/topics/wide"
	h.call("PUT "+topic+"?partitions=2&keys=newest&compaction_lag=1h", "")
	h.call("PUT "+topic+"/keys/ann", "1")
	h.call("POST "+topic+"/records", `{"key":"bob","value":"2","id":"b"}`+"\n", asLines)
	h.call("GET "+topic+":1", "")
	h.call("GET /v1/topics?prefix=wide&each_partition=true", "")
	h.call("GET "+topic+"/keys/ann", "")
	h.call("POST "+topic+"/lookup", `{"keys":["ann","nobody"]}`, asJSON)
	h.call("GET "+topic+"/records?with_times=true", "")
	h.call("POST "+topic+"/cursors/c/next?wait=1m", "")
	h.call("GET "+topic+"/cursors/c", "")
	h.call("GET "+topic+"/preview?retain_age=1d", "")
	h.call("PUT /v1/topics/trail?append_only=true", "")
	h.call("POST /v1/topics/trail/records", "v")
	h.call("GET /v1/topics/trail/records/0", "")
	h.call("POST /v1/topics/trail/trim?before=1", "")
}

func (h *httpTranscript) callUrgentAndUniqueJobs() {
	const (
		topic = "/v1/topics/reports"
		queue = topic + "/queues/render"
	)
	h.call("PUT "+topic+"?keys=history", "")
	h.call("PUT "+queue+"?rate_limit=9&rate_period=1m&cron=0+3+29+2+*&cron_zone=Europe/Berlin", "")
	h.call("POST "+topic+"/records", "urgent", "Logd-Key: a", "Logd-Priority: 1")
	h.call("PUT "+topic+"/keys/b", "unique", "If-None-Match: *", "Logd-Delay: 1h")
	h.call("GET "+queue+"/jobs?key=a", "")
	h.call("POST "+queue+"/move?key=b&due=2h", "")
	h.call("POST "+queue+"/cancel?key=b", "")
	h.call("GET "+topic+"/locate?at=earliest", "")
}

func (h *httpTranscript) callGroups() {
	h.w.newKafkaCaller().writeTopic("events")
	h.call("GET /v1/groups?topic=events", "")
	h.call("GET /v1/groups/consumer.events", "")
	h.call("GET /v1/groups/unknown", "")
}

// callDeletions removes what callImportsAndSearches and callKeys have written.
func (h *httpTranscript) callDeletions() {
	const orders, accounts = "/v1/topics/orders", "/v1/topics/accounts"
	h.call("PATCH "+orders+"?retain_age=30d", "")
	h.call("POST "+orders+"/trim?before=1", "")
	h.call("POST "+orders+"/erase?offsets=1-2", "")
	h.call("POST "+accounts+"/erase", `{"key":"bob"}`, asJSON)
	h.call("POST "+accounts+"/compact", "")
	h.call("POST /v1/erasures", "")
	h.token = fmt.Sprint(h.w.compact("accounts"))
	h.call("GET /v1/erasures/{token}", "")
	h.call("GET "+orders+"/records/1", "")
	h.call("GET "+accounts+"/records/0", "")
	h.call("GET "+accounts+"/records", "")
	h.call("DELETE "+orders, "")
}

// httpTranscript collects the parts of a proxy's responses that are the same in every run.
type httpTranscript struct {
	w     *world
	token string // the last Logd-Done, Logd-Receipt or erasure id, which replaces {token} in a request
	lines []string
}

var problemReason = regexp.MustCompile(`"(code|reason)":"\w+"`)

// call sends a request, given as its method and path.
func (h *httpTranscript) call(request, body string, headers ...string) {
	t := h.w.t
	t.Helper()
	method, path, _ := strings.Cut(strings.ReplaceAll(request, "{token}", h.token), " ")
	req, err := http.NewRequestWithContext(h.w.ctx, method, "http://"+h.w.proxy.Addr+path, strings.NewReader(body))
	require.NoError(t, err)
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		req.Header.Set(name, value)
		request += " +" + name
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	h.token = cmp.Or(resp.Header.Get("Logd-Done"), resp.Header.Get("Logd-Receipt"), h.token)

	exchange, media := fmt.Sprint(request, " ", resp.StatusCode), resp.Header.Get("Content-Type")
	if len(text) == 0 {
		media = "no body"
	}
	facts := append(problemReason.FindAllString(string(text), -1), media)
	for name := range resp.Header {
		if strings.HasPrefix(name, "Logd-") || strings.HasPrefix(name, "Ce-") || slices.Contains([]string{"Allow", "Etag", "Link"}, name) {
			facts = append(facts, "header "+name)
		}
	}
	switch {
	case strings.Contains(media, "json"):
		h.lines = append(h.lines, jsonKeys(t, exchange, text)...)
	case strings.HasPrefix(media, "text/event-stream"):
		for line := range strings.Lines(string(text)) {
			if field, _, ok := strings.Cut(line, ":"); ok && field != "" {
				facts = append(facts, "event field "+field)
			}
		}
	}
	for _, fact := range facts {
		h.lines = append(h.lines, exchange+": "+fact)
	}
}
