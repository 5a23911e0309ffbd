package topicrestore

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

func (s *site) await(what string, isDone func() bool) {
	s.t.Helper()
	require.Eventually(s.t, isDone, timeout, 20*time.Millisecond, what)
}

func (s *site) describe(topic string) *logv1.Topic {
	t, err := s.proxy.Topic(topic).Describe(s.ctx)
	require.NoError(s.t, err)
	return t
}

// keysIn returns the keys of the records in a range.
func (s *site) keysIn(topic string, r client.Range) (keys []string) {
	s.t.Helper()
	require.NoError(s.t, s.proxy.Topic(topic).ScanPartitions(s.ctx, r, func(_ *uint32, rec *logv1.Record) error {
		keys = append(keys, string(rec.GetKey()))
		return nil
	}))
	return keys
}

// follow returns the keys that a follower of the whole topic gets, and then its error.
func (s *site) follow(topic string) func(n int) []string {
	got := make(chan string, 100)
	stop := testutil.Start(s.ctx, func(ctx context.Context) error {
		got <- fmt.Sprint(s.proxy.Topic(topic).FollowPartitions(ctx, client.Bound{}, func(_ *uint32, rec *logv1.Record) error {
			got <- string(rec.GetKey())
			return nil
		}))
		return nil
	})
	s.t.Cleanup(func() { _ = stop() })
	return func(n int) (keys []string) {
		for range n {
			keys = append(keys, testutil.Receive(s.t, timeout, got, "a record"))
		}
		return keys
	}
}

