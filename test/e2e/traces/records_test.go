package traces_test

import (
	"context"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/devcluster"
)

// world is one node and a proxy that record only the traces that clients start.
type world struct {
	*receiver
	t       *testing.T
	ctx     context.Context // bounds the test
	cluster *devcluster.Cluster
	log     logv1.LogClient
	topics  logv1.TopicsClient
	jobs    logv1.JobsClient
	keys    logv1.KeysClient
}

func startWorld(t *testing.T, edit func(*devcluster.Options)) *world {
	t.Helper()
	w := &world{receiver: startReceiver(t), t: t, ctx: testutil.Context(t, timeout)}
	opt := devcluster.Options{AnyPort: true, Nodes: 1, Heartbeat: time.Second, Tracing: func(name string) *telemetry.Tracing {
		if name != "proxy1" {
			return nil
		}
		return openTracing(t, "logproxy", w.url, 0)
	}}
	if edit != nil {
		edit(&opt)
	}
	var err error
	w.cluster, err = devcluster.Start(opt)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, w.cluster.Close()) })
	require.NoError(t, w.cluster.Ready(w.ctx))
	conn := testutil.Dial(t, w.cluster.Proxy(), nil)
	w.log = logv1.NewLogClient(conn)
	w.topics = logv1.NewTopicsClient(conn)
	w.jobs = logv1.NewJobsClient(conn)
	w.keys = logv1.NewKeysClient(conn)
	// The proxy may hear of the leader before it hears the leader's format.
	for w.storedParent("first", w.produce(w.inTrace(999), "first", &logv1.Record{}).GetOffset()) == "" {
		require.NoError(t, w.ctx.Err())
	}
	return w
}

// parentOf returns the traceparent of a client in the trace with that number.
func parentOf(trace int) string { return fmt.Sprintf("00-%032x-00000000000000aa-01", trace) }

// contextOf returns the traceparent that names a span.
func contextOf(s span) string { return fmt.Sprintf("00-%x-%x-01", s.TraceId, s.SpanId) }

func linksOf(s span) (parents []string) {
	for _, l := range s.Links {
		parents = append(parents, fmt.Sprintf("00-%x-%x-01", l.TraceId, l.SpanId))
	}
	return parents
}

func (w *world) inTrace(trace int) context.Context {
	return metadata.AppendToOutgoingContext(w.ctx, "traceparent", parentOf(trace))
}

// only returns the one span with that name in a trace. Closing the cluster has exported it.
func (w *world) only(trace int, name string) span {
	w.t.Helper()
	found := w.find(func(s span) bool {
		return s.Name == name && hex.EncodeToString(s.TraceId) == fmt.Sprintf("%032x", trace)
	})
	require.Len(w.t, found, 1, "%s in trace %d", name, trace)
	return found[0]
}

func (w *world) produce(ctx context.Context, topic string, rec *logv1.Record) *logv1.ProduceResponse {
	w.t.Helper()
	resp, err := w.topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: topic, Record: rec})
	require.NoError(w.t, err)
	return resp
}

// storedParent returns a record's traceparent headers, joined by commas.
func (w *world) storedParent(topic string, offset uint64) string {
	w.t.Helper()
	resp, err := w.topics.Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: offset})
	require.NoError(w.t, err)
	return parentIn(resp.GetRecord())
}

func parentIn(rec *logv1.Record) string {
	var values []string
	for _, h := range rec.GetHeaders() {
		if h.GetKey() == "traceparent" {
			values = append(values, string(h.GetValue()))
		}
	}
	return strings.Join(values, ",")
}

func (w *world) http(trace int, method, path string) {
	w.t.Helper()
	req, err := http.NewRequestWithContext(w.ctx, method, "http://"+w.cluster.Proxy()+path, strings.NewReader("v"))
	require.NoError(w.t, err)
	req.Header.Set("Traceparent", parentOf(trace))
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	require.NoError(w.t, err)
	require.NoError(w.t, resp.Body.Close())
	require.Less(w.t, resp.StatusCode, 300)
}

