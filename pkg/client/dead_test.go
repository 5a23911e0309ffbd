package client_test

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// deadQueue is a real queue, whose calls a test can disturb.
type deadQueue struct {
	*testing.T
	client  *client.Client
	name    string // of the topic
	queue   *client.Queue
	disturb func(method string, invoke func() error) error
}

// newDeadQueue returns a queue with the letters of two forgotten jobs, two letters of another queue, and then n dead jobs.
// The first of those is cancelled.
func newDeadQueue(t *testing.T, cluster *devcluster.Cluster, name string, n int) *deadQueue {
	d := &deadQueue{T: t, name: name}
	var err error
	d.client, err = client.Dial(cluster.Proxy(), nil, grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			call := func() error { return invoke(ctx, method, req, reply, conn, opts...) }
			if d.disturb == nil {
				return call()
			}
			return d.disturb(path.Base(method), call)
		}))
	require.NoError(t, err)
	t.Cleanup(func() { d.client.Close() })
	topic := d.client.Topic(name)
	d.queue = topic.Queue("q")
	for chunk := range slices.Chunk(slices.Repeat([]*logv1.Record{{Value: []byte("x")}}, 2+n), 500) {
		_, err = d.client.ProduceBatch(t.Context(), "", topic.Part(chunk...))
		require.NoError(t, err)
	}
	d.giveUp(d.queue, 2)
	_, err = d.queue.Rewind(t.Context(), 2)
	require.NoError(t, err)
	d.giveUp(topic.Queue("other"), 2)
	d.giveUp(d.queue, n)
	_, err = d.queue.Cancel(t.Context(), 2)
	require.NoError(t, err)
	return d
}

func (d *deadQueue) giveUp(q *client.Queue, n int) {
	for n > 0 {
		got, err := q.Receive(d.Context(), client.ReceiveOptions{Max: uint32(min(n, 500))})
		require.NoError(d, err)
		require.NotEmpty(d, got)
		var receipts []string
		for _, job := range got {
			receipts = append(receipts, job.GetReceipt())
		}
		_, err = q.GiveUp(d.Context(), "bad", receipts...)
		require.NoError(d, err)
		n -= len(got)
	}
}

func (d *deadQueue) redrive(limit, inPlace, appended uint64) {
	d.Helper()
	var progress uint64
	sent, err := d.queue.RedriveDead(d.Context(), client.RedriveOptions{Limit: limit, Progress: func(n uint64) { progress = n }})
	require.NoError(d, err)
	require.Equal(d, client.Redriven{InPlace: inPlace, Appended: appended}, sent)
	require.Equal(d, sent.Total(), progress)
}

// wantJobs also checks that nothing is left for either kind of redrive.
func (d *deadQueue) wantJobs(ready, dead uint64) {
	d.Helper()
	d.disturb = nil
	sent, err := d.queue.Redrive(d.Context(), 0)
	require.NoError(d, err)
	require.Zero(d, sent)
	d.redrive(0, 0, 0)
	q, err := d.queue.Describe(d.Context())
	require.NoError(d, err)
	require.Equal(d, []uint64{ready, dead}, []uint64{q.GetJobs().GetReady(), q.GetJobs().GetDead()})
}

func (d *deadQueue) refuse(refused string, err error) {
	d.disturb = func(method string, invoke func() error) error {
		if method == refused {
			return err
		}
		return invoke()
	}
}