func TestNewRecordsFollowAllThatARestoreHasLost(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, func(n *config.Node) { n.Declared = []config.Topic{{Name: "orders", RetainAge: time.Hour}} })
	orders := s.proxy.Topic("orders")
	once := func(key string) uint64 {
		offset, err := orders.ProduceOnce(s.ctx, key, &logv1.Record{Key: []byte(key), Value: []byte(key)})
		require.NoError(t, err)
		return offset
	}
	s.await("the block applies", func() bool {
		described, _ := orders.Describe(s.ctx)
		return described.GetRetainSeconds() == 3600
	})
	once("ann")
	once("bob")
	_, err := orders.Cursor("at-end").Rewind(s.ctx, 2)
	require.NoError(t, err)
	file := s.backup()
	once("lost-1")
	once("lost-2")
	former := orders.WithID(s.describe("orders").GetId())
	consumer := s.kafka(kgo.ConsumeTopics("orders"))
	s.poll(consumer, 4)
	follower := s.follow("orders")
	follower(4)

	s.requireRefused(file, Options{Replace: true, RetainAge: new(2 * time.Hour)}, "would replace -retain-age")
	result := s.mustRestore(file, Options{Replace: true, JumpTo: record.JumpTarget(time.Now())})
	require.Equal(t, []Continuation{{"orders", 5}}, result.Continues)
	cursor, err := orders.Cursor("at-end").Describe(s.ctx)
	require.NoError(t, err)
	require.EqualValues(t, 5, cursor.GetNext())

	// A write that rests on a lost record is refused. Readers go on.
	for _, offset := range []uint64{3, 4} {
		require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(orders.ProduceAt(s.ctx, "", offset, &logv1.Record{Value: []byte("x")})))
		_, err := former.Read(s.ctx, offset)
		require.Equal(t, apierr.ReasonCompacted, apierr.ReasonOf(err))
	}
	require.NoError(t, orders.ProduceAt(s.ctx, "", 2, &logv1.Record{Key: []byte("cy"), Value: []byte("cy")}))
	require.Equal(t, []uint64{0, 1, 6}, []uint64{once("ann"), once("bob"), once("lost-1")})
	var keys []string
	require.NoError(t, former.ConsumeRange(s.ctx, 2, 7, func(r *logv1.Record) error {
		keys = append(keys, string(r.GetKey()))
		return nil
	}))
	require.Equal(t, []string{"cy", "lost-1"}, keys)
	require.Equal(t, keys, follower(2))
	for offset := range uint64(3) {
		require.Equal(t, keys, s.keysIn("orders", client.Range{From: client.AtOffset(2 + offset)}))
	}
	var values []string
	for len(values) < 2 && s.ctx.Err() == nil { // it may report the time without the topic
		consumer.PollFetches(s.ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	require.Equal(t, keys, values)

	// The same backup again loses those too.
	require.Equal(t, []Continuation{{"orders", 8}}, s.mustRestore(file, Options{Replace: true}).Continues)
	require.Equal(t, []uint64{1, 8}, []uint64{once("bob"), once("lost-1")})
}

func TestAFollowerOutlastsARestoreThatLosesNothing(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	for topic, partitions := range map[string]uint32{"one": 1, "three": 3} {
		s.create(topic, client.TopicSettings{Partitions: &partitions})
		once := func(key string) {
			_, err := s.proxy.Topic(topic).ProduceOnce(s.ctx, key, &logv1.Record{Key: []byte(key), Value: []byte(key)})
			require.NoError(t, err)
		}
		saved := []string{"ann", "bob", "cy", "dee"}
		for _, key := range saved {
			once(key)
		}
		next := s.follow(topic)
		require.Equal(t, saved, next(4))
		require.Empty(t, s.mustRestore(s.backup(), Options{Topic: topic, Replace: true}).Continues)
		for _, key := range append(saved, "eve") {
			once(key)
		}
		require.Equal(t, []string{"eve"}, next(1))
	}
}

func TestAFollowerOfLostRecordsGoesOnUnlessItMayKeepTheirValues(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	for topic, settings := range map[string]client.TopicSettings{
		"events":       {Partitions: new(uint32(3))},
		"values":       {Keys: new(logv1.KeyMode_KEY_MODE_NEWEST)},
		"spread-value": {Keys: new(logv1.KeyMode_KEY_MODE_NEWEST), Partitions: new(uint32(3))},
	} {
		s.create(topic, settings)
		s.produce(topic, "ann", "bob", "cy")
		file := s.backup()
		s.produce(topic, "lost-1", "lost-2")
		next := s.follow(topic)
		next(5)
		s.mustRestore(file, Options{Topic: topic, Replace: true})
		added := []string{"dee", "eve", "fay", "gus"}
		s.produce(topic, added...)
		if settings.Keys == nil {
			require.ElementsMatch(t, added, next(4))
		} else {
			require.Contains(t, next(1)[0], "restored from a backup")
		}
	}
}

func TestAPartitionThatReturnsAfterARestoreContinuesItsOffsets(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann")
	file := s.backup()
	grow := func() {
		_, err := s.proxy.Topic("orders").Set(s.ctx, client.TopicSettings{Partitions: new(uint32(2))})
		require.NoError(t, err)
		s.produce("orders:1", "bob")
	}
	grow()
	s.mustRestore(file, Options{Replace: true})
	grow()
	require.EqualValues(t, 3, s.describe("orders:1").GetNext())

	s.delete("orders")
	s.create("orders", client.TopicSettings{Partitions: new(uint32(2))})
	require.Zero(t, s.describe("orders").GetNext(), "a new topic")
}

func TestTheTombstoneOfAListedErasureGetsANewOffset(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.create("orders", client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)})
	s.produce("orders", "ann", "bob")
	file := s.backup()
	s.produce("orders", "lost")
	jumpTo := record.JumpTarget(time.Now())
	s.mustRestore(file, Options{Replace: true, JumpTo: jumpTo, Erasures: erasures(t, `{"key":"ann"}`)})
	tombstone, err := s.proxy.Topic("orders").Read(s.ctx, uint64(jumpTo))
	require.NoError(t, err)
	require.True(t, tombstone.GetTombstone())
}

func TestARecordForOneQueueFollowsItsTopicsNewName(t *testing.T) {
	addressed := func(to string) []byte { return record.AppendHeader(nil, record.HeaderOnlyQueue, to) }
	batchOf := func(first string) []byte {
		return record.AppendToBatch(record.AppendToBatch(nil, addressed(first)), addressed("other/mail"))
	}
	b := &export.Batch{Records: batchOf("orders:1/mail")}
	readdress(b, (&job{Options: Options{Topic: "orders", As: "old"}}).rename)
	require.Equal(t, batchOf("old:1/mail"), b.Records)
}

// gapped is the topics of a cluster that jumps again and again, with the keys that each must have.
type gapped struct {
	*site
	keys []string
	ends []uint64 // the next offsets before each jump
}

