package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// These tests cover defects that other small replicated logs had. Defects that are visible
// only inside a package are tested there under the same kind of name.

func produce(ctx context.Context, conn grpc.ClientConnInterface, value string) (uint64, error) {
	resp, err := logv1.NewLogClient(conn).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(value)}})
	return resp.GetOffset(), err
}

// The defect: an acknowledgement meant "in a buffer", and after kill -9 the next
// offset was wrong.
func TestDefect01KillLosesAcknowledgedRecords(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, func(o *harness.Options) { o.Hold = 0 }) // the producers stop when the hold timeout expires
	w.up()
	tr := w.load()
	tr.more(300)
	for _, n := range w.Nodes {
		require.NoError(t, n.Kill())
	}
	tr.halt()
	w.up()
	before := tr.check()

	off, err := produce(w.ctx, w.naive(), string(harness.Value(1<<40, nil)))
	require.NoError(t, err)
	// Batches that the proxy had in flight at the kill may come first. The proxy does not know their outcome,
	// and resends them until it does.
	require.GreaterOrEqual(t, off, before.InLog, "the next offset after a crash")
	recs, err := w.ReadNode(w.ctx, w.follower(), off+1)
	require.NoError(t, err)
	require.Len(t, recs, int(off)+1, "no offset is left out")
	_, err = harness.Check(recs, tr.Offsets())
	require.NoError(t, err)
}

// The defect: a restart replayed Raft's log into a log that held it already.
func TestDefect02RestartDuplicatesRecords(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	conn := w.naive()
	var next uint64
	for i := range uint64(50) {
		off, err := produce(w.ctx, conn, string(harness.Value(i, nil)))
		require.NoError(t, err)
		next = off + 1
	}
	require.Equal(t, uint64(50), next)
	for range 3 {
		for _, n := range w.Nodes {
			require.NoError(t, n.Kill())
		}
		w.up()
		for _, n := range w.Nodes {
			st := w.stats(n)
			require.Equal(t, next, st.GetVisible(), n.Name)
			recs, err := w.ReadNode(w.ctx, n, next)
			require.NoError(t, err)
			v, err := harness.Check(recs, nil)
			require.NoError(t, err)
			require.Equal(t, harness.Verdict{InLog: 50}, v)
		}
	}
}

// The defect: a stream at the end of the log kept a core busy.
func TestDefect04IdleTailSpins(t *testing.T) {
	suite.Join(t, "e2e")
	// Not parallel: on a busy machine, spinning tails would get too little CPU to fail it.
	w := start(t)
	_, err := produce(w.ctx, w.naive(), "the only record")
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	open := func(conn grpc.ClientConnInterface) {
		for range 20 {
			s, err := logv1.NewLogClient(conn).ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: 0})
			require.NoError(t, err)
			_, err = s.Recv()
			require.NoError(t, err)
		}
	}
	open(w.naive())
	for _, n := range w.Nodes {
		open(w.dial("client", n))
	}
	// Sixty spinning tails would use all the CPU. Idle ones use almost none. The bound is generous, for race
	// builds and busy machines.
	const window = 3 * time.Second
	before := w.cpu()
	timer := time.NewTimer(window)
	defer timer.Stop()
	<-timer.C
	require.Less(t, w.cpu()-before, 2*window/3, "processor time of all processes with 80 idle tails")
}

func (w *world) cpu() (sum time.Duration) {
	w.t.Helper()
	for _, n := range w.Nodes {
		d, err := n.CPU()
		require.NoError(w.t, err)
		sum += d
	}
	d, err := w.proxy.CPU()
	require.NoError(w.t, err)
	return sum + d
}

// The defect: any gossip member with an address became a voter.
func TestDefect05ProxyBecomesVoter(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	_, err := produce(w.ctx, w.naive(), "the proxy is in gossip")
	require.NoError(t, err)
	var want []string
	for _, n := range w.Nodes {
		want = append(want, w.stats(n).GetNodeId())
	}
	slices.Sort(want)
	require.Equal(t, want, w.peers())
}

// peers returns the ids in the leader's Raft configuration.
func (w *world) peers() (ids []string) {
	w.t.Helper()
	for _, p := range w.stats(w.leader()).GetPeers() {
		ids = append(ids, p.GetId())
	}
	slices.Sort(ids)
	return ids
}

// The defect: a failed member lost its vote at once, and an event about the node itself ended the loop that
// handles events about the others.
func TestDefect06FailedMemberIsRemoved(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	before := w.peers()
	f := w.follower()
	id := w.stats(f).GetNodeId()
	w.awaitGossip(f, id, "alive")
	for range 2 { // the second time shows that events are still heard
		require.NoError(t, f.Kill())
		w.awaitGossip(f, id, "failed")
		require.Equal(t, before, w.peers())
		_, err := produce(w.ctx, w.naive(), "with two of three")
		require.NoError(t, err)
		require.NoError(t, f.Process.Start())
		w.awaitGossip(f, id, "alive")
		require.NoError(t, w.NodeReady(w.ctx, f))
	}
	require.Equal(t, before, w.peers())
}

