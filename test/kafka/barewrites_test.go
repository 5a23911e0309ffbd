package kafka_test

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAKeyHasThePartitionThatKafkasClientsChoose(t *testing.T) {
	kafka := kgo.StickyKeyPartitioner(nil).ForTopic("t")
	rng := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		key := make([]byte, rng.IntN(40))
		for i := range key {
			key[i] = byte(rng.Uint32())
		}
		count := 1 + rng.IntN(record.MaxPartitions)
		require.Equal(t, kafka.Partition(&kgo.Record{Key: key}, count), record.PartitionOfKey(key, count), "%x", key)
	}
}

// numberedRecords returns n records whose keys and values are their indexes.
func numberedRecords(n int) (records []*logv1.Record) {
	for i := range n {
		records = append(records, &logv1.Record{Key: fmt.Append(nil, i), Value: fmt.Append(nil, i)})
	}
	return records
}

// bareWriter writes to the bare name of a topic.
type bareWriter struct {
	*client.Topic
	t    testing.TB
	c    *client.Client
	name string
}

func newBareWriter(t testing.TB, c *cluster, via *client.Client, partitions int32, settings ...string) bareWriter {
	name := strings.ReplaceAll(t.Name(), "/", ".")
	c.createTopic(name, partitions, settings...)
	return bareWriter{via.Topic(name), t, via, name}
}

func (w bareWriter) partitionAt(at client.Location) *client.Topic {
	w.t.Helper()
	require.NotNil(w.t, at.Partition)
	return w.c.Topic(record.PartitionName(w.name, int(*at.Partition)))
}

func (w bareWriter) read(at client.Location) *logv1.Record {
	w.t.Helper()
	r, err := w.partitionAt(at).Read(w.t.Context(), at.Offset)
	require.NoError(w.t, err)
	return r
}

func (w bareWriter) requireCount(want int) {
	w.t.Helper()
	sums, err := w.Describe(w.t.Context())
	require.NoError(w.t, err)
	require.EqualValues(w.t, want, sums.Next)
}

func (w bareWriter) produce(opt client.ProduceOptions, records ...*logv1.Record) []client.Location {
	w.t.Helper()
	all, err := w.c.ProduceWith(w.t.Context(), opt, w.Part(records...))
	require.NoError(w.t, err)
	return all[0]
}

func (c *cluster) setPartitionCount(topic string, count uint32) {
	_, err := c.log.Topic(topic).Set(c.t.Context(), client.TopicSettings{Partitions: &count})
	require.NoError(c.t, err)
}

func TestWritesToABareName(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	cert, err := tlsconf.Load(c.Files(tlsconf.RoleClient))
	require.NoError(t, err)
	direct, err := client.Dial(c.Nodes()[0].Addr(), cert.Client(tlsconf.ALPNgRPC, "", ""))
	require.NoError(t, err)
	defer direct.Close()
	for path, via := range map[string]*client.Client{"proxy": c.log, "node": direct} {
		for name, test := range map[string]func(*testing.T, *cluster, *client.Client){
			"batch": testBareBatch, "retry": testBareRetry, "jobs": testBareJobs, "keys": testBareKeys, "stream": testBareStream,
		} {
			t.Run(path+"/"+name, func(t *testing.T) { test(t, c, via) })
		}
	}
	t.Run("http", func(t *testing.T) { testBareHTTP(t, c) })
}

func testBareBatch(t *testing.T, c *cluster, via *client.Client) {
	w := newBareWriter(t, c, via, 200)
	input := w.partitionAt(w.produce(client.ProduceOptions{}, &logv1.Record{})[0])
	jobs, err := input.Queue("q").Receive(t.Context(), client.ReceiveOptions{})
	require.NoError(t, err)
	done := client.ProduceOptions{Done: jobs[0].Receipt}
	records := numberedRecords(1000)

	_, err = via.ProduceWith(t.Context(), done, w.Part(records...), input.PartAt(99, records[0]))
	require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err), "%v", err)
	_, err = via.ProduceWith(t.Context(), done, w.Part(records...), w.PartAt(0, records[0]))
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
	for i, at := range w.produce(done, records...) {
		require.EqualValues(t, record.PartitionOfKey(records[i].Key, 200), *at.Partition)
		if i%10 == 0 {
			require.Equal(t, records[i].Value, w.read(at).Value)
		}
	}
	_, err = via.ProduceWith(t.Context(), done, w.Part(records...))
	require.Equal(t, apierr.ReasonAlreadyDone, apierr.ReasonOf(err), "%v", err)
	w.requireCount(1001)

	many := numberedRecords(30_000)
	require.Equal(t, "29999", string(w.read(w.produce(client.ProduceOptions{}, many...)[29_999]).Value))
}