func one(topic string) *logv1.TopicRecords {
	return &logv1.TopicRecords{Topic: topic, Records: []*logv1.Record{{Value: []byte("v")}}}
}

func second[T any](_ T, err error) error { return err }

// exchange sends one request on a new stream, and waits for its response.
func exchange[Req, Resp any](stream interface {
	Send(*Req) error
	Recv() (*Resp, error)
	CloseSend() error
}, req *Req,
) error {
	if err := stream.Send(req); err != nil {
		return err
	}
	_ = stream.CloseSend() // Recv reports a broken stream
	return second(stream.Recv())
}

func TestEachWayToProduceStoresItsContext(t *testing.T) {
	w := startWorld(t, nil)
	rec := &logv1.Record{Value: []byte("v")}
	require.NoError(t, second(w.topics.CreateTopic(w.ctx, &logv1.CreateTopicRequest{Topic: "keys", Keys: logv1.KeyMode_KEY_MODE_NEWEST})))

	require.NoError(t, second(w.log.Produce(w.inTrace(1), &logv1.ProduceRequest{Record: rec})))
	w.produce(w.inTrace(2), "unary", rec)
	require.NoError(t, second(w.topics.ProduceBatch(w.inTrace(3), &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{one("a"), one("b"), one("a")}})))
	stream, err := w.topics.ProduceStream(w.inTrace(4))
	require.NoError(t, err)
	require.NoError(t, exchange(stream, &logv1.TopicProduceRequest{Topic: "stream", Record: rec}))
	runs, err := w.topics.ProduceBatchStream(w.inTrace(5))
	require.NoError(t, err)
	require.NoError(t, exchange(runs, one("runs")))
	require.NoError(t, second(w.jobs.Schedule(w.inTrace(6), &logv1.ScheduleRequest{
		Parts: []*logv1.TopicRecords{one("scheduled")}, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: 1},
	})))
	require.NoError(t, second(w.jobs.Add(w.inTrace(7), &logv1.AddJobsRequest{Jobs: []*logv1.NewJob{{Topic: "jobs", Record: rec, RequestId: "j"}}})))
	require.NoError(t, second(w.keys.Append(w.inTrace(8), &logv1.AppendKeysRequest{
		Parts: []*logv1.KeyRecords{{Topic: "keys", Key: []byte("k"), Records: []*logv1.Record{rec}}},
	})))
	w.http(9, http.MethodPost, "/v1/topics/http/records")

	traces := map[string]int{"default": 1, "unary": 2, "a": 3, "b": 3, "stream": 4, "runs": 5, "scheduled": 6, "jobs": 7, "keys": 8, "http": 9}
	stored := make(map[string]string)
	for topic := range traces {
		stored[topic] = w.storedParent(topic, 0)
	}
	require.Equal(t, stored["a"], w.storedParent("a", 1))
	require.NoError(t, second(w.keys.Delete(w.inTrace(10), &logv1.DeleteKeyRequest{Topic: "keys", Key: []byte("k")})))

	w.produce(w.ctx, "others", rec)
	require.Empty(t, w.storedParent("others", 0), "the produce is not sampled")
	w.produce(w.inTrace(11), "others", &logv1.Record{Headers: []*logv1.Header{{Key: "traceparent", Value: []byte(parentOf(50))}}})
	require.Equal(t, parentOf(50), w.storedParent("others", 1))
	require.Error(t, second(w.topics.Produce(w.inTrace(12), &logv1.TopicProduceRequest{Topic: "others", Record: rec, ExpectedOffset: new(uint64(7))})))

	require.NoError(t, w.cluster.Close())
	for topic, trace := range traces {
		send := w.only(trace, "send "+topic)
		require.Equal(t, contextOf(send), stored[topic], topic)
		require.Equal(t, otlp.Span_SPAN_KIND_PRODUCER, send.Kind)
		require.Equal(t, topic, stringAttr(send, "messaging.destination.name"))
		require.Equal(t, "logd", stringAttr(send, "messaging.system.name"))
		require.Equal(t, otlp.Status_STATUS_CODE_UNSET, send.GetStatus().GetCode(), topic)
		require.NotEmpty(t, send.instance)
	}
	require.EqualValues(t, 2, intAttr(w.only(3, "send a"), "messaging.batch.message_count"))
	require.Equal(t, []string{parentOf(50)}, linksOf(w.only(11, "send others")))
	require.EqualValues(t, 1, intAttr(w.only(11, "send others"), "logd.offset"))
	require.Equal(t, string(apierr.ReasonConflict), stringAttr(w.only(12, "send others"), "error.type"))
}

