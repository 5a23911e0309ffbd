package readers_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/agent"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/exporttest"
)

// copies are what the readers of a whole cluster have made of it. Each of them runs once in a round.
type copies struct {
	backup, slowBackup, export, dump records
	clusters                         map[origin]*copyCluster
}

// records are the contents of a file, by the stored name of their partition.
type records map[string]results

// An origin says how a cluster has got the site's records.
type origin int

const (
	imported origin = iota // from the backup
	restored               // from the bucket's restore point
	mirrored
)

// A copyCluster is a single node with a copy of the site's records.
type copyCluster struct {
	*devcluster.Cluster
	proxy *client.Client
}

func inFile(choose func(*copies) records) func(*round, *query) (cell, error) {
	return func(r *round, q *query) (cell, error) { return q.ofFile(choose(&r.copies)) }
}

func inCopy(o origin, read call) func(*round, *query) (cell, error) {
	return func(r *round, q *query) (cell, error) { return read(r.clusters[o].proxy, q) }
}

func (q *query) ofFile(file records) (cell, error) {
	own := *q
	own.isBare = false // a file keeps its partitions apart
	return own.ofRange(file[record.RowName(q.topic, int(q.partition))])
}

// makeCopies runs the readers of the whole cluster. It stops one node for the offline tools, and starts it again.
func (s *site) makeCopies() copies {
	c := copies{clusters: map[origin]*copyCluster{}}
	var file bytes.Buffer
	require.NoError(s.t, writeBackup(s.ctx, s.proxy, "", &file))
	c.backup = readExport(s.t, bytes.NewReader(file.Bytes()))
	c.clusters[imported] = s.importBackup(&file)
	c.clusters[mirrored] = s.mirror()
	if s.bucket.URL != "" {
		c.clusters[restored] = s.restoreBucket()
	}

	stopped := s.Nodes()[2] // the first one holds the files of the slow backups
	stopped.Stop()
	c.export, c.dump = s.readOffline(stopped)
	require.NoError(s.t, stopped.Revive())
	s.awaitApplied()
	return c
}

// close stops the copies' clusters, so that they take no time from the next round.
func (c *copies) close(t *testing.T) {
	for _, cluster := range c.clusters {
		require.NoError(t, cluster.Close())
	}
}

// writeBackup saves a topic, or all if the name is empty.
func writeBackup(ctx context.Context, from *client.Client, topic string, to io.Writer) error {
	_, err := backup.Write(ctx, from, to, backup.Options{Topic: topic, To: math.MaxUint64, Timeout: siteTimeout, Progress: func(uint64) {}})
	return err
}

// backupTurns limits the backups in flight. A node holds files for 16 of them, and would end the hold of the slow one, which is idle.
var backupTurns = make(chan struct{}, 8)

// readTopicBackup saves one topic. The node then reads it by offset where it can, and does not scan its files.
func readTopicBackup(r *round, q *query) (cell, error) {
	backupTurns <- struct{}{}
	defer func() { <-backupTurns }()
	var file bytes.Buffer
	if err := writeBackup(q.ctx, r.proxy, q.topicName, &file); err != nil {
		return "", err
	}
	return q.ofFile(readExport(q.t, &file))
}

// beginBackup starts a backup, and pauses it once the first node has planned it and holds its files. No record is read
// before the returned function lets it finish.
func (s *site) beginBackup() (finish func() records) {
	planned, resumed := make(chan struct{}), make(chan struct{})
	notePlanned := sync.OnceFunc(func() { close(planned) })
	pause := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if strings.Contains(method, "/FetchBackup") {
			notePlanned()
			select {
			case <-resumed:
			case <-ctx.Done():
			}
		}
		return open(ctx, desc, conn, method, opts...)
	}
	admin := dialNode(s.t, s.Cluster, s.Nodes()[0], grpc.WithChainStreamInterceptor(pause))
	var file bytes.Buffer
	ended := make(chan error, 1)
	go func() { ended <- writeBackup(s.ctx, admin, "", &file) }()
	testutil.Receive(s.t, timeout, planned, "the plan of a backup")
	return func() records {
		close(resumed)
		require.NoError(s.t, testutil.Receive(s.t, timeout, ended, "the end of a backup"))
		return readExport(s.t, &file)
	}
}

// readExport decodes a backup or an export.
func readExport(t *testing.T, file io.Reader) records {
	all := records{}
	_, batches := exporttest.Read(t, file)
	for _, b := range batches {
		// A hole is a batch without records.
		for offset, rest := b.FirstOffset, b.Records; len(rest) > 0; offset++ {
			stored, after, err := record.Cut(rest)
			require.NoError(t, err)
			r := new(logv1.Record)
			require.NoError(t, proto.Unmarshal(stored, r))
			r.Offset = uint64(offset)
			r.Tombstone = record.IsTombstone(stored)
			all[b.Topic] = append(all[b.Topic], result{Record: r})
			rest = after
		}
	}
	return all
}

