package topicrestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func (s *site) requireRefused(file string, o Options, want string) {
	s.t.Helper()
	before := s.contents("*")
	o.OnStep = at(Fencing, func() { s.t.Errorf("the restore has begun, instead of failing with %q", want) })
	_, err := s.restore(file, o)
	require.ErrorContains(s.t, err, want)
	require.Equal(s.t, before.Records, s.contents("*").Records)
}

func TestRefusalsChangeNothing(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, func(n *config.Node) {
		n.Topics.Protect = []string{"vault*"}
		n.Declared = []config.Topic{{Name: "unused"}}
	})
	s.create("orders", client.TopicSettings{Partitions: new(uint32(2))})
	s.create("audit", client.TopicSettings{AppendOnly: new(true)})
	for _, topic := range []string{"orders", "audit", "vault"} {
		s.produce(topic, "ann", "bob")
	}
	file := s.backup()
	s.requireRefused(file, Options{}, "With -replace")
	s.requireRefused(file, Options{Topic: "typo"}, `no topic "typo"`)
	s.requireRefused(file, Options{Topic: "audit", Replace: true}, "is append-only")
	s.requireRefused(file, Options{Topic: "vault", Replace: true}, "is protected")
	s.requireRefused(file, Options{Topic: "default", Replace: true}, "-as")
	s.requireRefused(file, Options{Replace: true, Erasures: erasures(t, `{"offsets":"0"}`)}, `line 1: topic "orders" has several partitions`)
	s.requireRefused(file, Options{Replace: true, WorkDir: filepath.Dir(file)}, "belongs to no restore")
	s.requireRefused(file, Options{Replace: true, Approve: func(*Plan) error { return errors.New("no") }}, "no")

	content, err := os.ReadFile(file)
	require.NoError(t, err)
	broken := filepath.Join(t.TempDir(), "broken")
	for _, changed := range [][]byte{content[:len(content)-1], bytes.Replace(content, []byte("of bob"), []byte("of rob"), 1)} {
		require.NoError(t, os.WriteFile(broken, changed, 0o600))
		s.requireRefused(broken, Options{Replace: true}, "incomplete or corrupt")
	}

	// A missing topic needs no deletion, and one that never had a record is filled in place.
	for _, name := range []string{"vault-2", "unused"} {
		s.mustRestore(file, Options{As: name})
		require.Equal(t, s.contents("orders").Records["orders:1"], s.contents(name).Records[name+":1"])
	}
}

// U2
func TestAnErasureTakesTheDeadLettersThatMayBeCopies(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "earlier", "unrelated")
	s.giveUp("orders")
	s.giveUp("orders")
	s.delete("orders")
	s.create("orders", client.TopicSettings{})
	s.produce("orders", "ann")
	s.giveUp("orders")
	// Released clients redrive a dead letter by appending it again.
	redriven, err := s.proxy.Topic("orders.dead").Read(s.ctx, 2)
	require.NoError(t, err)
	redriven.Offset = 0
	redriven.Headers = []*logv1.Header{{Key: record.HeaderOnlyQueue, Value: []byte("orders/work")}}
	_, err = s.proxy.Topic("orders").Produce(s.ctx, redriven)
	require.NoError(t, err)
	s.produce("orders", "bob")
	_, err = s.proxy.Topic("orders").Trim(s.ctx, 1)
	require.NoError(t, err)
	file := s.backup()

	for name, list := range map[string]string{
		"by-record": `{"offsets":0}`,
		"by-both":   `{"offsets":0}` + "\n" + `{"topic":"orders.dead","offsets":2}`,
	} {
		s.mustRestore(file, Options{As: name, Erasures: erasures(t, list)})
		restored := fmt.Sprint(s.contents(name).Records)
		for value, isKept := range map[string]bool{"of ann": false, "of earlier": false, "of unrelated": true, "of bob": true} {
			require.Equal(t, isKept, strings.Contains(restored, value), "%s in %s: %s", value, name, restored)
		}
	}
}