var gappedTopics = map[string]client.TopicSettings{
	"plain":      {},
	"compressed": {Compression: new(logv1.Compression_COMPRESSION_ZSTD)},
	"keyed":      {Keys: new(logv1.KeyMode_KEY_MODE_NEWEST)},
}

// write appends two keys. In the topic with keys, compaction leaves a hole after every gap.
func (g *gapped) write() {
	keys := []string{fmt.Sprint("key-", len(g.keys)), fmt.Sprint("key-", len(g.keys)+1)}
	g.keys = append(g.keys, keys...)
	g.produce("keyed", keys[0])
	for topic := range gappedTopics {
		for _, key := range keys {
			_, err := g.proxy.Topic(topic).Produce(g.ctx, &logv1.Record{Key: []byte(key), Value: bytes.Repeat([]byte(key), 4000)})
			require.NoError(g.t, err)
		}
	}
	g.produce(record.DefaultTopic, keys...)
}

// pack moves all records into packs, and compacts them.
func (g *gapped) pack() {
	erasure, err := g.proxy.Topic("keyed").Compact(g.ctx)
	require.NoError(g.t, err)
	g.await(fmt.Sprint("compaction ", erasure), func() bool { return len(g.keysIn("keyed", client.Range{})) == len(g.keys) })
}

// check runs every kind of reader over the gaps.
func (g *gapped) check() {
	t := g.t
	t.Helper()
	for _, name := range []string{"plain", "compressed", "keyed", record.DefaultTopic} {
		topic, described := g.proxy.Topic(name), g.describe(name)
		require.Zero(t, described.GetLowest(), name)
		require.Equal(t, g.keys, slices.Compact(g.keysIn(name, client.Range{})), name)
		newestFirst := slices.Compact(g.keysIn(name, client.Range{NewestFirst: true}))
		slices.Reverse(newestFirst)
		require.Equal(t, g.keys, newestFirst, name)
		var streamed []string
		require.NoError(t, topic.ConsumeRange(g.ctx, 0, described.GetNext(), func(r *logv1.Record) error {
			streamed = append(streamed, string(r.GetKey()))
			return nil
		}))
		require.Equal(t, g.keys, slices.Compact(streamed), name)
		if name == "keyed" {
			for _, key := range g.keys {
				_, err := topic.Key(key).Get(g.ctx)
				require.NoError(t, err)
			}
			continue
		}
		require.EqualValues(t, len(g.keys), apiconf.Records(described), name)
		last := min(3, len(g.keys))
		require.Equal(t, g.keys[len(g.keys)-last:], g.keysIn(name, client.Range{From: client.BeforeEnd(3)}), name)
		gaps, err := topic.Gaps(g.ctx)
		require.NoError(t, err)
		require.Len(t, gaps, len(g.ends))
		for i, gap := range gaps {
			require.Equal(t, g.ends[i], gap.GetFirst())
			_, err := topic.Read(g.ctx, gap.GetFirst()+7)
			info, _ := apierr.From(err)
			require.ErrorIs(t, info.Err(), apierr.Compacted{Topic: name, Offset: gap.GetFirst() + 7, Next: gap.GetNext()})
			after := g.keys[2*i+2:]
			require.Equal(t, strings.Join(after, " "), strings.Join(g.keysIn(name, client.Range{From: client.AtOffset(gap.GetFirst() + 7)}), " "))
			consumer := g.kafka(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{name: {0: kgo.NewOffset().At(int64(gap.GetFirst() + 7))}}))
			require.Len(t, g.poll(consumer, len(after)), len(after))
			consumer.Close()
		}
	}
	cursor, err := g.proxy.Topic("plain").Cursor("behind").Describe(g.ctx)
	require.NoError(t, err)
	require.EqualValues(t, len(g.keys)-1, cursor.GetLag())
	queue, err := g.proxy.Topic("plain").Queue("work").Describe(g.ctx)
	require.NoError(t, err)
	require.EqualValues(t, len(g.keys)-1, queue.GetLag())
}

// startFrom starts a cluster of one node, whose directory fill makes.
func startFrom(t *testing.T, fill func(dataDir string)) *site {
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
		o.Configure = func(n *config.Node) {
			n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t)
			n.Log.SegmentSize = 2 * config.MiB
		}
		fill(filepath.Join(o.Dir, "node1"))
	})
	return &site{c, t, testutil.Context(t, 5*timeout), clustertest.Dial(t, c)}
}

