package server_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// linearReads are the two ways to ask for a linearizable read.
var linearReads = map[string]func(*rig, context.Context, uint64) error{
	"Consume": func(r *rig, ctx context.Context, off uint64) error {
		_, err := r.client().Consume(ctx, &logv1.ConsumeRequest{Offset: off, Linearizable: true})
		return err
	},
	"Fetch": func(r *rig, ctx context.Context, off uint64) error {
		_, err := r.proxy().FetchTopic(ctx, &nodev1.FetchRequest{Topic: "default", Offset: off, Linearizable: true, WithHoles: true})
		return err
	},
}

// withReadIndex makes the given function respond to the ReadIndex calls that this node sends to the leader.
func withReadIndex(readIndex func(ctx context.Context, leader string) (record.Position, error)) func(*server.Config) {
	return func(c *server.Config) {
		if readIndex == nil {
			return
		}
		c.ReadIndex = func(ctx context.Context, leader string) (server.ReadPoint, error) {
			position, err := readIndex(ctx, leader)
			return server.ReadPoint{Position: position}, err
		}
	}
}

func TestLinearizableReadOnTheLeader(t *testing.T) {
	for name, read := range linearReads {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			r.put("0", "1")
			require.NoError(t, read(r, ctxOf(t), 1))
			require.Equal(t, apierr.OutOfRange{Offset: 2, Next: 2}, reasonOf(t, read(r, ctxOf(t), 2)))

			// The leader confirms its leadership, whether the record is there or not.
			r.confirmWith(func(context.Context) (record.Position, error) {
				return 0, &replica.NotLeaderError{LeaderID: otherID, Term: 5}
			})
			require.Equal(t, apierr.NotLeader{Leader: otherID, Address: "two:2", Term: 5}, reasonOf(t, read(r, ctxOf(t), 1)))

			r.confirmWith(func(ctx context.Context) (record.Position, error) {
				<-ctx.Done()
				return 0, context.Cause(ctx)
			})
			testutil.Eventually(t, testTimeout, func() error { // retry, because a stalled machine may miss the deadline
				err := read(r, testutil.Context(t, time.Second), 1)
				if status.Code(err) == codes.DeadlineExceeded {
					return err
				}
				require.Equal(t, apierr.Behind{Visible: 2}, reasonOf(t, err), "the caller gets a reason before its deadline")
				return nil
			})
		})
	}
}

func TestLinearizableReadOnAFollower(t *testing.T) {
	for name, read := range linearReads {
		t.Run(name, func(t *testing.T) {
			var asked atomic.Int32
			r := start(t, withReadIndex(func(_ context.Context, leader string) (record.Position, error) {
				asked.Add(1)
				if leader != otherID {
					return 0, errors.New("asked " + leader)
				}
				return 3, nil
			}))
			r.becomeFollower()
			r.put("0", "1")

			// Without the flag, the follower responds from its own log, which may be stale.
			_, err := r.client().Consume(ctxOf(t), &logv1.ConsumeRequest{Offset: 1})
			require.NoError(t, err)
			require.Zero(t, asked.Load())
			_, err = r.client().Consume(ctxOf(t), &logv1.ConsumeRequest{Offset: 2})
			require.Equal(t, apierr.Behind{Visible: 2}, reasonOf(t, err))

			// With the flag, it waits for the leader's position, whichever offset is read.
			got := make(chan error, 1)
			go func() { got <- read(r, ctxOf(t), 0) }()
			if name == "Fetch" {
				require.Equal(t, apierr.Behind{Visible: 2}, reasonOf(t, <-got), "a proxy asks another node")
				r.put("2")
			} else {
				require.Eventually(t, func() bool { return asked.Load() == 1 }, 10*time.Second, time.Millisecond)
				require.Empty(t, got)
				r.put("2")
				require.NoError(t, <-got)
			}
			require.NoError(t, read(r, ctxOf(t), 2))
			// It has caught up with the leader, so it may respond that there are no more records.
			require.Equal(t, apierr.OutOfRange{Offset: 3, Next: 3}, reasonOf(t, read(r, ctxOf(t), 3)))
			require.Equal(t, apierr.OutOfRange{Offset: 9, Next: 3}, reasonOf(t, read(r, ctxOf(t), 9)))
		})
	}
}

// The caller gets an error with a reason if the leader refuses or cannot be reached.
func TestLinearizableReadRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		readIndex func(context.Context, string) (record.Position, error)
		view      func(*replica.View)
		want      error
	}{
		"the leader was deposed": {
			readIndex: func(context.Context, string) (record.Position, error) {
				return 0, apierr.NotLeader{Leader: selfID, Address: "one:1", Term: 6}
			},
			want: apierr.NotLeader{Leader: selfID, Address: "one:1", Term: 6},
		},
		"the leader cannot be reached": {
			readIndex: func(context.Context, string) (record.Position, error) { return 0, errors.New("connection refused") },
			want:      apierr.Behind{Visible: 1},
		},
		"the leader drains": {
			readIndex: func(context.Context, string) (record.Position, error) { return 0, apierr.Draining{} },
			want:      apierr.Behind{Visible: 1},
		},
		"the leader hangs": {
			readIndex: func(ctx context.Context, _ string) (record.Position, error) {
				<-ctx.Done()
				return 0, ctx.Err()
			},
			want: apierr.Behind{Visible: 1},
		},
		"no leader is known": {
			readIndex: func(context.Context, string) (record.Position, error) { return 1, nil },
			view:      func(v *replica.View) { v.LeaderID = "" },
			want:      apierr.NotLeader{Term: 4},
		},
		"the leader cannot be asked": {want: apierr.NotLeader{Leader: otherID, Address: "two:2", Term: 4}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, withReadIndex(tc.readIndex))
			r.becomeFollower()
			if tc.view != nil {
				r.updateView(tc.view)
			}
			r.put("0")
			for kind, read := range linearReads {
				require.Equal(t, tc.want, reasonOf(t, read(r, ctxOf(t), 0)), kind)
			}
		})
	}
}

