package offline_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const (
	home       = "/data"
	logDir     = home + "/raft/log/"
	oldCluster = "0f0e0d0c-0b0a-4908-8706-050403020100"
	newCluster = "1f0e0d0c-0b0a-4908-8706-050403020100"
)

type noPeers struct{ repair.Source }

func (noPeers) Known() []string { return nil }

// server is a single node in virtual time.
type server struct {
	*replica.Replica
	t     *testing.T
	fs    *memfs.FS
	ended chan error
	seq   uint64

	cannotPack *faultfs.Switch // it keeps a purge from racing with the stop
}

// tryStart returns once the server leads, or has failed.
func tryStart(t *testing.T, fs *memfs.FS, configure func(*replica.Config)) (*server, error) {
	id, err := datadir.LoadNodeID(fs, home, "n1")
	require.NoError(t, err)
	cannotPack := new(faultfs.Switch)
	isPack := func(op faultfs.Op) bool { return op.Kind == faultfs.Create && strings.Contains(op.Path, "/packs/") }
	disk := faultfs.Wrap(fs, faultfs.When(faultfs.All(cannotPack.On, isPack), faultfs.Fail(syscall.ENOSPC)))
	c := replica.Config{
		ID: id, FS: disk, Dir: home + "/raft", SegmentBytes: 16 << 10, Reserve: 1 << 20, Heartbeat: time.Second, Source: noPeers{},
		Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("alone") },
	}
	if configure != nil {
		configure(&c)
	}
	r, err := replica.Open(c)
	if err != nil {
		return nil, err
	}
	if c.FirstFormat != 0 { // with an old one, the server stands in for an older release, and does not migrate
		r.Topics().MinFormat = min(c.FirstFormat, replica.OldestFormat)
	}
	s := &server{Replica: r, t: t, fs: fs, ended: make(chan error, 1), cannotPack: cannotPack}
	t.Cleanup(func() { _ = r.Close() })
	go func() { s.ended <- r.Run(t.Context()) }()
	if !r.HasState() {
		require.NoError(t, r.Bootstrap(t.Context(), oldCluster, []string{id}))
	}
	for began := time.Now(); !r.View().IsLeader; time.Sleep(100 * time.Millisecond) {
		if len(s.ended) > 0 {
			return nil, errors.Join(<-s.ended, r.Close())
		}
		require.Less(t, time.Since(began), time.Minute, "the server neither starts nor fails: %s", r.WaitsFor())
	}
	return s, nil
}

func inFormat(format int) func(*replica.Config) {
	return func(c *replica.Config) { c.FirstFormat = format }
}

func start(t *testing.T, fs *memfs.FS, configure func(*replica.Config)) *server {
	s, err := tryStart(t, fs, configure)
	require.NoError(t, err)
	return s
}

func (s *server) stop() {
	require.NoError(s.t, s.Close())
	require.NoError(s.t, <-s.ended)
}

func (s *server) submit(parts ...record.Part) []replica.PartResult {
	b := replica.Batch{Sequence: replica.Sequence{Producer: [16]byte{byte(s.View().Term)}, FirstSeq: s.seq}, Parts: parts, Timestamp: time.Now().UnixNano()}
	for _, p := range parts {
		b.Count += p.Count
	}
	s.seq += uint64(b.Count)
	pending, err := s.Submit(b)
	require.NoError(s.t, err)
	result, err := pending.Wait(s.t.Context())
	require.NoError(s.t, err)
	return result.Parts
}

// part returns two records that no other call returns.
func (s *server) part(topic string) record.Part {
	p := record.Part{Topic: topic, Count: 2, Key: record.Key{byte(s.View().Term), byte(s.seq), byte(s.seq >> 8)}}
	for n := s.seq; n < s.seq+2; n++ {
		rec, err := proto.Marshal(&logv1.Record{Key: fmt.Append(nil, "k", n%5), Value: fmt.Append(nil, topic, n, strings.Repeat(".", int(n*37%150))), Timestamp: 1})
		require.NoError(s.t, err)
		p.Records = record.AppendToBatch(p.Records, rec)
	}
	return p
}

// produce appends one entry with a part for each topic.
func (s *server) produce(topics ...string) {
	var parts []record.Part
	for _, topic := range topics {
		parts = append(parts, s.part(topic))
	}
	for _, r := range s.submit(parts...) {
		require.NoError(s.t, r.Err)
	}
}

// produceRefused leaves records in the log that no reader may ever get.
func (s *server) produceRefused(topic string) {
	p := s.part(topic)
	p.Conditional, p.Expected = true, 9999
	require.Error(s.t, s.submit(p)[0].Err)
}

func (s *server) create(topic string, c record.TopicConfig) {
	require.NoError(s.t, s.CreateTopic(s.t.Context(), topic, c, 0))
}

func (s *server) erase(topic string, offset record.Offset) {
	_, err := s.Erase(s.t.Context(), topic, manifest.Erase{Ranges: []manifest.Range{{From: offset, To: offset + 1}}})
	require.NoError(s.t, err)
}

// advance moves a cursor by one record, and returns the token.
func (s *server) advance(name record.Consumer) string {
	step, err := s.Consumers().Next(s.t.Context(), dispatch.Caller{}, dispatch.CursorAsk{CursorScope: catalog.CursorScope{Consumer: name}})
	require.NoError(s.t, err)
	require.NoError(s.t, s.Consumers().Commit(s.t.Context(), catalog.CursorScope{Consumer: name}, step.Done.Token()))
	return step.Done.Token()
}

// work finishes up to n jobs, and returns their offsets.
func (s *server) work(name record.Consumer, n int) (offsets []record.Offset) {
	jobs, _, err := s.Consumers().Receive(s.t.Context(), dispatch.Caller{}, name, dispatch.ReceiveRequest{Max: n, Wait: time.Second})
	require.NoError(s.t, err)
	for _, j := range jobs {
		_, _, err := s.Consumers().Ack(s.t.Context(), name, dispatch.Ack{Receipts: []string{j.Receipt.Token()}})
		require.NoError(s.t, err)
		offsets = append(offsets, j.Receipt.Offset)
	}
	return offsets
}

type topicContents struct {
	name    string
	config  record.TopicConfig
	next    record.Offset
	records map[record.Offset]string
}

// contents reads all topics, by id.
func (s *server) contents() map[uint64]topicContents {
	topics, err := s.Topics().List()
	require.NoError(s.t, err)
	all := map[uint64]topicContents{}
	for _, t := range topics {
		c := topicContents{t.Name, t.Config, t.Next, map[record.Offset]string{}}
		at, err := s.Topics().Records.Lowest(t)
		require.NoError(s.t, err)
		for at < t.Next {
			batches, err := s.Topics().Records.Read(t, at, 1<<20, func(n int) []byte { return make([]byte, n) })
			require.NoError(s.t, err, "offset %d of %s", at, t.Name)
			for _, b := range batches {
				records, _ := testutil.Records[string](b.Records)
				for i, rec := range records {
					if offset := b.First + record.Offset(i); offset >= at {
						c.records[offset] = rec
					}
				}
				at = b.Next()
			}
		}
		all[t.ID] = c
	}
	return all
}

// progress returns the first unfinished offset of each consumer.
func (s *server) progress() map[record.Consumer]record.Offset {
	all := map[record.Consumer]record.Offset{}
	for _, c := range s.Topics().Consumers.List() {
		all[c.Consumer] = c.FirstOpen()
	}
	return all
}
