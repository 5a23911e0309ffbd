package httpdoor

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
)

// route is a plain route. openapi.json describes each, and a test compares the two.
type route struct {
	method, path string
	params       string // the names of the allowed query parameters, separated by spaces
	summary      string
	handle       handler
}

// The paths that decide what a request's headers refer to.
const (
	topicPath   = "/v1/topics/{topic}"
	recordsPath = topicPath + "/records"
	keysPath    = topicPath + "/keys"
	historyPath = topicPath + "/history"
	cursorPath  = topicPath + "/cursors/{name}"
	queuePath   = topicPath + "/queues/{name}"
	groupPath   = "/v1/groups/{name}"
	batchesPath = "/v1/batches"
)

func routes() []route {
	const topic, cursor, queue = topicPath, cursorPath, queuePath
	const get, history = "topic_id linearizable values", "from until order n page with_deleted topic_id linearizable values preview with_times"
	const settings = "retain_age retain_size keep_unfinished keys tombstone_age append_only partitions compaction_lag compression"
	const queueSettings = "lease max_attempts max_in_flight by_key paused backoff max_backoff max_blocked dead_age rate_limit rate_period cron cron_zone " +
		"unique skip_overlap rate_burst"
	var (
		records      recordHandler
		keys         keyHandler
		topics       topicHandler
		erasures     erasureHandler
		cursors      cursorHandler
		queues       queueHandler
		jobs         jobHandler
		groups       groupHandler
		transactions transactionHandler
		book         bookHandler
		info         infoHandler
	)
	return []route{
		{"POST", topic + "/records", "expected_offset done split key_field time_field id_field due_field", "Append a record, or JSON lines", asAppend(records.append)},
		{"GET", topic + "/records/{offset}", get, "Read one value", records.get},
		{"GET", topic + "/records", "from until order time_from time_until key header text n topic_id clean_offset page values preview with_times", "List records, or follow them live", records.list},
		{"GET", topic + "/keys/{key}", get, "Read a key's newest value", keys.get},
		{"PUT", topic + "/keys/{key}", "done", "Append a value to a key", asAppend(keys.put)},
		{"DELETE", topic + "/keys/{key}", "done", "Delete a key", asAppend(keys.delete)},
		{"GET", topic + "/history/{key}", history, "List a key's records", keys.history},
		{"GET", topic + "/keys", "key " + get, "Read the newest value of ?key=", keys.get},
		{"PUT", topic + "/keys", "key done", "Append a value to ?key=", asAppend(keys.put)},
		{"DELETE", topic + "/keys", "key done", "Delete ?key=", asAppend(keys.delete)},
		{"GET", topic + "/history", "key " + history, "List the records of ?key=", keys.history},
		{"POST", topic + "/lookup", get + " with_times", "Read the newest records of several keys", keys.lookup},
		{"POST", "/v1/batches", "done", "Write to several keys and topics atomically", asAppend(keys.writeBatch)},
		{"GET", "/v1/topics", "prefix contains after n each_partition", "List the topics", topics.list},
		{"GET", topic, "", "Tell where a topic begins and ends", topics.get},
		{"PUT", topic, settings, "Create a topic", withBody(topics.create)},
		{"PATCH", topic, settings, "Change a topic's settings", withBody(topics.set)},
		{"GET", topic + "/preview", settings, "Tell what a change of settings would delete", topics.preview},
		{"GET", topic + "/locate", "at for name", "Preview a trim, a purge or a rewind", jobs.locate},
		{"POST", topic + "/trim", "before to topic_id", "Delete a topic's oldest records", withBody(topics.trim)},
		{"DELETE", topic, "topic_id", "Delete a topic with its records", withBody(topics.delete)},
		{"POST", topic + "/compact", "topic_id", "Compact a topic with keys now", withBody(erasures.compact)},
		{"POST", topic + "/erase", "offsets key topic_id", "Erase records by offset or key", withBody(erasures.eraseRecords)},
		{"POST", "/v1/erasures", "", "Remove all deleted records from the disks", withBody(erasures.eraseDeleted)},
		{"GET", "/v1/erasures/{id}", "", "Tell whether erased records have left the disks", erasures.get},
		{"POST", cursor + "/next", "done wait n take_over_after values with_times", "Commit, and fetch the next record", withBody(cursors.next)},
		{"PUT", cursor, "done", "Commit durably", withBody(cursors.commit)},
		{"POST", cursor + "/rewind", "to", "Move a cursor", withBody(cursors.rewind)},
		{"GET", cursor, "", "Tell where a cursor stands", cursors.describe},
		{"DELETE", cursor, "", "Delete a cursor", cursors.delete},
		{"GET", topic + "/cursors", "contains after n sum_partitions", "List the cursors", cursors.describe},
		{"GET", "/v1/cursors", "contains after n sum_partitions", "List the cursors of all topics", cursors.describe},
		{"POST", queue + "/receive", "wait n worker process values", "Lease records to a worker", withBody(queues.receive)},
		{"POST", queue + "/ack", "receipts action delay reason n worker process values", "Finish, retry, release, give up or extend", withBody(queues.ack)},
		{"PUT", queue, queueSettings + " offset", "Create a queue or change its settings", withBody(queues.set)},
		{"PATCH", queue, queueSettings, "Change a queue's settings", withBody(queues.set)},
		{"GET", queue, "", "Describe a queue", queues.describe},
		{"DELETE", queue, "", "Delete a queue", queues.delete},
		{"GET", topic + "/queues", "after n sum_partitions", "List the queues", queues.describe},
		{"GET", "/v1/queues", "contains after n sum_partitions", "List the queues of all topics", queues.describe},
		{"GET", queue + "/jobs", "state key after after_partition n values preview", "List unfinished and dead jobs", jobs.list},
		{"GET", queue + "/jobs/{offset}", "values", "Describe a job", jobs.get},
		{"POST", queue + "/cancel", "offsets key", "Cancel jobs", withBody(jobs.cancel)},
		{"POST", queue + "/move", "offsets key due", "Give jobs another due time", withBody(jobs.move)},
		{"POST", queue + "/redrive", "offsets all_dead", "Run dead, scheduled or delayed jobs now", withBody(jobs.redrive)},
		{"POST", queue + "/purge", "before to", "Cancel all unfinished jobs", withBody(jobs.purge)},
		{"POST", queue + "/rewind", "to", "Restart a queue at an offset", withBody(jobs.rewind)},
		{"GET", "/v1/groups", "topic contains after n", "List Kafka's groups", groups.list},
		{"GET", groupPath, "after n", "Describe a Kafka group", groups.describe},
		{"POST", groupPath + "/reset", "to topic dry_run", "Move a Kafka group's offsets", withBody(groups.reset)},
		{"GET", "/v1/transactions", "topic", "List Kafka's open transactions", transactions.list},
		{"POST", "/v1/transactions/abort", "transactional_id number", "Abort an open Kafka transaction", withBody(transactions.abort)},
		{"GET", "/v1/health", "", "Tell whether this proxy can write and read", info.health},
		{"POST", "/", "", "Append a record in base64", book.produce},
		{"GET", "/", "", "Show the routes; with a body, read a record in base64", info.root},
		{"GET", "/openapi.json", "", "Describe the routes in OpenAPI", info.openAPI},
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
		mux.Handle(path, d.guarded(func(ctx context.Context, x *exchange) error { return dispatch(ctx, x, pathRoutes) }, (*exchange).fail))
	}
	d.addRPCs(mux)
	mux.Handle("/", d.guarded(noRoute, (*exchange).fail))
	return mux
}