// Reads that arrive during a ReadIndex call to the leader share the next call. They do not use the result of the call
// in flight.
func TestFollowerReadsShareReadIndexCalls(t *testing.T) {
	asked := make(chan struct{}, 64)
	response := make(chan record.Position)
	reg := prometheus.NewRegistry()
	r := start(t, func(c *server.Config) { c.Registerer = reg }, withReadIndex(func(ctx context.Context, _ string) (record.Position, error) {
		asked <- struct{}{}
		select {
		case at := <-response:
			return at, nil
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}))
	r.becomeFollower()
	r.put("0")
	c := r.client()
	var wg sync.WaitGroup
	read := func() {
		wg.Go(func() {
			if _, err := c.Consume(ctxOf(t), &logv1.ConsumeRequest{Linearizable: true}); err != nil {
				t.Error(err)
			}
		})
	}
	read()
	<-asked
	for range 20 {
		read()
	}
	started := func() float64 { return testutil.Sum(t, reg, "grpc_server_started_total", "grpc_method", "Consume") }
	require.Eventually(t, func() bool { return started() == 21 }, 20*time.Second, time.Millisecond)
	// All reads are in their handlers, or about to be, so they need only one more ReadIndex call, or a few.
	response <- 1
	calls := 1
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	for finished := false; !finished; {
		select {
		case response <- 1:
			calls++
		case <-done:
			finished = true
		}
	}
	require.LessOrEqual(t, calls, 8)
}

// A drain ends the reads that wait for the leader.
func TestDrainEndsReadsThatWaitForTheLeader(t *testing.T) {
	r := start(t, withReadIndex(func(ctx context.Context, _ string) (record.Position, error) {
		<-ctx.Done()
		return 0, ctx.Err()
	}))
	r.becomeFollower()
	c := r.client()
	got := make(chan error, 1)
	go func() {
		_, err := c.Consume(ctxOf(t), &logv1.ConsumeRequest{Linearizable: true})
		got <- err
	}()
	ctx, cancel := context.WithTimeout(ctxOf(t), 10*time.Second)
	defer cancel()
	require.NoError(t, r.srv.Drain(ctx))
	require.Error(t, <-got)
}

func TestLinearizableIsForSingleReads(t *testing.T) {
	r := start(t)
	r.put("0")
	want := apierr.Invalid{Field: "linearizable", Why: "is for a single read, not for a stream"}
	cs, err := r.client().ConsumeStream(ctxOf(t), &logv1.ConsumeRequest{Linearizable: true})
	require.NoError(t, err)
	_, err = cs.Recv()
	require.Equal(t, want, reasonOf(t, err))
	fs, err := r.proxy().FetchTopicStream(ctxOf(t), &nodev1.FetchRequest{Topic: "default", Linearizable: true, WithHoles: true})
	require.NoError(t, err)
	_, err = fs.Recv()
	require.Equal(t, want, reasonOf(t, err))
}

func TestReadIndexIsForNodes(t *testing.T) {
	r := start(t)
	r.put("0", "1")
	peer := nodev1.NewNodeClient(r.dial(tlsconf.RoleStorage, "n2"))
	resp, err := peer.ReadIndex(ctxOf(t), &nodev1.ReadIndexRequest{})
	require.NoError(t, err)
	require.Equal(t, uint64(2), resp.GetPosition())
	require.Equal(t, uint64(4), resp.GetTerm())
	r.becomeFollower()
	_, err = peer.ReadIndex(ctxOf(t), &nodev1.ReadIndexRequest{})
	require.Equal(t, apierr.NotLeader{Leader: otherID, Address: "two:2", Term: 4}, reasonOf(t, err))
	testutil.Eventually(t, testTimeout, func() error { // retry: a delayed call has a later deadline on the node
		short := testutil.Context(t, time.Second)
		callerDeadline, _ := short.Deadline()
		var isEarlier atomic.Bool
		r.confirmWith(func(ctx context.Context) (record.Position, error) {
			nodeDeadline, ok := ctx.Deadline()
			isEarlier.Store(ok && nodeDeadline.Before(callerDeadline))
			return 0, context.DeadlineExceeded // without waiting for the deadline
		})
		_, err := peer.ReadIndex(short, &nodev1.ReadIndexRequest{})
		if !isEarlier.Load() || status.Code(err) == codes.DeadlineExceeded {
			return errors.New("the caller gets a timeout without a reason")
		}
		require.Equal(t, apierr.Behind{Visible: 2}, reasonOf(t, err))
		return nil
	})
}
