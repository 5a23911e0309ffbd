// Command openapi calls every operation of a proxy with a client that a test has generated into
// this package, and checks each request and answer against the description.
package main

import (
	"bytes"
	"context"
	"io"
	"log"
	"net/http"
	"os"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/legacy"
	_ "github.com/oapi-codegen/runtime" // keeps the generated code's library in go.mod
)

var ctx = context.Background()

func main() {
	log.SetFlags(log.Lshortfile)
	doc := must(openapi3.NewLoader().LoadFromFile("openapi.json"))
	doc.Servers = nil
	for _, schema := range doc.Components.Schemas { // an answer may have no field that the description lacks
		if len(schema.Value.Properties) > 0 {
			schema.Value.AdditionalProperties.Has = new(false)
		}
	}
	openapi3filter.RegisterBodyDecoder("application/x-ndjson", openapi3filter.FileBodyDecoder)
	checked := checker{must(legacy.NewRouter(doc)), map[string]bool{}}
	call(must(NewClientWithResponses(os.Args[1], WithHTTPClient(checked))))
	for _, path := range doc.Paths.Map() {
		for _, op := range path.Operations() {
			if !checked.succeeded[op.OperationID] {
				log.Fatalf("no call of %s has succeeded", op.OperationID)
			}
		}
	}
}