// gossipStates returns the members' states by id, as a node's admin server reports them.
func (w *world) gossipStates(n *harness.Node) (map[string]string, error) {
	req, err := http.NewRequestWithContext(w.ctx, http.MethodGet, "http://"+n.Admin+"/api/status", nil)
	if err != nil {
		return nil, err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var st struct{ Members []struct{ ID, Gossip string } }
	if err := json.NewDecoder(resp.Body).Decode(&st); err != nil {
		return nil, err
	}
	states := make(map[string]string)
	for _, m := range st.Members {
		states[m.ID] = m.Gossip
	}
	return states, nil
}

// The defect: a read after a write needed sleep(3 s), since followers lag and
// nothing said so.
func TestDefect08ReadAfterWriteNeedsSleep(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	writer, reader := w.naive(), logv1.NewLogClient(w.naive())
	for i := range 300 {
		value := fmt.Sprintf("write %d", i)
		off, err := produce(w.ctx, writer, value)
		require.NoError(t, err)
		resp, err := reader.Consume(w.ctx, &logv1.ConsumeRequest{Offset: off})
		require.NoError(t, err, "read of offset %d right after its write", off)
		require.Equal(t, value, string(resp.GetRecord().GetValue()))
	}
}

// The defect: the port read a first byte with no deadline, so a silent client held a goroutine for ever.
func TestDefect09SilentConnectionIsHeldForEver(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, func(o *harness.Options) { o.NodeConfig = `limits { handshake_timeout = "3s" }` })
	w.up()
	n := w.leader()
	conns := map[string]net.Conn{}
	for name, first := range map[string]string{"a silent client": "", "half a handshake": "\x16\x03\x01\x02\x00\x01"} {
		conn, err := new(net.Dialer).DialContext(w.ctx, "tcp", n.RPC)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = conn.Write([]byte(first))
		require.NoError(t, err)
		conns[name] = conn
	}
	for name, conn := range conns {
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(waitTimeout)))
		_, err := conn.Read(make([]byte, 1))
		require.Error(t, err, name)
		require.NotErrorIs(t, err, os.ErrDeadlineExceeded, "%s: the node never closed the connection", name)
	}
	_, err := produce(w.ctx, w.naive(), "meanwhile")
	require.NoError(t, err)
}

// The defect: no checksum on records. A flipped bit in a node's file is never
// served.
func TestDefect09FlippedBitIsServed(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	conn := w.naive()
	const marker = "a record that must never change"
	off, err := produce(w.ctx, conn, marker)
	require.NoError(t, err)
	for i := range 20 {
		_, err := produce(w.ctx, conn, fmt.Sprintf("record %d", i))
		require.NoError(t, err)
	}
	f := w.follower()
	w.until("the follower has the record", func() error {
		st, err := w.Stats(w.ctx, f)
		if err != nil {
			return err
		}
		if st.GetVisible() <= off {
			return errors.New("not yet")
		}
		return nil
	})
	require.NoError(t, f.Kill())
	flipBit(t, f.DataDir, marker)
	require.NoError(t, f.Process.Start())

	// The node may refuse to start or to serve. It must not answer with anything other than the written record.
	client := logv1.NewLogClient(w.dial("client", f))
	for range 50 {
		resp, err := client.Consume(w.ctx, &logv1.ConsumeRequest{Offset: off})
		if err == nil {
			require.Equal(t, marker, string(resp.GetRecord().GetValue()))
		}
		got, err := logv1.NewLogClient(conn).Consume(w.ctx, &logv1.ConsumeRequest{Offset: off})
		require.NoError(t, err, "the other nodes still serve the record")
		require.Equal(t, marker, string(got.GetRecord().GetValue()))
	}
}

// flipBit changes one bit of the bytes that hold marker, somewhere below dir.
func flipBit(t *testing.T, dir, marker string) {
	t.Helper()
	flipped := 0
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !strings.HasSuffix(path, ".seg") {
			return err
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		at := bytes.Index(b, []byte(marker))
		if at < 0 {
			return nil
		}
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		flipped++
		_, err = file.WriteAt([]byte{b[at] ^ 1}, int64(at))
		return errors.Join(err, file.Close())
	}))
	require.Equal(t, 1, flipped, "one segment holds the record")
}

// The defect: snapshots copied the whole log.
func TestDefect09CheckpointCopiesTheLog(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	// 80 MiB are past the 64 MiB after which a checkpoint is due.
	_, err := harness.Produce(w.ctx, w.naive(), 512<<10, func(sent int) bool { return sent < 160 })
	require.NoError(t, err)
	for _, n := range w.Nodes {
		var checkpoints, segments int64
		w.until("a checkpoint on "+n.Name, func() error {
			checkpoints, segments = 0, 0
			err := filepath.WalkDir(n.DataDir, func(path string, d fs.DirEntry, err error) error {
				if err != nil || d.IsDir() {
					if errors.Is(err, fs.ErrNotExist) {
						err = nil
					}
					return err
				}
				info, err := d.Info()
				if err != nil {
					if errors.Is(err, fs.ErrNotExist) {
						err = nil
					}
					return err
				}
				switch filepath.Ext(path) {
				case ".seg":
					segments += info.Size()
				case ".ckp":
					checkpoints += info.Size()
				}
				return nil
			})
			if err != nil {
				return err
			}
			if checkpoints == 0 {
				return errors.New("no checkpoint yet")
			}
			return nil
		})
		require.Greater(t, segments, int64(80<<20), n.Name)
		require.Less(t, checkpoints, int64(4<<20), n.Name)
	}
}

// The defect: a node that does not lead answered an untyped error, and a client
// could not find the leader.
func TestDefect10NotLeaderIsUntyped(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	leader := w.leader()
	_, err := produce(w.ctx, w.dial("client", w.follower()), "to the wrong node")
	w.requireNotLeader(err, leader)
}

// requireNotLeader requires that err is NOT_LEADER with the leader's id and address.
func (w *world) requireNotLeader(err error, leader *harness.Node) {
	w.t.Helper()
	info, _ := apierr.From(err)
	got := []string{string(info.Reason), info.Code.String(), info.Metadata["address"], info.Metadata["leader"]}
	want := []string{string(apierr.ReasonNotLeader), codes.FailedPrecondition.String(), leader.RPC, w.stats(leader).GetNodeId()}
	require.Equal(w.t, want, got, "%v", err)
}