func TestNoListedErasureIsUndone(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.create("orders", client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)})
	s.produce("orders", "ann", "bob", "cy", "ann", "dee")
	s.giveUp("orders")
	s.giveUp("orders")
	file := s.backup()
	_, err := s.proxy.Topic("orders").EraseKey(s.ctx, []byte("ann"))
	require.NoError(t, err)
	require.NoError(t, s.proxy.Topic("orders").Queue("work").Delete(s.ctx))
	s.delete("orders")
	s.requireRefused(file, Options{}, `topic "orders.dead" exists`)
	s.delete("orders.dead")
	refusedDir := t.TempDir()
	s.requireRefused(file, Options{WorkDir: refusedDir}, "-no-erasures is refused")
	require.NoDirExists(t, filepath.Join(refusedDir, nodeDir))
	s.requireRefused(file, Options{As: "old"}, "-no-erasures is refused")

	// The target is a new cluster, so none of its files has had the values.
	target := startSite(t, 1, nil)
	result := target.mustRestore(file, Options{Erasures: erasures(t, `{"key":"ann"}`+"\n"+`{"offsets":1}`+"\n"+`{"key":"Cy"}`)})
	require.Equal(t, &tally{Lines: 3, Records: 5, Unmatched: []int{3}}, result.Erased, "with two dead letters")
	require.Contains(t, result.Plan.String(), "No record was found for 1 key of the list, first in line 3")
	var stored []byte
	err = filepath.WalkDir(target.Nodes()[0].Config().DataDir, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			content, _ := os.ReadFile(path) // the node may remove a file
			stored = append(stored, content...)
		}
		return nil
	})
	require.NoError(t, err)
	for value, isKept := range map[string]bool{"of ann": false, "of bob": false, "of cy": true, "of dee": true} {
		require.Equal(t, isKept, bytes.Contains(stored, []byte(value)), value)
	}

	// An erasure between the question and the answer is not on the list.
	erase := func(*Plan) error {
		_, err := target.proxy.Topic("orders").Erase(s.ctx, 2)
		return err
	}
	_, err = target.restore(file, Options{Replace: true, Erasures: erasures(t, ""), Approve: erase})
	require.ErrorIs(t, err, errNewErasure)
	_, err = target.restore(file, Options{Replace: true, Erasures: erasures(t, ""), OnStep: at(Fencing, func() {
		_, err := target.proxy.Topic("orders").Erase(s.ctx, 4)
		require.NoError(t, err)
	})})
	require.ErrorIs(t, err, errNewErasure)
}

func TestAbortsAndRivals(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, func(n *config.Node) { n.Topics.Protect = []string{"vault"} })
	s.produce("orders", "ann", "bob")
	file := s.backup()
	s.produce("orders", "cy")
	abort := func(topic string) func() {
		return func() {
			result, err := Abort(s.ctx, s.connect(), topic, "")
			require.NoError(t, err)
			require.True(t, result.IsAborted)
		}
	}

	// A client writes between the abort and the deletion of a restore that still runs.
	_, err := s.restore(file, Options{Replace: true, OnStep: at(Deleting, func() {
		abort("orders")()
		s.produce("orders", "dee")
	})})
	require.ErrorIs(t, err, errAborted)
	present := s.contents("orders")
	require.Len(t, present.Records["orders"], 4)

	dir := t.TempDir()
	_, err = s.restore(file, Options{Replace: true, WorkDir: dir, OnStep: at(Promoting, func() {
		_, err := s.restore(file, Options{Replace: true})
		require.ErrorContains(t, err, "another restore of topic")
		_, err = s.restore(file, Options{As: "beside", WorkDir: dir})
		require.ErrorContains(t, err, "another logd topic restore is running")
		s.mustRestore(file, Options{As: "beside"})
		abort("orders")()
	})})
	require.ErrorIs(t, err, errAborted)
	require.Empty(t, s.contents("orders").Topics)
	require.Len(t, s.contents("beside").Records["beside"], 2)

	aborted, err := Abort(s.ctx, s.connect(), "orders", dir)
	require.NoError(t, err)
	require.NoDirExists(t, filepath.Join(dir, nodeDir))
	require.Contains(t, aborted.String(), "Its records are now only in "+aborted.Replaced)
	s.requireRefused(file, Options{WorkDir: dir}, "has the backup of a topic that an earlier restore has replaced")
	s.mustRestore(aborted.Replaced, Options{})
	require.Equal(t, present, s.contents("orders"))

	_, err = s.restore(file, Options{As: "vault", OnStep: at(Promoting, abort("vault"))})
	require.ErrorIs(t, err, errAborted)
	require.Empty(t, s.contents("vault").Topics)

	// The first record arrives between the last check and the fence.
	_, err = s.restore(file, Options{As: "new", OnStep: at(Fencing, func() { s.produce("new", "ann") })})
	require.ErrorContains(t, err, "has changed nothing")
	s.produce("new", "bob")
	require.Len(t, s.contents("new").Records["new"], 2)
}

