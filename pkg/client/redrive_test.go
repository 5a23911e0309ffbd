package client_test

import (
	"context"
	"path"
	"slices"
	"strings"
	"testing"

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

func (d *deadQueue) redrive(limit, want uint64) {
	d.Helper()
	sent, err := d.queue.RedriveDead(d.Context(), client.RedriveOptions{Limit: limit})
	require.NoError(d, err)
	require.Equal(d, want, sent.Total())
}

// wantReady requires the offsets of the ready jobs, and that nothing was appended to the topic's n+2 records.
func (d *deadQueue) wantReady(n int, want ...uint64) {
	d.Helper()
	d.disturb = nil
	var got []uint64
	for j, err := range d.queue.Jobs(d.Context(), client.JobFilter{State: logv1.JobState_JOB_STATE_READY}) {
		require.NoError(d, err)
		got = append(got, j.GetOffset())
	}
	require.Equal(d, want, got)
	topic, err := d.client.Topic(d.name).Describe(d.Context())
	require.NoError(d, err)
	require.EqualValues(d, n+2, topic.GetNext())
}

func TestRedriveDead(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	run := func(name string, n int, test func(*deadQueue)) {
		t.Run(name, func(t *testing.T) { test(newDeadQueue(t, cluster, strings.ReplaceAll(name, " ", "-"), n)) })
	}
	run("all", 4, func(d *deadQueue) {
		d.redrive(0, 3)
		d.redrive(0, 0)
		d.wantReady(4, 3, 4, 5)
	})
	run("those that died first", 4, func(d *deadQueue) {
		d.redrive(1, 1)
		d.giveUp(d.queue, 1)
		d.redrive(2, 2)
		d.wantReady(4, 4, 5)
		d.redrive(9, 1)
	})
	run("many in few calls", 1201, func(d *deadQueue) {
		calls := 0
		d.disturb = func(_ string, invoke func() error) error { calls++; return invoke() }
		d.redrive(1100, 1100)
		d.redrive(0, 100)
		require.Less(d, calls, 10)
	})
	run("without the permission to manage", 4, func(d *deadQueue) {
		d.disturb = func(method string, invoke func() error) error {
			if method == "Redrive" {
				return apierr.PermissionDenied{}
			}
			return invoke()
		}
		_, err := d.queue.RedriveDead(d.Context(), client.RedriveOptions{})
		require.ErrorAs(d, err, new(apierr.PermissionDenied))
		d.wantReady(4)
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
		d.redrive(2, 2)
		clear(isLost)
		d.redrive(0, 1)
		d.wantReady(4, 3, 4, 5)
	})
}
