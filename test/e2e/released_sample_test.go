package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// A sample is an archive that holds one state in every form in which a release stores it. These are its files.
const (
	sampleContents = "contents.json" // a sample, as the release has read it
	sampleLocal    = "local"         // a data directory: the topics early.* are in packs, and late.* only in the log
	sampleBackup   = "backup.logd"
	sampleEvicted  = "evicted" // the data directory after it got a bucket, and has evicted packs
	sampleBucket   = "bucket"  // the objects of that bucket, with a restore point
	sampleDigests  = "digests" // a folder for each append-only topic, as logd audit digest writes it
)

const (
	samplePrefix = "sample"
	sampleDelay  = 365 * 24 * time.Hour // about the longest that a job can wait, or stay dead
	sampleAge    = storedSeconds * time.Second
)

// writeSample makes a sample with the current programs.
func writeSample(t *testing.T, archive string) {
	w := prepareManaged(t)
	s := w.fillWithSample(bin)
	n := w.Nodes[0]
	require.Positive(t, w.gauge(n.Admin, "logd_packs_unpacked_bytes"))

	dir := s.dir
	w.logd("backup", "-address", w.proxy.Addr, "-o", filepath.Join(dir, sampleBackup))
	saveDataDir := func(name string) {
		w.stop(n)
		require.NoError(t, os.Remove(filepath.Join(n.DataDir, "gossip.snapshot")))
		require.NoError(t, os.CopyFS(filepath.Join(dir, name), os.DirFS(n.DataDir)))
	}
	saveDataDir(sampleLocal)
	for _, pattern := range []string{"checkpoints/*", "packs/*.pack", "packs/*.index", "packs/*.keys"} {
		require.True(t, hasFile(n, pattern), pattern)
	}

	server, store := startSampleStore(t)
	w.useBucket(server)
	require.NoError(t, n.Start())
	w.until("the node has a restore point, and has evicted packs", func() error {
		for _, series := range []string{"logd_bucket_restore_point_timestamp_seconds", "logd_bucket_evicted_bytes"} {
			if w.metric(n, series) == 0 {
				return errors.New(series + " is 0")
			}
		}
		return nil
	})
	saveDataDir(sampleEvicted)
	saveObjects(t, store, filepath.Join(dir, sampleBucket))

	text, err := json.MarshalIndent(s, "", "\t")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, sampleContents), text, 0o600))
	writeArchive(t, archive, dir)
}

// fillWithSample starts a world of prepareManaged, writes a sample's state, and reads it back. Commands come from that folder.
func (w *world) fillWithSample(programs string) *sample {
	s := &sampleWriter{sample: sample{dir: w.t.TempDir()}, programs: programs, w: w, c: w.startWithClient()}
	s.writeBlobs()
	s.writeTopics("early.")
	w.viaProxy(programs, "erase", "-yes", "-topic", "early.orders", "-offset", "3")
	w.viaProxy(programs, "erase", "-yes", "-topic", "early.history", "-record-key", "cy")
	w.compact("early.newest")
	s.writeTopics("late.")
	s.ok(s.c.Topic("early.history").Key("dee").Delete(w.ctx, "")) // a tombstone in the log hides packed records
	s.Topics = w.readSampleTopics(s.c)
	return &s.sample
}

// sampleWriter fills a cluster, and notes the request ids, tokens and receipts that it must honour later.
type sampleWriter struct {
	sample
	programs string
	w        *world
	c        *client.Client
}

func (s *sampleWriter) ok(_ any, err error) {
	s.w.t.Helper()
	require.NoError(s.w.t, err)
}

func (s *sampleWriter) create(name string, settings client.TopicSettings) *client.Topic {
	topic := s.c.Topic(name)
	s.ok(topic.CreateWith(s.w.ctx, settings))
	return topic
}

// produce appends a record for each key, with a request id.
func (s *sampleWriter) produce(topic string, keys ...string) {
	for _, key := range keys {
		r := sampleRequest{Topic: topic, Key: key, ID: fmt.Sprint("request ", len(s.Requests))}
		r.Offset = r.send(s.w, s.c)
		s.Requests = append(s.Requests, r)
	}
}

