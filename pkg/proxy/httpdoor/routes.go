package httpdoor

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
)

// route is a plain route. openapi.json describes each, and a test compares the two.
type route struct {
	method, path string
	params       string // the names of the allowed query parameters, separated by spaces
	summary      string
	handle       handler
}

// The paths that decide what a write's conditions refer to.
const (
	topicPath   = "/v1/topics/{topic}"
	recordsPath = topicPath + "/records"
	keysPath    = topicPath + "/keys"
	cursorPath  = topicPath + "/cursors/{name}"
	queuePath   = topicPath + "/queues/{name}"
	batchesPath = "/v1/batches"
)

func routes() []route {
	const topic, cursor, queue = topicPath, cursorPath, queuePath
	const get, history = "topic_id linearizable values", "from n with_deleted topic_id linearizable values preview with_times"
	const settings = "retain_age retain_size keep_unfinished keys tombstone_age"
	const queueSettings = "lease max_attempts max_in_flight by_key paused backoff max_backoff max_blocked dead_age"
	return []route{
		{"POST", topic + "/records", "expected_offset done split key_field time_field", "Append a record, or JSON lines", asAppend((*exchange).appendRecords)},
		{"GET", topic + "/records/{offset}", get, "Read one value", (*exchange).readRecord},
		{"GET", topic + "/records", "from until order time_from time_until key header text n topic_id clean_offset values preview with_times", "List records, or follow them live", (*exchange).listRecords},
		{"GET", topic + "/keys/{key}", get, "Read a key's newest value", (*exchange).getKey},
		{"PUT", topic + "/keys/{key}", "done", "Append a value to a key", asAppend((*exchange).putKey)},
		{"DELETE", topic + "/keys/{key}", "done", "Delete a key", asAppend((*exchange).deleteKey)},
		{"GET", topic + "/history/{key}", history, "List a key's records", (*exchange).getHistory},
		{"GET", topic + "/keys", "key " + get, "Read the newest value of ?key=", (*exchange).getKey},
		{"PUT", topic + "/keys", "key done", "Append a value to ?key=", asAppend((*exchange).putKey)},
		{"DELETE", topic + "/keys", "key done", "Delete ?key=", asAppend((*exchange).deleteKey)},
		{"GET", topic + "/history", "key " + history, "List the records of ?key=", (*exchange).getHistory},
		{"POST", "/v1/batches", "done", "Write to several keys and topics atomically", asAppend((*exchange).appendParts)},
		{"GET", "/v1/topics", "prefix contains after n", "List the topics", (*exchange).listTopics},
		{"GET", topic, "", "Tell where a topic begins and ends", (*exchange).getOffsets},
		{"PUT", topic, settings, "Create a topic", withBody((*exchange).createTopic)},
		{"PATCH", topic, settings, "Change a topic's settings", withBody((*exchange).setTopic)},
		{"GET", topic + "/preview", settings, "Tell what a change of settings would delete", (*exchange).previewTopic},
		{"GET", topic + "/locate", "at", "Find an offset for a purge or a queue's rewind", (*exchange).locateJobs},
		{"POST", topic + "/trim", "before topic_id", "Delete a topic's oldest records", withBody((*exchange).trimTopic)},
		{"DELETE", topic, "topic_id", "Delete a topic with its records", withBody((*exchange).deleteTopic)},
		{"POST", topic + "/compact", "topic_id", "Compact a topic with keys now", withBody((*exchange).compactTopic)},
		{"POST", topic + "/erase", "offsets key topic_id", "Erase records by offset or key", withBody((*exchange).eraseRecords)},
		{"POST", "/v1/erasures", "", "Remove all deleted records from the disks", withBody((*exchange).eraseDeleted)},
		{"GET", "/v1/erasures/{id}", "", "Tell whether erased records have left the disks", (*exchange).getErasure},
		{"POST", cursor + "/next", "done wait n values with_times", "Commit, and fetch the next record", withBody((*exchange).nextRecord)},
		{"PUT", cursor, "done", "Commit durably", withBody((*exchange).commit)},
		{"POST", cursor + "/rewind", "to", "Move a cursor", withBody((*exchange).rewindCursor)},
		{"GET", cursor, "", "Tell where a cursor stands", (*exchange).getCursors},
		{"DELETE", cursor, "", "Delete a cursor", (*exchange).deleteCursor},
		{"GET", topic + "/cursors", "after n", "List the cursors", (*exchange).getCursors},
		{"GET", "/v1/cursors", "contains after n", "List the cursors of all topics", (*exchange).getCursors},
		{"POST", queue + "/receive", "wait n worker process values", "Lease records to a worker", withBody((*exchange).receive)},
		{"POST", queue + "/ack", "receipts action delay reason n worker process values", "Finish, retry, release, give up or extend", withBody((*exchange).ack)},
		{"PUT", queue, queueSettings + " offset", "Create a queue or change its settings", withBody((*exchange).setQueue)},
		{"PATCH", queue, queueSettings, "Change a queue's settings", withBody((*exchange).setQueue)},
		{"GET", queue, "", "Describe a queue", (*exchange).getQueues},
		{"DELETE", queue, "", "Delete a queue", (*exchange).deleteQueue},
		{"GET", topic + "/queues", "after n", "List the queues", (*exchange).getQueues},
		{"GET", "/v1/queues", "contains after n", "List the queues of all topics", (*exchange).getQueues},
		{"GET", queue + "/jobs", "state after n values preview", "List unfinished and dead jobs", (*exchange).listJobs},
		{"GET", queue + "/jobs/{offset}", "values", "Describe a job", (*exchange).getJob},
		{"POST", queue + "/cancel", "offsets", "Cancel jobs", withBody((*exchange).cancelJobs)},
		{"POST", queue + "/redrive", "offsets all_dead", "Run dead, scheduled or delayed jobs now", withBody((*exchange).redriveJobs)},
		{"POST", queue + "/purge", "before", "Cancel all unfinished jobs", withBody((*exchange).purgeQueue)},
		{"POST", queue + "/rewind", "to", "Restart a queue at an offset", withBody((*exchange).rewindQueue)},
		{"GET", "/v1/health", "", "Tell whether this proxy can write and read", (*exchange).getHealth},
		{"POST", "/", "", "Append a record in base64", (*exchange).bookProduce},
		{"GET", "/", "", "Show the routes; with a body, read a record in base64", (*exchange).getRoot},
		{"GET", "/openapi.json", "", "Describe the routes in OpenAPI", (*exchange).getOpenAPI},
	}
}

