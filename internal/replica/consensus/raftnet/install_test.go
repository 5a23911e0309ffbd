package raftnet

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// A follower closes the connection when it installs a checkpoint, so the leader retries. A retry that lacked the
// checkpoint's state would time out. With a short retention, the leader's log would meanwhile move past the follower,
// again and again.
func TestEveryAttemptSendsTheWholeCheckpoint(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const peer = "b.00000002"
		state := []byte("the state")
		var received atomic.Int32
		follower := func(conn net.Conn) {
			defer conn.Close()
			for buf := make([]byte, 4096); ; {
				n, err := conn.Read(buf)
				if err != nil {
					return
				}
				if bytes.HasSuffix(buf[:n], state) {
					received.Add(1)
					return
				}
			}
		}
		trans := New(Options{
			ID: "a.00000001", Cluster: "0f0e0d0c-0b0a-4908-8706-050403020100", Logger: hclog.NewNullLogger(),
			Dial: func(context.Context, string) (net.Conn, error) {
				near, far := net.Pipe()
				go follower(far)
				return near, nil
			},
		})
		defer trans.Close()
		err := trans.InstallSnapshot(peer, peer, &raft.InstallSnapshotRequest{Size: int64(len(state))}, new(raft.InstallSnapshotResponse), bytes.NewReader(state))
		require.True(t, isClosedConn(err), "%v", err)
		require.EqualValues(t, maxPool+1, received.Load())
	})
}

func TestALargeTransferEndsOnlyIfItStalls(t *testing.T) {
	for _, stalls := range []bool{false, true} {
		testutil.Bubble(t, func(t *testing.T) {
			const size = 64 << 20
			a, b := newTransportPair(t)
			var received atomic.Int64
			b.opt.Install = func(rpc raft.RPC, req *raft.InstallSnapshotRequest, state io.Reader) {
				if req.Size > 0 && stalls {
					<-b.ctx.Done()
				}
				for n := req.Size; n > 0 && !stalls; received.Add(n) {
					time.Sleep(time.Second)
					n, _ = io.CopyN(io.Discard, state, 64<<10) // the slowest link
				}
				if received.Load() < size {
					rpc.Respond(nil, ErrStateNeeded)
					return
				}
				rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
			}
			send := func() error {
				req := &raft.InstallSnapshotRequest{RPCHeader: rpcHeader(a.opt.ID), Size: size}
				return a.InstallSnapshot(raft.ServerID(b.opt.ID), b.LocalAddr(), req, new(raft.InstallSnapshotResponse), io.LimitReader(rand.NewChaCha8([32]byte{}), size))
			}
			if begun := time.Now(); stalls {
				require.ErrorIs(t, send(), os.ErrDeadlineExceeded)
				require.Less(t, time.Since(begun), stallTimeout+time.Second)
				return
			}
			require.NoError(t, send())
			require.NoError(t, send())
			require.EqualValues(t, size, received.Load(), "a follower that covers the checkpoint does not get it again")
		})
	}
}