// writeBlobs appends records of unusual shapes. One does not compress, and exceeds the lowest bucket.local_size.
func (s *sampleWriter) writeBlobs() {
	random := make([]byte, 65<<10)
	s.ok(rand.NewChaCha8([32]byte{}).Read(random))
	for _, r := range []*logv1.Record{
		{},
		{Value: random, Key: []byte{0, 0xff}},
		{Timestamp: -1, Headers: []*logv1.Header{{Key: "h", Value: []byte("1")}, {Key: "h"}, {Key: "ü", Value: []byte{0}}}},
	} {
		s.ok(s.c.Produce(s.w.ctx, r))
	}
}

func (s *sampleWriter) writeTopics(prefix string) {
	s.writeOrders(prefix + "orders")
	s.writeKeys(prefix+"history", client.KeysHistory)
	s.writeKeys(prefix+"newest", client.KeysNewest)
	s.writeJobs(prefix + "jobs")
	s.writePinnedJobs(prefix + "pinned")
	s.writeGrown(prefix+"grown", client.TopicSettings{})
	s.writeGrown(prefix+"table", client.TopicSettings{Keys: new(client.KeysNewest), TombstoneAge: new(sampleAge), CompactionLag: new(sampleAge)})
	s.writeUrgentJobs(prefix + "urgent")
	s.writeUniqueJobs(prefix + "unique")
	s.writePeriodicJobs(prefix + "periodic")
	s.writeTrail(prefix + "trail")
	s.Kafka = append(s.Kafka, s.w.newKafkaCaller().writeTopic(prefix+"kafka"))
	s.writeFormat5(prefix)
	s.writeFormat6(prefix)
}

// writeOrders makes a trimmed topic with a cursor.
func (s *sampleWriter) writeOrders(name string) {
	ctx := s.w.ctx
	topic := s.create(name, client.TopicSettings{RetainAge: new(sampleAge), RetainSize: new(uint64(1 << 30))})
	s.produce(name, "ann", "bob", "ann", "cy", "")
	s.ok(topic.Trim(ctx, 1))
	cursor := topic.Cursor("billing")
	s.ok(cursor.Rewind(ctx, 2))
	next, err := cursor.Next(ctx, "", waitTimeout)
	require.NoError(s.w.t, err)
	s.Tokens = append(s.Tokens, sampleToken{name, "billing", next.GetDone()})
}

// writeKeys makes a topic in which ann has several records, bob is deleted, and eve is deleted and written again.
func (s *sampleWriter) writeKeys(name string, mode logv1.KeyMode) {
	ctx := s.w.ctx
	topic := s.create(name, client.TopicSettings{Keys: &mode, TombstoneAge: new(sampleAge)})
	s.produce(name, "ann", "bob", "cy", "ann", "dee", "eve")
	s.ok(s.c.AppendKeys(ctx, "", topic.Key("bob").IfOffset(1).DeletePart(), topic.Key("eve").IfExists().DeletePart()))
	s.ok(topic.Key("eve").IfAbsent().Append(ctx, "", &logv1.Record{Value: []byte("again")}))
}

// lease creates a queue, appends count jobs, and returns their receipts.
func (s *sampleWriter) lease(topic string, count int) (q *client.Queue, receipts []string) {
	q = s.c.Topic(topic).Queue("work")
	s.ok(q.Ensure(s.w.ctx, &logv1.QueueSettings{
		LeaseMs: new(uint32(12 * time.Hour.Milliseconds())), MaxAttempts: new(uint32(7)), MaxInFlight: new(uint32(20_000)),
		ByKey: new(true), MaxBlocked: new(uint32(9)), BackoffMs: new(uint64(1000)), MaxBackoffMs: new(uint64(9000)),
		DeadAgeMs: new(uint64(sampleDelay.Milliseconds())),
	}))
	for i := range count {
		s.produce(topic, fmt.Sprint("job", i))
		got, err := q.Receive(s.w.ctx, client.ReceiveOptions{Wait: waitTimeout})
		require.NoError(s.w.t, err)
		require.Len(s.w.t, got, 1)
		receipts = append(receipts, got[0].GetReceipt())
	}
	return q, receipts
}

// writeJobs makes a queue whose jobs are, by offset: done, delayed, dead, cancelled, leased, scheduled and ready.
func (s *sampleWriter) writeJobs(name string) {
	ctx := s.w.ctx
	topic := s.create(name, client.TopicSettings{})
	q, receipts := s.lease(name, 5)
	s.ok(q.Ack(ctx, receipts[0]))
	s.ok(q.Retry(ctx, sampleDelay, "not yet", receipts[1]))
	s.ok(q.GiveUp(ctx, "too hard", receipts[2]))
	s.ok(q.Cancel(ctx, 3))
	s.Receipts = append(s.Receipts, sampleToken{name, "work", receipts[4]})
	s.ok(topic.Schedule(ctx, client.After(sampleDelay), &logv1.Record{Value: []byte("scheduled")}))
	s.produce(name, "ready")
}