func (d *Door) newMux() *http.ServeMux {
	mux := http.NewServeMux()
	byPath := map[string][]route{}
	for _, r := range routes() {
		byPath[r.path] = append(byPath[r.path], r)
	}
	for path, pathRoutes := range byPath {
		if path == "/" {
			path = "/{$}"
		}
		path = strings.Replace(path, "{key}", "{key...}", 1) // a plain wildcard does not match the key "/"
		mux.Handle(path, d.guarded(func(x *exchange, ctx context.Context) error { return x.dispatch(ctx, pathRoutes) }, (*exchange).fail))
	}
	d.addRPCs(mux)
	mux.Handle("/", d.guarded((*exchange).noRoute, (*exchange).fail))
	return mux
}

// dispatch runs the route that has the request's method, out of the routes that have its path.
func (x *exchange) dispatch(ctx context.Context, pathRoutes []route) error {
	var allowed []string
	for _, r := range pathRoutes {
		if r.method == x.r.Method || r.method == http.MethodGet && x.r.Method == http.MethodHead {
			if err := x.parse(r); err != nil {
				return err
			}
			if r.method != http.MethodGet {
				if err := x.checkWrite(ctx, r); err != nil {
					return err
				}
			}
			return r.handle(x, ctx)
		}
		allowed = append(allowed, r.method)
		if r.method == http.MethodGet {
			allowed = append(allowed, http.MethodHead)
		}
	}
	return x.wrongMethod(allowed...)
}

// parse sets the topic and the parameters.
func (x *exchange) parse(r route) error {
	x.w.Header().Add("Vary", "Accept-Encoding")
	x.reportIgnored(nil)
	if err := x.parseContentEncoding(); err != nil {
		return err
	}
	x.topic = x.r.PathValue("topic")
	if x.topic != "" {
		if err := record.CheckTopic(x.topic); err != nil {
			return recorderr.ToAPI(err)
		}
	}
	query, err := url.ParseQuery(x.r.URL.RawQuery)
	if err != nil {
		return apierr.Invalid{Field: "query", Why: err.Error()}
	}
	x.params = params{Values: url.Values{}, known: r.params}
	for name, values := range query {
		x.params.add(name, values...)
	}
	return x.params.err
}

func (x *exchange) wrongMethod(allowed ...string) error {
	slices.Sort(allowed)
	list := strings.Join(allowed, ", ")
	x.w.Header().Set("Allow", list)
	return invalidAs(http.StatusMethodNotAllowed, "this path takes %s, not %.20s", list, x.r.Method)
}

func (x *exchange) noRoute(context.Context) error {
	p := problemOf(status.Errorf(codes.NotFound, "no route has the path %.200q", x.r.URL.Path))
	for _, r := range routes() {
		p.Routes = append(p.Routes, r.method+" "+r.path)
	}
	return p
}
