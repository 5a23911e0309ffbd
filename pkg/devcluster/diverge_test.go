package devcluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
)

// checkpoints returns the files of a node's checkpoints, oldest first.
func checkpoints(t *testing.T, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "raft", "checkpoints", "*.ckp"))
	require.NoError(t, err)
	slices.Sort(names)
	return names
}

// tamper changes the rolling hash in a checkpoint so that the file still verifies, as if a bit had flipped in memory
// before the write. Package raftstore documents the format of the file.
func tamper(t *testing.T, name string) {
	t.Helper()
	b, err := os.ReadFile(name)
	require.NoError(t, err)
	le, crc := binary.LittleEndian, crc32.MakeTable(crc32.Castagnoli)
	const header = 68
	start := header + le.Uint32(b[12:])
	m, err := machine.Read(bytes.NewReader(b[start:]))
	require.NoError(t, err)
	m.Hash ^= 1
	var state bytes.Buffer
	require.NoError(t, m.Snapshot().Write(&state))
	require.Len(t, b[start:], state.Len())
	copy(b[start:], state.Bytes())
	le.PutUint32(b[60:], crc32.Checksum(b[header:], crc))
	le.PutUint32(b[64:], crc32.Checksum(b[:64], crc))
	require.NoError(t, os.WriteFile(name, b, 0o600))
}

// A node that starts with a state different from the others' ends with a fatal fault, and refuses to
// start with that data again. The other nodes continue.
func TestDivergedNodeEndsItsProcess(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	opt := devcluster.Options{Dir: dir, Configure: func(c *config.Node) {
		c.Raft.AnnounceInterval = 200 * time.Millisecond
		c.Log.SegmentSize = 64 << 10
		c.Retain.Size = 256 << 10 // deleting records makes a checkpoint due
	}}
	c, err := devcluster.Start(withOwnPorts(t, opt))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	log := proxyClient(t, c)
	value := make([]byte, 32<<10)
	put := func() {
		_, err := log.Produce(t.Context(), &logv1.ProduceRequest{Record: &logv1.Record{Value: value}})
		require.NoError(t, err)
	}
	var wrong *devcluster.Node
	testutil.Eventually(t, timeout, func() error {
		put()
		for _, n := range c.Nodes() {
			if n != c.Leader() && len(checkpoints(t, filepath.Join(dir, n.Name))) > 0 {
				wrong = n
				return nil
			}
		}
		return errors.New("no follower has a checkpoint")
	})
	wrong.Stop()
	tamper(t, slices.Max(checkpoints(t, filepath.Join(dir, wrong.Name))))
	require.NoError(t, wrong.Revive())
	var failed error
	testutil.Eventually(t, timeout, func() error {
		put()
		select {
		case failed = <-c.Failed():
			return nil
		default:
			return errors.New("the diverged node has not ended")
		}
	})
	require.True(t, strings.HasPrefix(failed.Error(), wrong.Name+": "), failed)
	var fatal *replica.FatalError
	require.ErrorAs(t, failed, &fatal)
	var diverged *datadir.DivergenceError
	require.ErrorAs(t, failed, &diverged)
	require.Equal(t, 2, diverged.Votes)
	put()
	testutil.Eventually(t, timeout, func() error {
		if wrong.Running() {
			return errors.New("the node is still closing")
		}
		return nil
	})
	err = wrong.Revive()
	require.ErrorAs(t, err, &diverged)
	require.ErrorContains(t, err, "remove-peer")
	put()
}

func TestRetentionByAgeNeedsClocksThatAgree(t *testing.T) {
	t.Parallel()
	clocks := map[string]func() time.Time{}
	skew := map[string]*skewedClock{}
	for i := 1; i <= 3; i++ {
		name := fmt.Sprintf("node%d", i)
		skew[name] = new(skewedClock)
		clocks[name] = skew[name].now
	}
	// The long heartbeat keeps a busy machine from electing another leader.
	c := start(t, devcluster.Options{Heartbeat: 3 * time.Second, Clocks: clocks, Configure: func(c *config.Node) { c.Retain.Age = time.Hour }})
	log := proxyClient(t, c)
	for range 10 {
		_, err := log.Produce(t.Context(), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("a")}})
		require.NoError(t, err)
	}
	offsets := func() *logv1.GetOffsetsResponse {
		resp, err := log.GetOffsets(t.Context(), &logv1.GetOffsetsRequest{})
		require.NoError(t, err)
		return resp
	}
	// No two clocks agree. After several checks, the leader reports that
	// retention by age is paused.
	l := leader(t, c)
	for i, n := range c.Nodes() {
		skew[n.Name].Store(int64(time.Duration(3+i) * time.Hour))
	}
	testutil.Eventually(t, timeout, func() error {
		if testutil.Scrape(t.Context(), t, l.Agent().AdminAddr())["logd_replica_retention_paused"] != 1 {
			return errors.New("retention is not paused")
		}
		return nil
	})
	require.Zero(t, offsets().GetLowest())
	for _, s := range skew {
		s.Store(int64(2 * time.Hour))
	}
	testutil.Eventually(t, timeout, func() error {
		if o := offsets(); o.GetLowest() != 10 || o.GetNext() != 10 {
			return fmt.Errorf("offsets are %v", o)
		}
		return nil
	})
}
