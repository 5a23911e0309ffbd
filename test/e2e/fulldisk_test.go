package e2e_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// diskMiB is the size of each node's disk, and the reserve is a quarter of it.
const diskMiB = 96

// smallDiskWorld is a cluster whose nodes each have a small filesystem.
type smallDiskWorld struct {
	*world
	acked map[uint64][]byte // offset → value
	sent  int
}

// fill grows an unrelated file on a node's disk until only the given number of bytes is free.
func (d *smallDiskWorld) fill(n *harness.Node, leave int64) {
	d.t.Helper()
	f, err := os.OpenFile(d.fillerPath(n), os.O_CREATE|os.O_RDWR, 0o600)
	require.NoError(d.t, err)
	d.until(n.Name+"'s disk is filled", func() error { // the node may take some of the space first
		var st syscall.Statfs_t
		require.NoError(d.t, syscall.Statfs(n.DataDir, &st))
		info, err := f.Stat()
		require.NoError(d.t, err)
		return syscall.Fallocate(int(f.Fd()), 0, 0, info.Size()+int64(st.Bavail)*st.Bsize-leave)
	})
	require.NoError(d.t, f.Close())
}

func (d *smallDiskWorld) fillerPath(n *harness.Node) string {
	return filepath.Join(n.DataDir, "unrelated-file")
}

func (d *smallDiskWorld) free(n *harness.Node) { require.NoError(d.t, os.Remove(d.fillerPath(n))) }

// awaitDiskLow waits until a node's disk_low equals want.
func (d *smallDiskWorld) awaitDiskLow(n *harness.Node, want bool) {
	d.t.Helper()
	d.until(fmt.Sprintf("%s says disk_low is %v", n.Name, want), func() error {
		st, err := d.Stats(d.ctx, n)
		if err == nil && st.GetDiskLow() != want {
			err = fmt.Errorf("%d bytes free", st.GetDiskFreeBytes())
		}
		return err
	})
}

// noise returns bytes that packs cannot compress.
func noise(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.Read(b)
	return b
}

// produce sends one record, and notes what was acknowledged.
func (d *smallDiskWorld) produce(conn grpc.ClientConnInterface, size int, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(d.ctx, 20*time.Second)
	defer cancel()
	value := fmt.Appendf(nil, "record %d ", d.sent)
	d.sent++
	value = append(value, noise(size)...)
	resp, err := logv1.NewLogClient(conn).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: value}}, opts...)
	if err == nil {
		d.acked[resp.GetOffset()] = value
	}
	return err
}

// awaitProduces waits until produces through conn succeed.
func (d *smallDiskWorld) awaitProduces(conn grpc.ClientConnInterface) {
	d.t.Helper()
	d.until("a produce succeeds", func() error { return d.produce(conn, 100) })
	for range 20 {
		require.NoError(d.t, d.produce(conn, 100))
	}
}

// requireRefused requires that err is the refusal that clients get while disks are low.
func (d *smallDiskWorld) requireRefused(err error, low ...*harness.Node) {
	d.t.Helper()
	require.Equal(d.t, codes.ResourceExhausted, status.Code(err), "%v", err)
	info, _ := apierr.From(err)
	require.Equal(d.t, apierr.ReasonOverloaded, info.Reason)
	require.Positive(d.t, info.RetryAfter())
	for _, n := range low {
		require.Contains(d.t, info.Message, n.Name)
	}
}

// check reads every node's log. It requires each acknowledged record at its offset, and all logs equal.
func (d *smallDiskWorld) check() {
	d.t.Helper()
	next := d.nextOffset("client")
	require.NoError(d.t, d.CompareNodes(d.ctx, d.Nodes, "", next, func(recs []*logv1.Record) error {
		if uint64(len(recs)) != next {
			return fmt.Errorf("the log has %d of %d records", len(recs), next)
		}
		for off, value := range d.acked {
			if off >= next || !bytes.Equal(value, recs[off].GetValue()) {
				return fmt.Errorf("the acknowledged record is not at offset %d", off)
			}
		}
		return nil
	}))
	d.t.Logf("%d records, %d acknowledged, on every node", next, len(d.acked))
}