func call(c *ClientWithResponses) {
	const topic, raw = "generated", "application/octet-stream"
	id := must(c.CreateTopicWithResponse(ctx, topic, nil)).JSON201.Id
	first := &AppendRecordsParams{ExpectedOffset: new(int64), IdempotencyKey: new("1"), LogdKey: new("k")}
	equal(must(c.AppendRecordsWithBodyWithResponse(ctx, topic, first, raw, strings.NewReader("\xff"))).JSON200.Offset, 0)
	equal(must(c.AppendRecordsWithBodyWithResponse(ctx, topic, first, raw, strings.NewReader("other"))).JSONDefault.Reason, "REQUEST_ID_REUSED")
	equal(*must(c.AppendRecordsWithBodyWithResponse(ctx, topic, nil, "application/x-ndjson", strings.NewReader(`{"value":"b","headers":{"h":["1","2"]}}`))).JSON200.Count, 1)
	equal(string(must(c.ReadRecordWithResponse(ctx, topic, 0, &ReadRecordParams{TopicId: &id, Linearizable: new(true)})).Body), "\xff")
	equal(bytes.Count(must(c.ListRecordsWithResponse(ctx, topic, &ListRecordsParams{From: new("-1")})).Body, []byte("\n")), 1)
	search := &ListRecordsParams{Header: new("h=2"), Text: new("B"), Preview: new(int64)}
	equal(bytes.Count(must(c.ListRecordsWithResponse(ctx, topic, search)).Body, []byte(`"size":1`)), 1)
	equal(must(c.GetOffsetsWithResponse(ctx, topic, nil)).JSON200.NextOffset, 2)
	equal(*must(c.LocateJobsWithResponse(ctx, topic, &LocateJobsParams{At: "latest"})).JSON200.Offset, 2)
	equal(*must(c.PreviewTopicWithResponse(ctx, topic, &PreviewTopicParams{RetainAge: new("1h")})).JSON200.RetainSeconds, 3600)
	equal(must(c.ListTopicsWithResponse(ctx, &ListTopicsParams{Prefix: new(topic)})).JSON200.Topics[0].Id, id)

	next := must(c.NextRecordWithResponse(ctx, topic, "c", &NextRecordParams{Wait: new("1s")})).JSON200
	equal(must(next.Record.Value.AsBytes1()).Base64[0], 0xff)
	must(c.CommitWithResponse(ctx, topic, "c", &CommitParams{Done: next.Done}))
	equal(must(c.GetCursorWithResponse(ctx, topic, "c")).JSON200.NextOffset, 1)
	equal(must(c.RewindCursorWithResponse(ctx, topic, "c", &RewindCursorParams{To: "earliest"})).JSON200.Lag, 2)
	equal(len(*must(c.NextRecordWithResponse(ctx, topic, "c", &NextRecordParams{N: new(int64(9))})).JSON200.Records), 2)
	equal(len(must(c.ListCursorsWithResponse(ctx, topic, nil)).JSON200.Cursors), 1)
	equal(len(must(c.ListAllCursorsWithResponse(ctx, &ListAllCursorsParams{Contains: new(topic)})).JSON200.Cursors), 1)
	must(c.DeleteCursorWithResponse(ctx, topic, "c"))

	equal(must(c.SetQueueWithResponse(ctx, topic, "q", &SetQueueParams{Lease: new("1m")})).JSON200.LeaseMs, 60_000)
	got := must(c.ReceiveWithResponse(ctx, topic, "q", &ReceiveParams{N: new(int64(2)), Worker: new("w")})).JSON200.Deliveries
	must(c.AckWithResponse(ctx, topic, "q", nil, Receipts{Receipts: []string{got[0].Receipt}}))
	must(c.AppendRecordsWithBodyWithResponse(ctx, "output", &AppendRecordsParams{Done: &got[1].Receipt}, raw, strings.NewReader("B")))
	equal(must(c.GetQueueWithResponse(ctx, topic, "q")).JSON200.Lag, 0)
	equal(must(c.ChangeQueueWithResponse(ctx, topic, "q", &ChangeQueueParams{Lease: new("2m")})).JSON200.LeaseMs, 120_000)
	equal(len(must(c.ListAllQueuesWithResponse(ctx, &ListAllQueuesParams{Contains: new(topic)})).JSON200.Queues), 1)
	equal(len(must(c.ListQueuesWithResponse(ctx, topic, nil)).JSON200.Queues), 1)
	must(c.AppendRecordsWithBodyWithResponse(ctx, topic, &AppendRecordsParams{LogdDelay: new("1h")}, raw, strings.NewReader("later")))
	equal(must(c.GetJobWithResponse(ctx, topic, "q", 2, nil)).JSON200.State, "scheduled")
	equal(len(must(c.ListJobsWithResponse(ctx, topic, "q", nil)).JSON200.Jobs), 1)
	equal(must(c.MoveJobsWithResponse(ctx, topic, "q", &MoveJobsParams{Offsets: new("2"), Due: "2h"})).JSON200.Count, 1)
	equal(must(c.RedriveJobsWithResponse(ctx, topic, "q", &RedriveJobsParams{Offsets: new("2")})).JSON200.Count, 1)
	cancelledJob := "2"
	equal(must(c.CancelJobsWithResponse(ctx, topic, "q", &CancelJobsParams{Offsets: &cancelledJob})).JSON200.Count, 1)
	equal(must(c.MoveJobsWithResponse(ctx, topic, "q", &MoveJobsParams{Offsets: &cancelledJob, Due: "1m"})).StatusCode(), 409)
	equal(must(c.RewindQueueWithResponse(ctx, topic, "q", &RewindQueueParams{To: "earliest"})).JSON200.Lag, 3)
	equal(must(c.PurgeQueueWithResponse(ctx, topic, "q", nil)).JSON200.Count, 3)
	must(c.DeleteQueueWithResponse(ctx, topic, "q"))

	split := &AppendRecordsParams{Split: new(AppendRecordsParamsSplit("array")), KeyField: new("id")}
	equal(*must(c.AppendRecordsWithBodyWithResponse(ctx, topic, split, raw, strings.NewReader(`[{"id":1},{"id":2}]`))).JSON200.Count, 2)
	equal(must(c.SetTopicWithResponse(ctx, topic, &SetTopicParams{RetainAge: new("1d")})).JSON200.RetainSeconds, 86_400)
	equal(must(c.TrimTopicWithResponse(ctx, topic, &TrimTopicParams{Before: new(int64(2))})).JSON200.LowestOffset, 2)
	must(c.EraseRecordsWithResponse(ctx, topic, &EraseRecordsParams{Offsets: new("2-3")}))
	must(c.GetErasureWithResponse(ctx, must(c.EraseDeletedWithResponse(ctx)).JSON200.ErasureId))
	must(c.DeleteTopicWithResponse(ctx, topic, &DeleteTopicParams{TopicId: &id}))

	equal(*must(c.CreateTopicWithResponse(ctx, topic, &CreateTopicParams{Keys: new(KeyMode("history")), TombstoneAge: new("1h")})).JSON201.TombstoneSeconds, 3600)
	key := "ann + bob"
	tag := must(c.PutKeyWithBodyWithResponse(ctx, topic, key, &PutKeyParams{IfNoneMatch: new("*")}, raw, strings.NewReader("1"))).JSON200.Etag
	equal(must(c.GetKeyWithResponse(ctx, topic, key, &GetKeyParams{IfNoneMatch: tag})).StatusCode(), 304)
	must(c.PutKeyByQueryWithBodyWithResponse(ctx, topic, &PutKeyByQueryParams{Key: &key, IfMatch: tag}, raw, strings.NewReader("2")))
	equal(must(c.DeleteKeyWithResponse(ctx, topic, key, &DeleteKeyParams{IfMatch: tag})).JSON412.Reason, "CONFLICT")
	equal(string(must(c.GetKeyWithResponse(ctx, topic, key, nil)).Body), "2")
	equal(string(must(c.GetKeyByQueryWithResponse(ctx, topic, &GetKeyByQueryParams{Key: &key})).Body), "2")
	equal(bytes.Count(must(c.GetHistoryWithResponse(ctx, topic, key, nil)).Body, []byte("\n")), 2)
	equal(len(must(c.LookUpKeysWithResponse(ctx, topic, nil, Lookup{Keys: []Bytes{*next.Record.Key}})).JSON200.Records), 1)
	must(c.GetHistoryByQueryWithResponse(ctx, topic, &GetHistoryByQueryParams{Key: &key}))
	batch := Batch{Parts: []Part{{Topic: topic, Key: next.Record.Key, IfNoneMatch: new("*"), Records: &[]Record{*next.Record}}}}
	equal(must(c.AppendBatchWithResponse(ctx, nil, batch)).JSON200.Parts[0].Offset, 2)
	must(c.DeleteKeyWithResponse(ctx, topic, key, nil))
	must(c.DeleteKeyByQueryWithResponse(ctx, topic, &DeleteKeyByQueryParams{Key: &key}))
	equal(*must(c.EraseRecordsWithResponse(ctx, topic, &EraseRecordsParams{Key: new("k")})).JSON200.Count, 1)
	must(c.CompactTopicWithResponse(ctx, topic, nil))

	equal(must(c.ListGroupsWithResponse(ctx, nil)).JSON200.Groups[0].Name, "billing")
	must(c.GetGroupWithResponse(ctx, "billing", nil))
	equal(must(c.ResetGroupWithResponse(ctx, "shipping", &ResetGroupParams{To: "earliest", Topic: new("payments")})).JSON200.IsNew, true)

	open := must(c.ListTransactionsWithResponse(ctx, &ListTransactionsParams{Topic: new("payments")})).JSON200.Transactions[0]
	equal(open.Partitions[0].Offset, 1)
	must(c.GetOffsetsWithResponse(ctx, "payments", nil))
	abort := &AbortTransactionParams{TransactionalId: open.TransactionalId, Number: &open.Number}
	equal(must(c.AbortTransactionWithResponse(ctx, abort)).JSON200.TransactionalId, "till")

	must(c.BookProduceWithResponse(ctx, nil, BookEnvelope{Record: BookRecord{Value: []byte("hi")}}))
	equal(must(c.GetHealthWithResponse(ctx)).JSON200.Write.Ok, true)
	must(c.GetRootWithResponse(ctx))
	must(c.GetOpenAPIWithResponse(ctx))
}