func TestClientsWaitForARestoreAcrossAFailover(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3, nil)
	s.produce("orders", "ann", "bob")
	file := s.backup()
	s.delete("orders")
	var followed []string
	var clients sync.WaitGroup
	onStep := func(step Step) {
		if step != Copying && step != Promoting { // the topic is missing, or has all its records
			return
		}
		leader, err := s.WaitLeader(s.ctx)
		require.NoError(t, err)
		connect := s.connect()
		connect.Address = leader.Addr()
		node, err := connect.Dial()
		require.NoError(t, err)
		defer node.Close()
		for name, topic := range map[string]*client.Topic{"node": node.Topic("orders"), "proxy": s.proxy.Topic("orders")} {
			_, produceErr := topic.Produce(s.ctx, &logv1.Record{Value: []byte("early")})
			_, cursorErr := topic.Cursor("c").Next(s.ctx, "", 0)
			_, queueErr := topic.Queue("q").Receive(s.ctx, client.ReceiveOptions{})
			errs := []error{produceErr, cursorErr, queueErr}
			if name == "node" { // the proxy tries the other nodes for seconds
				_, readErr := topic.Read(s.ctx, 0)
				errs = append(errs, readErr, topic.Scan(s.ctx, client.Range{}, func(*logv1.Record) error { return nil }))
			}
			for i, err := range errs {
				require.ErrorContains(t, err, "being restored", "call %d at the %s", i, name)
				require.Contains(t, []apierr.Reason{apierr.ReasonNotSent, apierr.ReasonOverloaded}, apierr.ReasonOf(err), "call %d at the %s", i, name)
			}
		}
		if step != Copying {
			return
		}
		clients.Go(func() {
			ctx, stop := context.WithCancel(s.ctx)
			defer stop()
			err := s.proxy.Topic("orders").Follow(ctx, 0, func(r *logv1.Record) error {
				followed = append(followed, string(r.GetKey()))
				if len(followed) == 2 {
					stop()
				}
				return nil
			})
			t.Log("the reader has ended:", err)
		})
		leader.Stop()
		require.NoError(t, leader.Revive())
	}
	s.mustRestore(file, Options{OnStep: onStep})
	clients.Wait()
	require.Equal(t, []string{"ann", "bob"}, followed)
	require.Equal(t, contentsOf(t, file, "orders"), s.contents("orders"))
}

// writeOldBackup writes a backup with a record of each age, in the first version if the topic is "default".
func writeOldBackup(t *testing.T, topic export.Topic, ages ...time.Duration) string {
	topic.Next = topic.First + record.Offset(len(ages))
	var content bytes.Buffer
	w, err := export.NewWriter(&content, export.NewHeader("aaaaaaaa-0000-4000-8000-000000000001", []export.Topic{topic}))
	require.NoError(t, err)
	for i, age := range ages {
		at := time.Now().Add(-age).UnixNano()
		records, err := record.StoreBatch([]byte{3, 10, 1, 'x'}, 1, record.MaxBytes, at)
		require.NoError(t, err)
		require.NoError(t, w.Batch(&export.Batch{Topic: topic.Name, FirstOffset: topic.First + record.Offset(i), Count: 1, Timestamp: at, Records: records}))
	}
	require.NoError(t, w.End())
	file := filepath.Join(t.TempDir(), "old.logd")
	require.NoError(t, os.WriteFile(file, content.Bytes(), 0o600))
	return file
}