// writePinnedJobs makes a topic of which retention has left only a delayed and a scheduled job.
func (s *sampleWriter) writePinnedJobs(name string) {
	ctx := s.w.ctx
	topic := s.create(name, client.TopicSettings{KeepUnfinished: new(true), RetainAge: new(time.Second), RetainSize: new(uint64(1 << 30))})
	q, receipts := s.lease(name, 2)
	s.ok(q.Retry(ctx, sampleDelay, "not yet", receipts[0]))
	s.ok(q.Ack(ctx, receipts[1]))
	s.ok(topic.Schedule(ctx, client.After(sampleDelay), &logv1.Record{Value: []byte("scheduled")}))
	s.w.until("retention has passed the jobs", func() error {
		got, err := topic.Describe(ctx)
		if err == nil && got.GetPinnedJobs() != 2 {
			return fmt.Errorf("the topic is %v", got)
		}
		return err
	})
}

// prepareManaged prepares one node, and a proxy whose clients may manage topics. The proxy listens for Kafka's clients too.
func prepareManaged(t *testing.T) *world {
	const rules = `p, admin, *, admin
p, admin, *, produce
p, admin, *, consume
p, client, *, consume
p, node1, *, join
p, proxy1, *, impersonate
p, proxy1, *, produce
p, proxy1, *, consume
p, proxy1, *, manage
p, shop, *, produce
p, shop, *, consume
p, shop, *, manage
`
	file := filepath.Join(t.TempDir(), "policy.csv")
	require.NoError(t, os.WriteFile(file, []byte(rules), 0o600))
	w := prepare(t, nil, func(o *harness.Options) {
		o.Nodes = 1
		o.NodeConfig = fmt.Sprintf("acl { policy = %q }\nlog { segment_size = \"256KiB\" }\n", file)
		o.ProxyConfig = "principal = \"shop\"\n"
	})
	w.listenForKafka(w.proxy)
	return w
}

// compact compacts a topic, which also packs the log and completes all erasures. It returns the id of its erasure.
func (w *world) compact(topic string) uint64 {
	w.t.Helper()
	c := w.clientOf(w.proxy)
	erasure, err := c.Topic(topic).Compact(w.ctx)
	require.NoError(w.t, err)
	require.NoError(w.t, c.WaitErased(w.ctx, erasure.ID))
	return erasure.ID
}

// startSampleStore starts an empty S3 server, and opens samplePrefix in it.
func startSampleStore(t *testing.T) (*s3test.Server, *s3.Store) {
	server, err := s3test.Start()
	require.NoError(t, err)
	t.Cleanup(server.Close)
	store, err := s3.Open(server.Options(samplePrefix))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return server, store
}

// bucketEnv returns the variables with which a node uses samplePrefix, and evicts as much as it can.
func bucketEnv(server *s3test.Server) []string {
	o := server.Options(samplePrefix)
	return []string{
		"LOGD_BUCKET_URL=" + o.URL, "LOGD_BUCKET_ENDPOINT=" + o.Endpoint, "LOGD_BUCKET_CREDENTIALS_FILE=" + o.CredentialsFile,
		"LOGD_BUCKET_LOCAL_SIZE=64KiB", "LOGD_BUCKET_RESTORE_POINT_INTERVAL=1s", "LOGD_BUCKET_DELETE_DELAY=2s",
	}
}

// useBucket gives the first node a bucket from its next start on.
func (w *world) useBucket(server *s3test.Server) { w.Nodes[0].Env = bucketEnv(server) }

// saveObjects writes each object to a file below dir.
func saveObjects(t *testing.T, store *s3.Store, dir string) {
	for object, err := range store.List(t.Context(), "") {
		require.NoError(t, err)
		body, _, err := store.Load(t.Context(), object.Name)
		require.NoError(t, err)
		file := filepath.Join(dir, object.Name)
		require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
		require.NoError(t, os.WriteFile(file, body, 0o600))
	}
}

// serveObjects starts an S3 server with the objects that saveObjects has written to dir.
func serveObjects(t *testing.T, dir string) *s3test.Server {
	server, store := startSampleStore(t)
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		body, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		return store.Replace(t.Context(), name, body, "")
	}))
	return server
}