// importBackup goes on in a new cluster with the backup in a file.
func (g *gapped) importBackup(file []byte) {
	g.site = startFrom(g.t, func(dataDir string) {
		o := backup.RestoreOptions{DataDir: dataDir, Name: "node1", JumpTo: record.JumpTarget(time.Now()), Progress: func(uint64) {}}
		_, err := backup.Restore(g.ctx, bytes.NewReader(file), o)
		require.NoError(g.t, err)
	})
}

func (s *site) endpoint() config.MirrorCluster {
	f := s.Files(tlsconf.RoleAdmin)
	return config.MirrorCluster{Addresses: []string{s.Nodes()[0].Addr()}, TLS: config.TLS{CAFile: f.CA, CertFile: f.Cert, KeyFile: f.Key}}
}

// failOver copies all to a standby, loses a further record with the source, and goes on in the standby.
func (g *gapped) failOver() {
	standby := startSite(g.t, 1, nil)
	conf := config.DefaultMirror()
	conf.Mirror.From, conf.Mirror.To, conf.Mirror.Timeout = g.endpoint(), standby.endpoint(), timeout
	m, err := mirror.Open(conf, hclog.NewNullLogger())
	require.NoError(g.t, err)
	defer m.Close()
	stop := testutil.Start(g.ctx, m.Follow)
	g.await("the mirror follows", func() bool { return len(m.Last().Topics) > 0 })
	require.NoError(g.t, stop())
	require.NoError(g.t, m.CatchUp(g.ctx))
	g.produce("plain", "lost")
	conf.Mirror.From = config.MirrorCluster{}
	alone, err := mirror.Open(conf, hclog.NewNullLogger())
	require.NoError(g.t, err)
	defer alone.Close()
	_, err = alone.Promote(g.ctx, "", true)
	require.NoError(g.t, err)
	g.site = standby
}

// whileStopped verifies the files of the stopped node, and passes it to the callback.
func (g *gapped) whileStopped(use func(*offline.Node)) {
	g.Nodes()[0].Stop()
	o, err := offline.Open(vfs.OS{}, g.Nodes()[0].Config().DataDir, datadir.Subdir)
	require.NoError(g.t, err)
	defer func() { require.NoError(g.t, o.Close()) }()
	verdict, err := o.Verify(nil)
	require.NoError(g.t, err)
	require.Empty(g.t, verdict.Lost)
	require.Empty(g.t, o.Findings())
	use(o)
}

func TestGapsSurviveEveryWayToANewCluster(t *testing.T) {
	t.Parallel()
	g := &gapped{site: startSite(t, 1, nil)}
	for topic, settings := range gappedTopics {
		g.create(topic, settings)
	}
	g.write()
	g.giveUp("plain")
	_, err := g.proxy.Topic("plain").Cursor("behind").Rewind(g.ctx, 1)
	require.NoError(t, err)
	viaBackup := func() {
		file, err := os.ReadFile(g.backup())
		require.NoError(t, err)
		g.importBackup(file)
	}
	viaRebuild := func() {
		old := g.Nodes()[0].Config().DataDir
		g.whileStopped(func(o *offline.Node) {
			o.JumpTo = record.JumpTarget(time.Now())
			task, err := o.PlanRebuild(uuid.New().String())
			require.NoError(t, err)
			require.NoError(t, o.Rebuild(task))
		})
		g.site = startFrom(t, func(dataDir string) { require.NoError(t, os.CopyFS(dataDir, os.DirFS(old))) })
	}
	viaExport := func() {
		var file bytes.Buffer
		g.whileStopped(func(o *offline.Node) {
			_, err := o.Export(&file, offline.Selection{Uncommitted: true, To: math.MaxUint64}, nil)
			require.NoError(t, err)
		})
		g.importBackup(file.Bytes())
	}
	for i, jump := range []func(){viaBackup, viaRebuild, viaBackup, g.failOver, viaExport} {
		t.Logf("jump %d", i)
		g.ends = append(g.ends, g.describe("plain").GetNext())
		jump()
		g.checkLostTopic(fmt.Sprint("late-", i))
		g.check()
		g.write()
		g.check()
		if i > 0 { // the first rebuild finds the gap in the log
			g.pack()
			g.check()
		}
	}

	// A worker passes the gaps, and a trim deletes them with the records.
	var jobs []string
	for len(jobs) < len(g.keys)-1 {
		got, err := g.proxy.Topic("plain").Queue("work").Receive(g.ctx, client.ReceiveOptions{Wait: time.Minute})
		require.NoError(t, err)
		jobs = append(jobs, string(got[0].GetRecord().GetKey()))
	}
	require.Equal(t, g.keys[1:], jobs)
	for topic := range gappedTopics {
		last := g.describe(topic).GetNext() - 1
		trimmed, err := g.proxy.Topic(topic).Trim(g.ctx, last)
		require.NoError(t, err)
		require.Equal(t, last, trimmed.GetLowest(), topic)
	}
	cursor, err := g.proxy.Topic("plain").Cursor("behind").Describe(g.ctx)
	require.NoError(t, err)
	require.EqualValues(t, 1, cursor.GetLag())
}