func TestARetryInAnotherTraceIsADuplicate(t *testing.T) {
	w := startWorld(t, nil)
	rec := &logv1.Record{Key: []byte("k"), Value: []byte("v")}
	for _, topic := range []*logv1.CreateTopicRequest{
		{Topic: "plain"}, {Topic: "audit", AppendOnly: true}, {Topic: "spread", Partitions: 4}, {Topic: "unique", Keys: logv1.KeyMode_KEY_MODE_NEWEST},
	} {
		require.NoError(t, second(w.topics.CreateTopic(w.ctx, topic)))
		for try, ctx := range []context.Context{w.inTrace(1), w.inTrace(2), w.ctx} {
			withID := metadata.AppendToOutgoingContext(ctx, record.MetadataRequestID, "id")
			require.Equal(t, try > 0, w.produce(withID, topic.GetTopic(), rec).GetDuplicate(), topic.GetTopic())
			err := second(w.topics.Produce(withID, &logv1.TopicProduceRequest{Topic: topic.GetTopic(), Record: &logv1.Record{Key: rec.GetKey()}}))
			require.Equal(t, apierr.ReasonRequestIDReused, apierr.ReasonOf(err))
		}
	}
	job := &logv1.NewJob{Topic: "unique", Record: &logv1.Record{Key: []byte("job")}, RequestId: "job",
		Condition: &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{Exists: false}}}
	for try := range 2 {
		resp, err := w.jobs.Add(w.inTrace(1+try), &logv1.AddJobsRequest{Jobs: []*logv1.NewJob{job}})
		require.NoError(t, err)
		require.Nil(t, resp.GetResults()[0].GetError())
		require.Equal(t, try > 0, resp.GetResults()[0].GetDuplicate())
	}
}

func TestTheHeaderMakesNoRecordTooLarge(t *testing.T) {
	ofSize := func(size int) *logv1.Record {
		rec := &logv1.Record{Value: make([]byte, size)}
		rec.Value = rec.Value[proto.Size(rec)-size:]
		return rec
	}
	t.Run("a lowered limit", func(t *testing.T) {
		w := startWorld(t, func(o *devcluster.Options) { o.Configure = func(n *config.Node) { n.Log.MaxRecordSize = 1000 } })
		w.produce(w.inTrace(1), "t", ofSize(1000))
		require.NotEmpty(t, w.storedParent("t", 0))
		require.Error(t, second(w.topics.Produce(w.inTrace(1), &logv1.TopicProduceRequest{Topic: "t", Record: ofSize(1001)})))
	})
	t.Run("the highest limits", func(t *testing.T) {
		w := startWorld(t, nil)
		require.NoError(t, second(w.topics.CreateTopic(w.ctx, &logv1.CreateTopicRequest{Topic: "audit", AppendOnly: true})))
		w.produce(w.inTrace(1), "audit", ofSize(record.MaxBytes))
		require.Empty(t, w.storedParent("audit", 0))

		part := &logv1.TopicRecords{Topic: "audit"}
		for range 1000 { // there is space for the leader's headers, and for some contexts
			part.Records = append(part.Records, ofSize(930))
		}
		require.NoError(t, second(w.topics.ProduceBatch(w.inTrace(1), &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})))
		require.NotEmpty(t, w.storedParent("audit", 1))
		require.Empty(t, w.storedParent("audit", 1000))
	})
}