// startSmallDisks starts the programs in that folder. The test must be in its own network.
func startSmallDisks(t *testing.T, programs string) *smallDiskWorld {
	require.NoError(t, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	require.NoError(t, harness.IP("link set lo up"))
	ctx, cancel := context.WithTimeoutCause(t.Context(), 6*time.Minute, errors.New("the test took too long"))
	t.Cleanup(cancel)
	c, err := harness.New(harness.Options{
		Bin: programs, Dir: t.TempDir(), Heartbeat: longHeartbeat,
		NodeConfig:  fmt.Sprintf("log {\n  segment_size = \"4MiB\"\n  reserve = \"%dMiB\"\n}\n", diskMiB/4),
		ProxyConfig: "produce {\n  hold_timeout = \"2s\"\n}\n",
	})
	require.NoError(t, err)
	proxy, err := c.AddProxy("")
	require.NoError(t, err)
	d := &smallDiskWorld{world: &world{Cluster: c, t: t, ctx: ctx, proxy: proxy}, acked: map[uint64][]byte{}}
	for _, n := range c.Nodes {
		require.NoError(t, os.MkdirAll(n.DataDir, 0o700))
		require.NoError(t, syscall.Mount("tmpfs", n.DataDir, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=0700", diskMiB)))
		t.Cleanup(func() { require.NoError(t, syscall.Unmount(n.DataDir, syscall.MNT_DETACH)) })
	}
	t.Cleanup(func() {
		require.NoError(t, c.Close())
		for _, n := range c.Nodes {
			if t.Failed() {
				t.Logf("the end of %s's log:\n%s", n.Name, n.Tail(40))
			}
			requireNoRace(t, n.Process)
		}
	})
	require.NoError(t, c.Start())
	require.NoError(t, c.Ready(ctx))
	return d
}

// Real processes run on real, small disks. Other files and produces fill the disks of one node, two and all,
// the leader's and a follower's. Nodes are killed and restarted on a completely full disk. Produces are refused
// in time, reads and Raft continue, and everything resumes by itself once there is room.
func TestSystemFullDisk(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t) {
		return
	}
	d := startSmallDisks(t, bin)
	c, ctx := d.Cluster, d.ctx
	naive := d.naive()
	d.awaitProduces(naive)
	term := d.stats(d.leader()).GetTerm()
	leader := d.leader()
	followers := d.others(leader)
	direct := d.dial("client", leader)

	t.Log("one follower's disk is full")
	d.fill(followers[0], 0)
	d.awaitDiskLow(followers[0], true)
	d.awaitProduces(naive)

	t.Log("two of three disks are low on space")
	d.fill(followers[1], 1<<20)
	d.awaitDiskLow(followers[1], true)
	d.until("the leader refuses", func() error {
		if err := d.produce(direct, 100); err == nil {
			return errors.New("the leader accepted a record")
		}
		return nil
	})
	d.requireRefused(d.produce(direct, 100), followers...)
	var trailer metadata.MD
	begin := time.Now()
	err := d.produce(naive, 100, grpc.Trailer(&trailer))
	d.requireRefused(err, followers...)
	require.Equal(t, []string{"250"}, trailer["grpc-retry-pushback-ms"])
	t.Logf("the proxy gave up after %v", time.Since(begin))
	_, err = d.ReadNode(ctx, followers[0], 20)
	require.NoError(t, err, "reads still work")

	t.Log("one follower has free space again")
	d.free(followers[1])
	d.awaitProduces(naive)
	d.free(followers[0])
	d.awaitDiskLow(followers[0], false)
	d.awaitProduces(naive)

	require.Equal(t, term, d.stats(d.leader()).GetTerm(), "there was no election")

	t.Log("only the leader is low on space, and it transfers leadership")
	d.fill(leader, 8<<20)
	d.awaitLeaderChange(leader)
	d.awaitProduces(naive)
	d.free(leader)
	d.awaitDiskLow(leader, false)
	d.awaitProduces(naive)

	// Packing frees space on each node at another moment. So the leader may be the only low one, and transfer leadership.
	t.Log("produces fill all disks")
	full := 0
	for full < 3 {
		switch err := d.produce(naive, 500_000); {
		case err == nil:
		default:
			d.requireRefused(err)
			full++
		}
		require.Less(t, d.sent, 2000)
	}
	for _, n := range c.Nodes {
		st := d.stats(n)
		t.Logf("%s: %d MiB free, low: %v, log of %d MiB", n.Name, st.GetDiskFreeBytes()>>20, st.GetDiskLow(), st.GetLogBytes()>>20)
		require.Greater(t, st.GetDiskFreeBytes(), uint64(diskMiB/8<<20), "half of the reserve is left")
	}
	d.check()

	t.Log("all disks are completely full, and all nodes are killed")
	for _, n := range c.Nodes {
		d.fill(n, 0)
		require.NoError(t, n.Kill())
	}
	for _, n := range c.Nodes {
		// A node frees its spare segment when it starts.
		require.NoError(t, n.Start())
	}
	for _, n := range c.Nodes {
		require.NoError(t, c.NodeReady(ctx, n))
	}
	d.requireRefused(d.produce(naive, 100))
	d.check()

	t.Log("all disks have free space again")
	for _, n := range c.Nodes {
		d.free(n)
		require.NoError(t, syscall.Mount("tmpfs", n.DataDir, "tmpfs", syscall.MS_REMOUNT, fmt.Sprintf("size=%dm", 2*diskMiB)))
	}
	d.awaitProduces(naive)
	for _, n := range c.Nodes {
		d.awaitDiskLow(n, false)
		require.True(t, n.IsRunning())
	}
	d.check()
}

// The programs of format 2 fill the disks. Migration then has far less free space than its packs take, and survives a kill.
func TestUpgradeOlderWithFullDisks(t *testing.T) {
	suite.Join(t, "upgrade-older")
	t.Parallel()
	old := programsBeforePacks(t)
	if !inOwnNetwork(t) {
		return
	}
	d := startSmallDisks(t, old)
	naive, c := d.naive(), d.clientOf(d.proxy)
	d.awaitProduces(naive)
	var err error
	for err == nil {
		if _, err = c.Topic("big").Produce(d.ctx, &logv1.Record{Value: noise(200_000)}); err == nil {
			err = d.produce(naive, 100_000)
		}
	}
	d.requireRefused(err)
	for _, n := range d.Nodes {
		d.fill(n, 6<<20)
		d.awaitDiskLow(n, true)
	}
	before := d.timeSearches("default", "big")
	d.upgradeByFullStop()
	naive = d.naive()
	awaitPacks := func(n *harness.Node, bytes float64) {
		d.until("packs grow", func() error {
			if got := d.metric(n, "logd_packs_bytes"); got < bytes {
				return fmt.Errorf("%s has %.0f bytes", n.Name, got)
			}
			return nil
		})
	}
	leader := d.leader()
	awaitPacks(leader, 8<<20)
	require.NoError(t, leader.Kill())
	d.startWith(leader, bin)
	for _, n := range d.Nodes {
		awaitPacks(n, 52<<20)
	}
	d.check()
	d.requireTimeSearches(before)

	for _, n := range d.Nodes {
		d.fill(n, 0)
	}
	d.awaitAdminOutput("big", "topic", "delete", "-yes", "big")
	d.awaitProduces(naive)
	d.check()
}