func TestOldRecordsKeepTheirTimes(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, func(n *config.Node) { n.Retain.Age = 10 * time.Hour })
	s.produce("other", "young")
	ages := []time.Duration{30 * time.Hour, 20 * time.Hour, 5 * time.Hour, time.Hour}
	file := writeOldBackup(t, export.Topic{Name: "orders", ID: 2, First: 100, Config: record.TopicConfig{RetainAge: 24 * time.Hour}}, ages...)
	dir := t.TempDir()
	var shown *Plan
	_, err := s.restore(file, Options{WorkDir: dir, Approve: func(p *Plan) error {
		shown = p
		return errors.New("no")
	}})
	require.Error(t, err)
	require.Contains(t, shown.String(), "Retention may delete 1 offset of orders at once, by the age of 1d")

	result := s.mustRestore(file, Options{WorkDir: dir, RetainAge: new(72 * time.Hour)})
	require.Equal(t, []ReturningTopic{{Name: "orders", Partitions: 1, Offsets: 4, AgeSeconds: 72 * 3600}}, result.Returns)
	for ago, want := range map[time.Duration]uint64{40 * time.Hour: 100, 25 * time.Hour: 101, 2 * time.Hour: 103, 30 * time.Minute: 104} {
		got, err := s.proxy.Topic("orders").OffsetAt(s.ctx, time.Now().Add(-ago))
		require.NoError(t, err)
		require.Equal(t, want, got, "%v ago, although a younger record of another topic precedes them in the log", ago)
	}

	file = writeOldBackup(t, export.Topic{Name: record.DefaultTopic, First: 7}, ages...)
	result = s.mustRestore(file, Options{Topic: record.DefaultTopic, As: "old"})
	require.EqualValues(t, 2, result.Returns[0].Expired, "by the cluster's age")
	require.Equal(t, contentsOf(t, file, record.DefaultTopic).Records[record.DefaultTopic][2:], lastOf(s.contents("old").Records["old"], 2))
	require.Len(t, s.contents("other").Records["other"], 1)
}

func lastOf(all []string, n int) []string { return all[len(all)-n:] }

func TestAnotherNameGetsTheQueuesWithoutTheirSchedules(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann", "bob")
	s.giveUp("orders")
	_, err := s.proxy.Topic("orders").Queue("work").Set(s.ctx, &logv1.QueueSettings{Cron: new("0 0 1 1 *")})
	require.NoError(t, err)
	file := s.backup()
	s.mustRestore(file, Options{As: "orders-old"})
	require.Equal(t, contentsOf(t, file, "orders"), s.contents("orders"))

	q := s.proxy.Topic("orders-old").Queue("work")
	described, err := q.Describe(s.ctx)
	require.NoError(t, err)
	require.Empty(t, described.GetSettings().GetCron())
	sent, err := q.Redrive(s.ctx, 0)
	require.NoError(t, err)
	require.EqualValues(t, 1, sent)
	got, err := q.Receive(s.ctx, client.ReceiveOptions{Max: 10})
	require.NoError(t, err)
	require.Len(t, got, 2)
}

