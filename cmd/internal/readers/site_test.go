package readers_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// timeout ends a wait for something that must happen. It is for a machine that hangs.
const timeout = time.Minute

// siteTimeout is the longest life of a cluster, and so the longest pause of a backup.
const siteTimeout = 30 * time.Minute

// A place is where all records of a site lie.
type place string

const (
	inLog    place = "log"
	inPack   place = "pack"
	inBucket place = "bucket" // and on no node's disk
)

// A site is the cluster under test: three nodes and a proxy, with the topics of all subjects.
type site struct {
	*devcluster.Cluster
	t        *testing.T
	ctx      context.Context
	place    place
	bucket   config.Bucket // its URL is empty if the site has none
	disk     *disk         // of all nodes
	proxy    *client.Client
	admins   map[*devcluster.Node]*client.Client
	subjects []*subject
}

// A disk can be frozen, and then takes no new pack. So no flush, purge, compaction or download can move a record or
// change its bytes, although the leader keeps trying. The log, indexes and key files are still written.
type disk struct {
	vfs.OS
	isFrozen atomic.Bool
}

func (d *disk) Rename(from, to string) error {
	if d.isFrozen.Load() && filepath.Ext(to) == ".pack" {
		return syscall.EACCES
	}
	return d.OS.Rename(from, to)
}

// startSite starts a cluster whose records end up in a place by themselves.
func startSite(t *testing.T, p place) *site {
	s := &site{t: t, ctx: testutil.Context(t, siteTimeout), place: p, disk: new(disk), subjects: newSubjects()}
	if p == inLog {
		s.disk.isFrozen.Store(true)
	} else {
		// Each restore point packs the whole log.
		store, err := s3test.Start()
		require.NoError(t, err)
		t.Cleanup(store.Close)
		s.bucket = config.Bucket{
			URL: "s3://" + s3test.Bucket + "/readers", Endpoint: store.Endpoint, CredentialsFile: store.CredentialsFile,
			RestorePointInterval: time.Second, DeleteDelay: time.Hour,
		}
	}
	if p == inBucket {
		s.bucket.LocalSize = 1 // no pack fits
	}
	s.Cluster = clustertest.Start(t, func(o *devcluster.Options) {
		o.Kafka = []string{"127.0.0.1:0"}
		if testutil.Race { // the large record then delays heartbeats for seconds, and the test retries no write after a failover
			o.Heartbeat = 5 * time.Second
		}
		o.Disks = map[string]vfs.FS{"node1": s.disk, "node2": s.disk, "node3": s.disk}
		o.Configure = func(n *config.Node) {
			n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t) // a node restarts
			n.Bucket = s.bucket
			keepSmall(n)
		}
	})
	s.proxy = clustertest.Dial(t, s.Cluster)
	s.admins = map[*devcluster.Node]*client.Client{}
	for _, n := range s.Nodes() {
		s.admins[n] = dialNode(t, s.Cluster, n)
	}
	s.awaitApplied()
	return s
}

// keepSmall spares the disk, since the test runs many nodes.
func keepSmall(n *config.Node) {
	n.Log.SegmentSize = 2 * config.MiB
	n.Log.CacheSize = config.MiB
}

// dialNode returns an administrator's client of one node.
func dialNode(t *testing.T, c *devcluster.Cluster, n *devcluster.Node, opts ...grpc.DialOption) *client.Client {
	source, err := tlsconf.Load(c.Files(tlsconf.RoleAdmin))
	require.NoError(t, err)
	admin, err := client.Dial(n.Addr(), source.Client(tlsconf.ALPNgRPC, "", ""), opts...)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, admin.Close()) })
	return admin
}

// direct returns a client that reads the node's own copy.
func (s *site) direct(n *devcluster.Node) *client.Client { return s.admins[n] }

func (s *site) leader() *devcluster.Node {
	n, err := s.WaitLeader(s.ctx)
	require.NoError(s.t, err)
	return n
}

// await waits until check returns nil. It polls more slowly than testutil.Eventually, since gathering the metrics of
// three nodes takes time from them.
func (s *site) await(check func() error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	var last error
	passes := func() (bool, error) {
		last = check()
		return last == nil, nil
	}
	if wait.Poll(ctx, 50*time.Millisecond, passes) != nil {
		s.t.Fatalf("not within %v: %v", timeout, last)
	}
}

// awaitApplied waits until each node is ready, and has applied all that the leader has in its log now. A session would
// not do: a trim or an erasure takes no position, so a follower may serve the record for a moment longer.
func (s *site) awaitApplied() {
	s.t.Helper()
	var goal uint64
	s.await(func() error {
		stats, err := s.stats(s.leader())
		goal = stats.GetLastIndex()
		return err
	})
	for _, n := range s.Nodes() {
		s.await(func() error {
			stats, err := s.stats(n)
			if err != nil || stats.GetReady() && stats.GetAppliedIndex() >= goal {
				return err
			}
			return fmt.Errorf("%s is not ready, or has not applied entry %d: %v", n.Name, goal, stats)
		})
	}
}