// readOffline reads a stopped node as logd inspect export and logd inspect dump do.
func (s *site) readOffline(n *devcluster.Node) (export, dump records) {
	var file bytes.Buffer
	dump = records{}
	err := inspect.With(n.Config().DataDir, func(o *inspect.Node) error {
		if o.EvictedTo != "" {
			store, err := agent.OpenBucket(s.bucket, nil)
			require.NoError(s.t, err)
			defer store.Close()
			require.NoError(s.t, o.UseBucket(s.ctx, store, false))
		}
		_, exportErr := o.Export(&file, offline.Selection{To: math.MaxUint64, Uncommitted: true}, nil)
		return errors.Join(exportErr, o.Dump(s.ctx, inspect.DumpOptions{To: math.MaxUint64, Records: true}, dump.addEntry))
	})
	require.NoError(s.t, err)
	return readExport(s.t, &file), dump
}

// addEntry adds the records to which a dump gives offsets in one entry. The log may also have a batch that a proxy has sent
// again on a slow machine.
func (all records) addEntry(e *inspect.Entry) error {
	text := func(b *consume.BytesJSON) []byte { return []byte(cmp.Or(b, new(consume.BytesJSON)).Text) }
	for _, b := range e.Batches {
		for _, shown := range b.Records {
			if !shown.HasOffset {
				continue
			}
			r := &logv1.Record{Offset: shown.Offset, Key: text(shown.Key), Value: text(shown.Value), Tombstone: shown.Tombstone}
			for _, h := range shown.Headers {
				r.Headers = append(r.Headers, &logv1.Header{Key: h.Key, Value: text(h.Value)})
			}
			all[b.Topic] = append(all[b.Topic], result{Record: r})
		}
	}
	return nil
}

// startCopy starts a single node. fill first makes its data directory, unless it is nil.
func (s *site) startCopy(fill func(dataDir, name string)) *copyCluster {
	c := clustertest.Start(s.t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Heartbeat = 0
		o.Configure = keepSmall
		if fill != nil {
			fill(filepath.Join(o.Dir, "node1"), "node1")
		}
	})
	return &copyCluster{c, clustertest.Dial(s.t, c)}
}

func (s *site) importBackup(file io.Reader) *copyCluster {
	return s.startCopy(func(dataDir, name string) {
		_, err := backup.Restore(s.ctx, file, backup.RestoreOptions{DataDir: dataDir, Name: name, Progress: func(uint64) {}})
		require.NoError(s.t, err)
	})
}

// awaitRestorePoint waits until a restore point has all changes so far.
func (s *site) awaitRestorePoint() {
	since := time.Now()
	s.await(func() error {
		if s.metrics(s.leader())["logd_bucket_restore_point_timestamp_seconds"] > float64(since.UnixNano())/1e9 {
			return nil
		}
		// An idle cluster makes no further point, so this changes a cursor. It appends no record.
		_, err := s.proxy.Topic(record.DefaultTopic).Cursor("restore").Rewind(s.ctx, 0)
		return cmp.Or(err, errors.New("the restore point is too old"))
	})
}

// restoreBucket makes a cluster from a new restore point. It downloads the packs.
func (s *site) restoreBucket() *copyCluster {
	s.awaitRestorePoint()
	store, err := agent.OpenBucket(s.bucket, nil)
	require.NoError(s.t, err)
	defer store.Close()
	return s.startCopy(func(dataDir, name string) {
		restore := offline.Restore{FS: vfs.OS{}, Home: dataDir, Dir: datadir.Subdir, Name: name, Cluster: uuid.New().String(), From: store}
		_, err := restore.Run(s.ctx)
		require.NoError(s.t, err)
	})
}

// mirror copies the site into a new target, and stops once that has all records and queues.
func (s *site) mirror() *copyCluster {
	target := s.startCopy(nil)
	conf := config.DefaultMirror()
	conf.Mirror.From = endpointOf(s.Cluster)
	conf.Mirror.To = endpointOf(target.Cluster)
	conf.Mirror.Timeout = timeout
	m, err := mirror.Open(conf, hclog.NewNullLogger())
	require.NoError(s.t, err)
	defer m.Close()
	stop := testutil.Start(s.ctx, m.Follow)
	defer func() { require.NoError(s.t, stop()) }()
	s.await(func() error {
		status := m.Last()
		isCopying := !slices.ContainsFunc(status.Topics, func(t mirror.TopicStatus) bool { return t.State != mirror.Copying })
		if len(status.Topics) == 0 || !isCopying || status.LagRecords > 0 || len(status.MayRepeat) > 0 {
			return fmt.Errorf("the mirror has not caught up: %+v", status)
		}
		return nil
	})
	return target
}

func endpointOf(c *devcluster.Cluster) config.MirrorCluster {
	files := c.Files(tlsconf.RoleAdmin)
	endpoint := config.MirrorCluster{TLS: config.TLS{CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key}}
	for _, n := range c.Nodes() {
		endpoint.Addresses = append(endpoint.Addresses, n.Addr())
	}
	return endpoint
}