func TestAStandbyGetsTheRestoredTopic(t *testing.T) {
	t.Parallel()
	s, standby := startSite(t, 1, nil), startSite(t, 1, nil)
	conf := config.DefaultMirror()
	for end, c := range map[*config.MirrorCluster]*site{&conf.Mirror.From: s, &conf.Mirror.To: standby} {
		f := c.Files(tlsconf.RoleAdmin)
		*end = config.MirrorCluster{Addresses: []string{c.Nodes()[0].Addr()}, TLS: config.TLS{CAFile: f.CA, CertFile: f.Cert, KeyFile: f.Key}}
	}
	conf.Mirror.Topics = []string{"orders"}
	m, err := mirror.Open(conf, hclog.NewNullLogger())
	require.NoError(t, err)
	defer m.Close()
	stop := testutil.Start(s.ctx, m.Follow)
	await := func(state mirror.State, last uint64) {
		t.Helper()
		testutil.Eventually(t, timeout, func() error {
			topics := m.Last().Topics
			if !slices.ContainsFunc(topics, func(t mirror.TopicStatus) bool {
				return t.State == state && (last == 0 || t.LastCopied != nil && *t.LastCopied == last)
			}) {
				return fmt.Errorf("the mirror has %+v", topics)
			}
			return nil
		})
	}
	s.produce("orders", "ann", "bob", "cy")
	_, err = s.proxy.Topic("orders").Trim(s.ctx, 1)
	require.NoError(t, err)
	file := s.backup()
	s.produce("orders", "dee")
	await(mirror.Copying, 3)
	standby.requireRefused(file, Options{Replace: true}, "is a mirror's copy")

	s.mustRestore(file, Options{Replace: true})
	await(mirror.Recreated, 0)
	standby.delete("orders")
	await(mirror.Copying, 4) // the last offset of its gap
	require.Equal(t, contentsOf(t, file, "orders").Records, standby.contents("orders").Records)
	require.NoError(t, stop())

	// A failover finds the mirror's link, although the standby also has that of a restore.
	standby.mustRestore(file, Options{As: "old"})
	s.Nodes()[0].Stop()
	conf.Mirror.From = config.MirrorCluster{}
	alone, err := mirror.Open(conf, hclog.NewNullLogger())
	require.NoError(t, err)
	defer alone.Close()
	_, err = alone.Promote(s.ctx, "", true)
	require.NoError(t, err)
	standby.produce("orders", "eve")
}

func TestRetentionSparesATopicUntilItsRestoreEnds(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	config := record.TopicConfig{RetainAge: time.Second}
	file := writeOldBackup(t, export.Topic{Name: "orders", ID: 2, Config: config}, time.Hour)
	awaitExpiry := func(topic string) {
		testutil.Eventually(t, timeout, func() error {
			if left := s.contents(topic).Records; len(left) > 0 {
				return fmt.Errorf("topic %s has %v", topic, left)
			}
			return nil
		})
	}
	s.mustRestore(file, Options{OnStep: at(Promoting, func() {
		s.create("later", client.TopicSettings{RetainAge: &config.RetainAge})
		s.produce("later", "ann")
		awaitExpiry("later") // by the floor that the two topics share
		copied, err := s.proxy.Topic("orders").Describe(s.ctx)
		require.NoError(t, err)
		require.EqualValues(t, 1, copied.GetNext()-copied.GetLowest())
	})})
	awaitExpiry("orders")
}

// Workers may have started before the restore. Their queue keeps its topic of dead letters from being deleted.
func TestAnAppendOnlyTopicWithAQueueIsFilledInPlace(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("plain", "ann")
	s.produce("orders", "ann", "bob")
	s.giveUp("orders")
	file := s.backup()
	startWorkers := func(topic string) {
		s.create(topic, client.TopicSettings{AppendOnly: new(true)})
		_, err := s.proxy.Topic(topic).Queue("early").Ensure(s.ctx, &logv1.QueueSettings{})
		require.NoError(t, err)
		require.Len(t, s.contents(topic).Topics, 2, "the queue has created the topic of its dead letters")
	}

	for source, name := range map[string]string{"orders": "vault", "plain": "safe"} {
		startWorkers(name)
		s.mustRestore(file, Options{Topic: source, As: name})
		want, got := s.contents(source), s.contents(name)
		require.Equal(t, want.Records[source], got.Records[name])
		require.Len(t, got.Records[name+".dead"], len(want.Records[source+".dead"]))
		s.produce(name, "cy")
	}

	// These letters are of an earlier topic of that name.
	s.produce("reused.dead", "old")
	startWorkers("reused")
	s.requireRefused(file, Options{As: "reused", Replace: true}, `"reused.dead" cannot be replaced, since it takes the dead letters of a queue`)
}