// checker is an HTTP client that fails if a request or its answer differs from the description.
type checker struct {
	router    routers.Router
	succeeded map[string]bool // by operation
}

func (c checker) Do(req *http.Request) (*http.Response, error) {
	route, params, err := c.router.FindRoute(req)
	if err != nil {
		return nil, err
	}
	asked := &openapi3filter.RequestValidationInput{Request: req, Route: route, PathParams: params,
		Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc}}
	if err := openapi3filter.ValidateRequest(ctx, asked); err != nil {
		return nil, err
	}
	resp := must(http.DefaultClient.Do(req))
	body := must(io.ReadAll(resp.Body))
	resp.Body = io.NopCloser(bytes.NewReader(body))
	log.Printf("%s %s: %d %.200q", req.Method, req.URL, resp.StatusCode, body)
	if resp.StatusCode < 300 {
		c.succeeded[route.Operation.OperationID] = true
	}
	answered := &openapi3filter.ResponseValidationInput{RequestValidationInput: asked, Status: resp.StatusCode, Header: resp.Header}
	return resp, openapi3filter.ValidateResponse(ctx, answered.SetBodyBytes(body))
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return v
}

func equal[T comparable](got, want T) {
	if got != want {
		log.Panicf("got %v, want %v", got, want)
	}
}
