package server_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil/memfs"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// controlledReplica is a real replica, the only voter of its cluster, whose apparent role the test controls through a
// fake node. It can appear to be a follower, fail to confirm its leadership, or refuse batches.
type controlledReplica struct {
	*replica.Replica
	role        *node
	onConsumers *atomic.Pointer[func()]
}

func (d controlledReplica) View() replica.View {
	v := d.role.View()
	if v.IsLeader {
		v.Term = d.Replica.View().Term
	}
	return v
}

func (d controlledReplica) Changes() <-chan struct{} { return d.role.Changes() }

func (d controlledReplica) Submit(b replica.Batch) (server.PendingBatch, error) {
	gate, err := d.role.submit(b, false)
	if err != nil {
		return nil, err
	}
	p, err := d.Replica.Submit(b)
	return gatedPendingBatch{gate, p}, err
}

// gatedPendingBatch is a real outcome that the test can hold back.
type gatedPendingBatch struct{ gate, real server.PendingBatch }

func (g gatedPendingBatch) Done() <-chan struct{} { return g.gate.Done() }

func (g gatedPendingBatch) Result() (replica.Result, error) {
	<-g.real.Done()
	return g.real.Result()
}

func (d controlledReplica) ReadIndex(ctx context.Context) (record.Position, error) {
	if _, err := d.role.ReadIndex(ctx); err != nil {
		return 0, err
	}
	return d.Replica.ReadIndex(ctx)
}

// topicRig is a server over a real replica. The client root may do everything, and the client alice may do what the
// test's policy allows.
type topicRig struct {
	*policyRig
	real        *replica.Replica
	ctx         context.Context
	root, alice logv1.TopicsClient
	onConsumers *atomic.Pointer[func()] // runs once, at the server's next call of Consumers
}

const (
	basePolicy = "p, root, *, admin\np, root, *, produce\np, root, *, consume\np, p1, *, impersonate\n"
	onlyOrders = "p, alice, orders*, produce\np, alice, orders*, consume\n"
)

func startTopics(t *testing.T, policy string, tweak ...func(*server.Config)) *topicRig {
	t.Helper()
	t.Parallel()
	return startSerialTopics(t, policy, tweak...)
}

// startWithLimits is startTopics for a cluster that begins with those limits.
func startWithLimits(t *testing.T, policy string, limits replica.TopicLimits) *topicRig {
	t.Helper()
	t.Parallel()
	return startReplicaRig(t, policy, func(c *replica.Config) { c.TopicLimits = limits })
}

func startSerialTopics(t testing.TB, policy string, tweak ...func(*server.Config)) *topicRig {
	t.Helper()
	return startReplicaRig(t, policy, func(*replica.Config) {}, tweak...)
}

func startReplicaRig(t testing.TB, policy string, configure func(*replica.Config), tweak ...func(*server.Config)) *topicRig {
	t.Helper()
	cfg := replica.Config{
		ID: selfID, FS: memfs.New(), Dir: "data", Heartbeat: 50 * time.Millisecond, SegmentBytes: 4 << 20, FirstFormat: replica.Format,
		Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
	}
	configure(&cfg)
	rep, err := replica.Open(cfg)
	require.NoError(t, err)
	ran := make(chan struct{})
	go func() {
		defer close(ran)
		_ = rep.Run(t.Context()) // if Run ends early, the test's calls fail
	}()
	t.Cleanup(func() {
		<-ran
		require.NoError(t, rep.Close())
	})
	require.NoError(t, rep.Bootstrap(t.Context(), cluster, []string{selfID}))
	require.Eventually(t, func() bool { return rep.View().IsLeader }, testTimeout, time.Millisecond)
	onConsumers := new(atomic.Pointer[func()])
	useReplica := func(c *server.Config) {
		c.Replica, c.Log = controlledReplica{rep, c.Replica.(*node), onConsumers}, rep.Log()
	}
	p := startWithPolicy(t, basePolicy+policy, append([]func(*server.Config){useReplica}, tweak...)...)
	return &topicRig{
		policyRig: p, real: rep, ctx: ctxOf(t), onConsumers: onConsumers,
		root:  logv1.NewTopicsClient(p.dial(tlsconf.RoleAdmin, "root")),
		alice: logv1.NewTopicsClient(p.dial(tlsconf.RoleClient, "alice")),
	}
}

// callResult holds the two results of a call, so that a test can check it in one line.
type callResult[T any] struct {
	v   T
	err error
}

func call[T any](v T, err error) callResult[T] { return callResult[T]{v, err} }

func (g callResult[T]) ok(t testing.TB) T {
	t.Helper()
	require.NoError(t, g.err)
	return g.v
}

// refusal returns the error as a value of package apierr.
func (g callResult[T]) refusal(t *testing.T) error {
	t.Helper()
	return reasonOf(t, g.err)
}

func recordTo(topic, value string) *logv1.TopicProduceRequest {
	return &logv1.TopicProduceRequest{Topic: topic, Record: &logv1.Record{Value: []byte(value)}}
}

func recordAt(topic, value string, offset uint64) *logv1.TopicProduceRequest {
	req := recordTo(topic, value)
	req.ExpectedOffset = &offset
	return req
}

// batchOf returns a request with one part for each list. A list holds a topic's name, followed by the values.
func batchOf(parts ...[]string) *logv1.ProduceBatchRequest {
	req := &logv1.ProduceBatchRequest{}
	for _, p := range parts {
		part := &logv1.TopicRecords{Topic: p[0]}
		for _, v := range p[1:] {
			part.Records = append(part.Records, &logv1.Record{Value: []byte(v)})
		}
		req.Parts = append(req.Parts, part)
	}
	return req
}

// fill appends the values to a topic, one by one.
func (r *topicRig) fill(topic string, values ...string) {
	r.t.Helper()
	for _, v := range values {
		call(r.root.Produce(r.ctx, recordTo(topic, v))).ok(r.t)
	}
}

// all returns the values in a topic.
func (r *topicRig) all(topic string) (values []string) {
	r.t.Helper()
	for off := range call(r.root.GetOffsets(r.ctx, &logv1.TopicOffsetsRequest{Topic: topic})).ok(r.t).Next {
		rec := call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: off})).ok(r.t).Record
		require.Equal(r.t, off, rec.Offset)
		values = append(values, string(rec.Value))
	}
	return values
}

func partOf(topic string, values ...string) *nodev1.Part {
	return &nodev1.Part{Topic: topic, Count: uint32(len(values)), Records: batch(0, values...).Parts[0].Records}
}

func sendParts(t *testing.T, s appendClient, seq uint64, parts ...*nodev1.Part) callResult[*nodev1.AppendResponse] {
	t.Helper()
	req := &nodev1.AppendRequest{ProducerId: []byte("sixteen bytes id"), FirstSequence: seq, Parts: parts}
	for _, p := range parts {
		req.Count += p.Count
	}
	_ = s.Send(req) // Recv has the error
	return call(s.Recv())
}

// outcomes returns for each part its offset as an int, or else the code of its refusal.
func outcomes(t *testing.T, resp *nodev1.AppendResponse) (all []any) {
	t.Helper()
	for _, p := range resp.Parts {
		if len(p.Error) == 0 {
			all = append(all, int(p.Offset))
			continue
		}
		st := status.New(codes.Unknown, "").Proto()
		require.NoError(t, proto.Unmarshal(p.Error, st))
		all = append(all, codes.Code(st.Code))
	}
	return all
}