// dispatch runs the route that has the request's method, out of the routes that have its path.
func dispatch(ctx context.Context, x *exchange, pathRoutes []route) error {
	var allowed []string
	for _, r := range pathRoutes {
		if r.method == x.r.Method || r.method == http.MethodGet && x.r.Method == http.MethodHead {
			if err := x.parse(r); err != nil {
				return err
			}
			// The conditions are checked here, so that no route can forget them and write anyway.
			if r.method != http.MethodGet {
				if err := checkWrite(ctx, x, r); err != nil {
					return err
				}
			}
			return r.handle(ctx, x)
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
	return cmp.Or(x.params.err, x.checkHeaders(headerUseOf(r)))
}

func (x *exchange) wrongMethod(allowed ...string) error {
	slices.Sort(allowed)
	list := strings.Join(allowed, ", ")
	x.w.Header().Set("Allow", list)
	return invalidAs(http.StatusMethodNotAllowed, "this path takes %s, not %.20s", list, x.r.Method)
}

func noRoute(_ context.Context, x *exchange) error {
	p := problemOf(status.Errorf(codes.NotFound, "no route has the path %.200q", x.r.URL.Path))
	for _, r := range routes() {
		p.Routes = append(p.Routes, r.method+" "+r.path)
	}
	return p
}