func (s *site) stats(n *devcluster.Node) (*nodev1.StatsResponse, error) {
	conn := s.direct(n).Conn()
	conn.ResetConnectBackoff() // the node may have restarted
	return nodev1.NewNodeClient(conn).Stats(s.ctx, new(nodev1.StatsRequest))
}

func (s *site) metrics(n *devcluster.Node) map[string]float64 {
	return testutil.Scrape(s.ctx, s.t, n.Agent().AdminAddr())
}

// packFiles returns the names of the packs on a node's disk. Each has the hash of its file.
func (s *site) packFiles(n *devcluster.Node) []string {
	names, err := filepath.Glob(filepath.Join(n.Config().DataDir, datadir.Subdir, "packs", "*.pack"))
	require.NoError(s.t, err)
	return names
}

// checkPlace returns an error unless each node has all records in the site's place, and reads them from there.
func (s *site) checkPlace() error {
	for _, n := range s.Nodes() {
		m := s.metrics(n)
		var (
			unpacked = m["logd_packs_unpacked_bytes"]
			missing  = m["logd_packs_missing_files"]
			evicted  = m["logd_bucket_evicted_bytes"]
			local    = len(s.packFiles(n))
			isPacked = unpacked == 0 && missing == 0
		)
		isIn := map[place]bool{
			inLog:    unpacked > 0 && local == 0 && evicted == 0,
			inPack:   isPacked && local > 0 && evicted == 0,
			inBucket: isPacked && local == 0 && evicted > 0,
		}
		if !isIn[s.place] {
			return fmt.Errorf("the records of %s are not all in the %s: %v bytes are unpacked, %v are evicted, %d packs are on the disk, and %v files are missing",
				n.Name, s.place, unpacked, evicted, local, missing)
		}
	}
	return nil
}

// settle waits until the records are in their place, and keeps them there.
func (s *site) settle() {
	s.t.Helper()
	s.awaitApplied()
	s.await(s.checkPlace)
	s.disk.isFrozen.Store(true)
}

// thaw lets packs change again. It also moves the leadership, since the old leader would wait a minute or more before it
// retries the tasks that have failed on the frozen disks.
func (s *site) thaw() {
	s.t.Helper()
	s.disk.isFrozen.Store(false)
	old := s.leader()
	s.await(func() error {
		if s.leader() != old {
			return nil
		}
		_, err := nodev1.NewNodeClient(s.direct(old).Conn()).TransferLeadership(s.ctx, new(nodev1.TransferLeadershipRequest))
		return cmp.Or(err, fmt.Errorf("%s still leads", old.Name))
	})
}

// awaitIndexes waits until each node has the index of all topics with keys. Until then, reads by key scan or wait.
func (s *site) awaitIndexes() {
	s.t.Helper()
	s.await(func() error {
		topics, err := s.proxy.Topics(s.ctx, "")
		if i := slices.IndexFunc(topics, (*logv1.Topic).GetIndexing); i >= 0 {
			return fmt.Errorf("topic %s is being indexed", topics[i].GetName())
		}
		return err
	})
	s.awaitApplied()
	s.await(s.checkPlace) // a follower may have yet to fetch a key file
}

// requestPurge asks for the removal of all that is deleted so far from the files, and returns the id of that erasure.
func (s *site) requestPurge() uint64 {
	resp, err := logv1.NewTopicsClient(s.proxy.Conn()).Erase(s.ctx, new(logv1.EraseRequest))
	require.NoError(s.t, err)
	return resp.GetErasureId()
}

// unpurged returns the nodes that may still have the records of an erasure in their files. It leaves out the bucket,
// which keeps its obsolete objects for an hour.
func (s *site) unpurged(erasure uint64) (nodes []*logv1.PendingMember, _ error) {
	resp, err := logv1.NewTopicsClient(s.proxy.Conn()).GetErasure(s.ctx, &logv1.GetErasureRequest{ErasureId: erasure})
	for _, member := range resp.GetPending() {
		if member.GetNodeId() != packer.BucketMember {
			nodes = append(nodes, member)
		}
	}
	return nodes, err
}

// awaitPurge waits until the nodes have purged an erasure. It excuses a node that keeps its old files for a backup.
func (s *site) awaitPurge(erasure uint64, excusesBackup bool) {
	s.t.Helper()
	s.await(func() error {
		nodes, err := s.unpurged(erasure)
		for _, n := range nodes {
			if !excusesBackup || !n.GetAwaitsBackup() {
				err = errors.Join(err, fmt.Errorf("node %s %s", n.GetNodeId(), n.GetReason()))
			}
		}
		return err
	})
}

// requireUnpurged fails the test if any node has purged an erasure.
func (s *site) requireUnpurged(erasure uint64) {
	s.t.Helper()
	nodes, err := s.unpurged(erasure)
	require.NoError(s.t, err)
	require.Len(s.t, nodes, len(s.Nodes()), "the nodes whose files still have the erased values")
}