func testBareRetry(t *testing.T, c *cluster, via *client.Client) {
	w := newBareWriter(t, c, via, 1)
	records := append(numberedRecords(9), &logv1.Record{Value: []byte("no key")})
	early, late := client.ProduceOptions{RequestID: "early"}, client.ProduceOptions{RequestID: "late"}
	require.Equal(t, client.Location{Offset: 9}, w.produce(early, records...)[9])
	c.setPartitionCount(w.name, 3)
	first := w.produce(late, records...)
	c.setPartitionCount(w.name, 8)

	require.Equal(t, client.Location{Partition: new(uint32), Offset: 9}, w.produce(early, records...)[9])
	require.Equal(t, first, w.produce(late, records...))
	_, err := via.ProduceWith(t.Context(), late, w.Part(records[1:]...))
	require.Equal(t, apierr.ReasonRequestIDReused, apierr.ReasonOf(err), "%v", err)
	w.requireCount(20)
}

func testBareJobs(t *testing.T, c *cluster, via *client.Client) {
	w := newBareWriter(t, c, via, 3)
	queue := w.partitionAt(client.Location{Partition: new(uint32(2))}).Queue("q")
	receive := func() int {
		jobs, err := queue.Receive(t.Context(), client.ReceiveOptions{Max: 99})
		require.NoError(t, err)
		return len(jobs)
	}
	require.Zero(t, receive())
	for i, at := range w.produce(client.ProduceOptions{Due: new(client.After(time.Hour))}, numberedRecords(20)...) {
		require.EqualValues(t, record.PartitionOfKey(fmt.Append(nil, i), 3), *at.Partition)
		require.Equal(t, fmt.Sprint(i), string(w.read(at).Value))
	}
	require.Zero(t, receive())

	var jobs []client.NewJob
	for i := range 40 {
		jobs = append(jobs, client.NewJob{Record: &logv1.Record{Value: fmt.Append(nil, i)}, RequestID: fmt.Sprint(i), Priority: 1})
	}
	added, err := w.Add(t.Context(), jobs...)
	require.NoError(t, err)
	counts := map[uint32]int{}
	for i, job := range added {
		require.Equal(t, fmt.Sprint(i), string(w.read(client.Location{Partition: job.Partition, Offset: job.Offset}).Value))
		counts[*job.Partition]++
	}
	require.Len(t, counts, 3, "records without keys reach every partition")
	require.Equal(t, counts[2], receive())
}

func testBareKeys(t *testing.T, c *cluster, via *client.Client) {
	w := newBareWriter(t, c, via, 5, "cleanup.policy=compact")
	value := &logv1.Record{Value: []byte("v")}
	last, err := via.AppendKeysWith(t.Context(), "", "", w.Key("").Part(numberedRecords(10)...), w.Key("k").Part(&logv1.Record{}, value), w.Key("3").DeletePart())
	require.NoError(t, err)
	require.Equal(t, "9", string(w.read(last[0]).Value))
	require.Equal(t, "v", string(w.read(last[1]).Value))
	require.True(t, w.read(last[2]).Tombstone)

	_, err = w.Key("new").IfAbsent().Append(t.Context(), "", value)
	require.NoError(t, err)
	_, err = w.Add(t.Context(), client.NewJob{Record: &logv1.Record{Key: []byte("k")}, Unique: true})
	require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err), "%v", err)
	_, err = w.Key("k").IfOffset(last[1].Offset).Append(t.Context(), "", value)
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
	w.requireCount(14)
}

func testBareStream(t *testing.T, c *cluster, via *client.Client) {
	w := newBareWriter(t, c, via, 1)
	w.streamThrough(func() { c.setPartitionCount(w.name, 2) }, func() { c.setPartitionCount(w.name, 5) })
}

func TestAStreamToABareNameOutlastsAGrowthAndAFailover(t *testing.T) {
	// Not parallel: it retries nothing, so a further election on a busy machine would fail it.
	c := start(t)
	w := newBareWriter(t, c, c.log, 3)
	w.streamThrough(func() { c.setPartitionCount(w.name, 7) }, func() { c.killLeader() })
}

// streamThrough has records in flight during each event. They must be appended once, in order, and where their responses say.
func (w bareWriter) streamThrough(events ...func()) {
	const step = 100
	stream, err := w.ProduceStream(w.t.Context())
	require.NoError(w.t, err)
	records := numberedRecords(step * (len(events) + 1))
	for i, r := range records {
		if i > 0 && i%step == 0 {
			events[i/step-1]()
		}
		require.NoError(w.t, stream.Send(r))
	}
	next := map[uint32]uint64{}
	for _, r := range records {
		at, err := stream.RecvLocation()
		require.NoError(w.t, err)
		if at.Partition == nil {
			at.Partition = new(uint32)
		}
		require.Equal(w.t, next[*at.Partition], at.Offset)
		require.Equal(w.t, r.Value, w.read(at).Value)
		next[*at.Partition]++
	}
	require.Greater(w.t, len(next), 3)
	w.requireCount(len(records))
}