func TestRedriveDead(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	run := func(name string, n int, test func(*deadQueue)) {
		t.Run(name, func(t *testing.T) { test(newDeadQueue(t, cluster, strings.ReplaceAll(name, " ", "-"), n)) })
	}
	run("with limits", 4, func(d *deadQueue) {
		d.redrive(1, 0, 1)
		d.redrive(2, 1, 1)
		d.redrive(9, 2, 0)
		d.wantJobs(5, 0)
	})
	run("many in few calls", 1201, func(d *deadQueue) {
		calls := 0
		d.disturb = func(_ string, invoke func() error) error { calls++; return invoke() }
		d.redrive(0, 1200, 2)
		require.Less(d, calls, 30)
		d.wantJobs(1202, 0)
	})
	run("after the cursor", 4, func(d *deadQueue) {
		_, err := d.client.Topic(d.name+".dead").Cursor("redrive.q").Rewind(d.Context(), 6)
		require.NoError(d, err)
		d.redrive(0, 2, 0)
		d.wantJobs(2, 1)
	})
	run("without the permission to manage", 4, func(d *deadQueue) {
		d.refuse("Redrive", apierr.PermissionDenied{})
		d.redrive(0, 0, 5)
		d.wantJobs(5, 0)
	})
	run("without the permission to list jobs", 4, func(d *deadQueue) {
		d.refuse("List", apierr.PermissionDenied{})
		d.redrive(0, 0, 5) // the cluster refuses the letter of the cancelled job
		d.wantJobs(5, 0)
	})
	run("past settled letters", 2, func(d *deadQueue) {
		_, err := d.queue.RunNow(d.Context(), 3)
		require.NoError(d, err)
		_, err = d.queue.Rewind(d.Context(), 4)
		require.NoError(d, err)
		d.redrive(0, 0, 2)
		cursor, err := d.client.Topic(d.name + ".dead").Cursor("redrive.q").Describe(d.Context())
		require.NoError(d, err)
		require.Zero(d, cursor.GetLag())
		d.wantJobs(2, 0)
	})
	run("with lost responses", 4, func(d *deadQueue) {
		isLost := map[string]bool{}
		d.disturb = func(method string, invoke func() error) error {
			if err := invoke(); isLost[method] {
				return err
			}
			isLost[method] = true
			return errUnavailable
		}
		d.redrive(4, 2, 2)
		d.redrive(0, 1, 0)
		d.wantJobs(5, 0)
	})
	run("while the queue forgets its jobs", 4, func(d *deadQueue) {
		d.disturb = func(method string, invoke func() error) error {
			if method == "Redrive" {
				_, err := d.queue.Rewind(d.Context(), 6)
				require.NoError(d, err)
			}
			return invoke()
		}
		d.redrive(0, 0, 5)
		d.wantJobs(5, 0)
	})
	run("overtaken by another call", 4, func(d *deadQueue) {
		d.disturb = func(method string, invoke func() error) error {
			if method == "ProduceBatch" {
				d.disturb = nil
				d.redrive(0, 3, 2)
			}
			return invoke()
		}
		d.redrive(0, 0, 0)
		d.wantJobs(5, 0)
	})
	for calls, hasCrashed := 5, true; hasCrashed; calls++ {
		hasCrashed = false
		run(fmt.Sprint("after a crash at call ", calls), 4, func(d *deadQueue) {
			left := calls
			d.disturb = func(_ string, invoke func() error) error {
				left--
				if left < 0 {
					return apierr.Invalid{}
				}
				return invoke()
			}
			_, err := d.queue.RedriveDead(d.Context(), client.RedriveOptions{})
			hasCrashed, d.disturb = err != nil && left < 0, nil
			_, err = d.queue.RedriveDead(d.Context(), client.RedriveOptions{})
			require.NoError(d, err)
			d.wantJobs(5, 0)
		})
	}
}

// Until the leader has forgotten a dead job whose record is deleted, its letter looks as if it had been dealt with.
func TestRedriveDeadAppendsAJobThatRetentionHasJustDeleted(t *testing.T) {
	withFixture(t, func(s *fixture) {
		queue := func(dead, firstTracked uint64) any {
			return &logv1.ListQueuesResponse{Queues: []*logv1.Queue{{Jobs: &logv1.JobCounts{Dead: dead}, FirstTrackedLetter: &firstTracked}}}
		}
		go func() {
			for _, reply := range []any{
				queue(1, 0), &logv1.ListTopicsResponse{Topics: []*logv1.Topic{{Name: "t.dead", Next: 1}}},
				queue(1, 0), &logv1.ListJobsResponse{}, queue(1, 0), queue(0, 1),
				&logv1.ConsumeResponse{Done: "d", Record: &logv1.Record{Headers: []*logv1.Header{{Key: "logd-dead-queue", Value: []byte("q")}}}},
				&logv1.ProduceBatchResponse{Offsets: []uint64{9}},
			} {
				s.respond(reply)
			}
		}()
		ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
		defer cancel()
		sent, err := s.client.Topic("t").Queue("q").RedriveDead(ctx, client.RedriveOptions{})
		require.NoError(s, err)
		require.Equal(s, client.Redriven{Appended: 1}, sent)
	})
}