func TestEachWayToReadLinksToTheRecords(t *testing.T) {
	w := startWorld(t, nil)
	var stored []string
	for i := range 3 {
		stored = append(stored, w.storedParent("orders", w.produce(w.inTrace(100+i), "orders", &logv1.Record{}).GetOffset()))
	}
	require.NoError(t, second(w.topics.SetQueue(w.ctx, &logv1.SetQueueRequest{Topic: "orders", Queue: "billing", Create: true})))

	received, err := w.topics.Receive(w.inTrace(1), &logv1.ReceiveRequest{Topic: "orders", Queue: "billing", MaxRecords: 1})
	require.NoError(t, err)
	ack := &logv1.AckRequest{Topic: "orders", Queue: "billing", Receipts: []string{received.GetDeliveries()[0].GetReceipt()}, NextRecords: 1}
	acked, err := w.topics.Ack(w.inTrace(2), ack)
	require.NoError(t, err)
	ack.Receipts = []string{acked.GetDeliveries()[0].GetReceipt()}
	acks, err := w.topics.AckStream(w.inTrace(3))
	require.NoError(t, err)
	require.NoError(t, exchange(acks, ack))
	require.NoError(t, second(w.topics.Consume(w.inTrace(4), &logv1.TopicConsumeRequest{Topic: "orders", Cursor: "audit", MaxRecords: 3})))
	require.NoError(t, second(w.topics.Consume(w.inTrace(5), &logv1.TopicConsumeRequest{Topic: "orders", Offset: 1})))
	for trace, req := range map[int]*logv1.TopicConsumeRequest{
		6: {Topic: "orders"}, 7: {Topic: "orders", WithBatches: true}, 8: {Topic: "orders", Cursor: "tail"},
	} {
		ctx, cancel := context.WithCancel(w.inTrace(trace))
		stream, err := w.topics.ConsumeStream(ctx, req)
		require.NoError(t, err)
		for left := len(stored); left > 0; {
			resp, err := stream.Recv()
			require.NoError(t, err)
			left -= len(resp.GetRecords())
			if resp.GetRecord() != nil {
				left--
			}
		}
		cancel()
	}
	w.http(9, http.MethodGet, "/v1/topics/orders/records/2")
	require.NoError(t, second(w.topics.Receive(w.inTrace(10), &logv1.ReceiveRequest{Topic: "orders", Queue: "billing"})))

	require.NoError(t, w.cluster.Close())
	for trace, want := range map[int]struct {
		consumer string
		links    []string
	}{
		1: {"billing", stored[:1]}, 2: {"billing", stored[1:2]}, 3: {"billing", stored[2:]}, 4: {"audit", stored}, 5: {"", stored[1:2]},
		6: {"", stored}, 7: {"", stored}, 8: {"tail", stored}, 9: {"", stored[2:]}, 10: {},
	} {
		var links []string
		for _, s := range w.find(func(s span) bool { return s.Name == "receive orders" && int(s.TraceId[15]) == trace }) {
			require.Equal(t, want.consumer, stringAttr(s, "messaging.consumer.group.name"), trace)
			require.EqualValues(t, len(s.Links), intAttr(s, "messaging.batch.message_count"), trace)
			require.NotEmpty(t, s.Links, trace)
			links = append(links, linksOf(s)...)
		}
		require.ElementsMatch(t, want.links, links, trace)
	}
}

func TestAStreamsRecordsGetTheirOwnTraces(t *testing.T) {
	tracing := openTracing(t, "logproxy", startReceiver(t).url, 1)
	defer func() { require.NoError(t, tracing.Close()) }()
	ctx := testutil.Context(t, timeout)
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Relay.Tracer = tracing.Tracer() })
	stream, err := p.ProduceStream(ctx)
	require.NoError(t, err)
	produce := func() (storedParent string) {
		require.NoError(t, stream.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("v")}}))
		appended, err := stream.Recv()
		require.NoError(t, err)
		read, err := p.Consume(ctx, &logv1.ConsumeRequest{Offset: appended.GetOffset()})
		require.NoError(t, err)
		return parentIn(read.GetRecord())
	}
	traceID := func(parent string) string { return strings.Split(parent, "-")[1] }
	require.NotEqual(t, traceID(produce()), traceID(produce()))
}