// upToGaps returns c without what the gaps of a restore change. saved has the partitions' ends before those.
func (c contents) upToGaps(saved contents) contents {
	c.Topics, c.Consumers = slices.Clone(c.Topics), slices.Clone(c.Consumers)
	ends := map[string]record.Offset{}
	for i := range c.Topics {
		if t := &c.Topics[i]; len(t.Gaps) == 1 && t.Gaps[0].To == t.Next {
			t.Next, t.Gaps = t.Gaps[0].From, nil
		}
		ends[saved.Topics[i].Name] = saved.Topics[i].Next
	}
	for i := range c.Consumers {
		k := &c.Consumers[i]
		end := ends[k.Topic]
		if k.Queue { // the fresh jobs before a gap have a row
			var rows []jobs.Job
			for j := range k.Rows {
				rows = append(rows, *j)
			}
			if k.Next < end {
				rows = append(rows, jobs.Job{Offset: k.Next, Link: end})
			}
			slices.SortFunc(rows, func(a, b jobs.Job) int { return cmp.Compare(a.Offset, b.Offset) })
			k.Next, k.Pages = end, []jobs.Page{{Rows: rows}}
		}
		k.Next = min(k.Next, end)
	}
	return c
}

func TestAReceiptFromBeforeARestoreIsCalledStale(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann")
	q := s.proxy.Topic("orders").Queue("work")
	got, err := q.Receive(s.ctx, client.ReceiveOptions{Wait: time.Minute})
	require.NoError(t, err)
	s.mustRestore(s.backup(), Options{Replace: true})
	_, err = q.Ack(s.ctx, got[0].GetReceipt())
	require.ErrorContains(t, err, "was restored or recreated")
}

func TestJobsStayPinnedOnBothSidesOfAGap(t *testing.T) {
	t.Parallel()
	g := &gapped{site: startSite(t, 1, nil)}
	g.create("plain", client.TopicSettings{KeepUnfinished: new(true), RetainSize: new(uint64(1 << 30))})
	viaBackup := func() {
		file, err := os.ReadFile(g.backup())
		require.NoError(t, err)
		g.importBackup(file)
	}
	leaveOneOfThree := func(pinned string) {
		g.produce("plain", "done", pinned, "done")
		q := g.proxy.Topic("plain").Queue("work")
		for range 3 {
			got, err := q.Receive(g.ctx, client.ReceiveOptions{Wait: time.Minute})
			require.NoError(t, err)
			if string(got[0].GetRecord().GetKey()) == pinned {
				_, err = q.GiveUp(g.ctx, "broken", got[0].GetReceipt())
			} else {
				_, err = q.Ack(g.ctx, got[0].GetReceipt())
			}
			require.NoError(t, err)
		}
	}
	leaveOneOfThree("before")
	viaBackup()
	leaveOneOfThree("after")
	_, err := g.proxy.Topic("plain").SetRetention(g.ctx, time.Second)
	require.NoError(t, err)
	g.await("the floor passes all", func() bool { return g.describe("plain").GetLowest() == g.describe("plain").GetNext() })
	for _, move := range []func(){func() {}, viaBackup, g.failOver, viaBackup} {
		move()
		var keys []string
		for j, err := range g.proxy.Topic("plain").Queue("work").Jobs(g.ctx, client.JobFilter{}) {
			require.NoError(t, err)
			keys = append(keys, string(j.GetRecord().GetKey()))
		}
		require.Equal(t, []string{"before", "after"}, keys)
	}
}