// writtenOverHTTP has the fields of all responses to writes.
type writtenOverHTTP struct {
	Partition     *uint32           `json:"partition"`
	Offset        uint64            `json:"offset"`
	LastPartition *uint32           `json:"last_partition"`
	LastOffset    uint64            `json:"last_offset"`
	Partitions    []uint32          `json:"partitions"`
	Offsets       []uint64          `json:"offsets"`
	Parts         []writtenOverHTTP `json:"parts"`
	ETag          string            `json:"etag"`
	Reason        string            `json:"reason"`
}

func testBareHTTP(t *testing.T, c *cluster) {
	w := newBareWriter(t, c, c.log, 5, "cleanup.policy=compact")
	topic := "topics/" + w.name
	send := func(method, path, body string, headers ...string) (got writtenOverHTTP) {
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+c.Proxy()+"/v1/"+path, strings.NewReader(body))
		require.NoError(t, err)
		for _, header := range headers {
			name, value, _ := strings.Cut(header, ": ")
			req.Header.Set(name, value)
		}
		resp, err := testutil.OneShot().Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		t.Logf("%s %s: %s", method, path, text)
		require.NoError(t, json.Unmarshal(text, &got))
		return got
	}
	valueAt := func(partition *uint32, offset uint64) string {
		return string(w.read(client.Location{Partition: partition, Offset: offset}).Value)
	}
	for _, header := range []string{"Idempotency-Key: 1", "Logd-Delay: 1h", "Logd-Priority: 1"} {
		got := send(http.MethodPost, topic+"/records", header, header)
		require.Equal(t, header, valueAt(got.Partition, got.Offset))
	}
	for _, header := range []string{"Idempotency-Key: 2", "Logd-Delay: 1h"} {
		got := send(http.MethodPut, topic+"/keys/ann", header, header)
		require.Equal(t, header, valueAt(got.Partition, got.Offset))
		condition := `If-Match: "` + got.ETag + `"`
		require.Equal(t, got.Offset+1, send(http.MethodPut, topic+"/keys/ann", "v", condition).Offset)
		require.Equal(t, "CONFLICT", send(http.MethodPut, fmt.Sprint(topic, ":", *got.Partition, "/keys/ann"), "v", condition).Reason)
	}
	require.Equal(t, "PARTITIONED", send(http.MethodPost, topic+"/records?expected_offset=0", "v").Reason)

	const lines = "Content-Type: application/x-ndjson"
	for _, middle := range []string{strings.Repeat(`{"key":"b","value":""}`+"\n", 1500), `{"key":"b","tombstone":true}` + "\n"} {
		got := send(http.MethodPost, topic+"/records", `{"key":"a","value":"first"}`+"\n"+middle+`{"key":"k","value":"last"}`, lines)
		require.Equal(t, "first", valueAt(got.Partition, got.Offset))
		require.Equal(t, "last", valueAt(got.LastPartition, got.LastOffset))
	}
	got := send(http.MethodPost, topic+"/records", `{"id":"x","key":"a","value":"x"}`+"\n"+`{"id":"y","key":"k","value":"y"}`, lines)
	require.Equal(t, "xy", valueAt(&got.Partitions[0], got.Offsets[0])+valueAt(&got.Partitions[1], got.Offsets[1]))

	got = send(http.MethodPost, topic+"/records", `[{"specversion":"1.0","id":"e","source":"s","type":"t","data":"event"}]`, "Content-Type: application/cloudevents-batch+json")
	require.Contains(t, valueAt(got.Partition, got.Offset), "event")
	got = send(http.MethodPost, "batches", fmt.Sprintf(`{"parts":[{"topic":%q,"key":"k","records":[{"value":"1"},{"value":"2"}]}]}`, w.name)).Parts[0]
	require.Equal(t, "2", valueAt(got.Partition, got.Offset))
}

func BenchmarkBatchToABareName(b *testing.B) {
	records := numberedRecords(1000)
	for _, partitions := range []int32{1, 8, 200} {
		b.Run(fmt.Sprint(partitions), func(b *testing.B) {
			c := start(b, oneNode)
			w := newBareWriter(b, c, c.log, partitions)
			for b.Loop() {
				w.produce(client.ProduceOptions{}, records...)
			}
		})
	}
}
