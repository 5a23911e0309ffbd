package forward_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// jobsRig is a proxy in front of real nodes.
type jobsRig struct {
	*forwardtest.Proxy
	t       *testing.T
	cluster *devcluster.Cluster
	tables  forwardtest.Cluster
	jobs    logv1.JobsClient
}

func newJobsRig(t *testing.T, nodes int) *jobsRig {
	r := &jobsRig{t: t, cluster: clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = nodes })}
	r.Proxy = forwardtest.NewProxy(t, &r.tables, func(c *forward.Config) {
		c.Relay.HoldTimeout = time.Minute
		c.Relay.Principal = func(context.Context) (string, error) { return "proxy1", nil }
	})
	r.jobs = logv1.NewJobsClient(r.Conn)
	return r
}

// realLeader is a route.Upstream. Each has its own id, so that the proxy takes it for a new leader.
type realLeader struct {
	forwardtest.BareNode
	id string
}

func (l realLeader) ID() string { return l.id }

// followLeader gives the proxy a new connection to the present leader, and returns that node.
func (r *jobsRig) followLeader(ctx context.Context, opts ...grpc.DialOption) *devcluster.Node {
	leader, err := r.cluster.WaitLeader(ctx)
	require.NoError(r.t, err)
	cert, err := tlsconf.Load(r.cluster.Files("proxy1"))
	require.NoError(r.t, err)
	node, err := client.Dial(leader.Addr(), cert.Client(tlsconf.ALPNgRPC, "", ""), opts...)
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = node.Close() })
	term := r.tables.Holder.Load().Term + 1
	r.tables.Holder.Publish(route.New(route.Spec{Term: term, Leader: realLeader{forwardtest.BareNode{ClientConn: node.Conn()}, fmt.Sprint(term)}}))
	return leader
}

// recordsOf returns all records of a topic, with their due times.
func (r *jobsRig) recordsOf(ctx context.Context, topic string) (all []*logv1.Record) {
	offsets, err := r.Topics.GetOffsets(ctx, &logv1.TopicOffsetsRequest{Topic: topic})
	require.NoError(r.t, err)
	for offset := range offsets.GetNext() {
		resp, err := r.Topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: offset, WithTimes: true})
		require.NoError(r.t, err)
		all = append(all, resp.GetRecord())
	}
	return all
}

// lossyLink loses every write on a connection: the request, or only the response.
type lossyLink struct {
	delivers bool
	lost     chan struct{} // closed after the first loss
	hasLost  atomic.Bool
}

// lose blocks until the proxy gives the call up.
func (l *lossyLink) lose(ctx context.Context) error {
	if !l.hasLost.Swap(true) {
		close(l.lost)
	}
	<-ctx.Done()
	return forwardtest.ErrCut
}

func (l *lossyLink) options() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, _ any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if l.delivers {
				if err := invoke(ctx, method, req, new(nodev1.PromiseResponse), cc, opts...); err != nil {
					return err
				}
			}
			return l.lose(ctx)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(ctx, d, cc, method, opts...)
			return lossyStream{s, l, func() error { return l.lose(ctx) }}, err
		}),
	}
}

type lossyStream struct {
	grpc.ClientStream
	link *lossyLink
	lose func() error
}

func (s lossyStream) SendMsg(m any) error {
	if s.link.delivers {
		return s.ClientStream.SendMsg(m)
	}
	if !s.link.hasLost.Swap(true) {
		close(s.link.lost)
	}
	return nil
}

func (s lossyStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	return s.lose()
}

func TestAFailoverNeitherLosesNorRepeatsAJob(t *testing.T) {
	ctx := testutil.Context(t, 5*time.Minute)
	r := newJobsRig(t, 3)
	at := time.Now().Add(time.Hour).Truncate(time.Second).UnixNano()
	first, second := &logv1.Record{Value: []byte("first")}, &logv1.Record{Value: []byte("second")}
	add := func(topic, id string) (offset uint64, _ error) {
		resp, err := r.jobs.Add(ctx, &logv1.AddJobsRequest{Jobs: []*logv1.NewJob{
			{Topic: topic, Record: first, Due: &logv1.NewJob_At{At: at}, RequestId: id},
			{Topic: topic, Record: second, Due: &logv1.NewJob_At{At: at}},
		}})
		for _, result := range resp.GetResults() {
			assert.Nil(t, result.GetError())
			offset = result.GetOffset()
		}
		return offset, err
	}
	// Each call returns the offset of its second job.
	calls := map[string]func(topic string) (uint64, error){
		"schedule": func(topic string) (uint64, error) {
			parts := []*logv1.TopicRecords{{Topic: topic, Records: []*logv1.Record{first}}, {Topic: topic, Records: []*logv1.Record{second}}}
			resp, err := r.jobs.Schedule(ctx, &logv1.ScheduleRequest{Parts: parts, Due: &logv1.ScheduleRequest_At{At: at}})
			if err != nil {
				return 0, err
			}
			return resp.GetOffsets()[1], nil
		},
		"add":          func(topic string) (uint64, error) { return add(topic, "") },
		"add-with-ids": func(topic string) (uint64, error) { return add(topic, topic) },
	}
	for name, call := range calls {
		for _, delivers := range []bool{true, false} {
			topic := fmt.Sprintf("%s-%t", name, delivers)
			link := &lossyLink{delivers: delivers, lost: make(chan struct{})}
			leader := r.followLeader(ctx, link.options()...)
			ended := make(chan error, 1)
			go func() {
				offset, err := call(topic)
				assert.EqualValues(t, 1, offset, topic)
				ended <- err
			}()
			select {
			case <-link.lost:
			case err := <-ended:
				t.Fatalf("%s has ended before the failover: %v", topic, err)
			}
			require.NoError(t, leader.Kill())
			r.followLeader(ctx)
			require.NoError(t, <-ended, topic)

			got := r.recordsOf(ctx, topic)
			require.Len(t, got, 2, topic)
			for i, want := range []*logv1.Record{first, second} {
				require.Equal(t, want.GetValue(), got[i].GetValue(), topic)
				require.Equal(t, at, got[i].GetDue(), topic)
			}
			require.NoError(t, leader.Revive())
			require.NoError(t, r.cluster.Ready(ctx))
		}
	}
}

// A proxy puts jobs on its append stream, and a node takes them as a call. A client must not notice that, even if it retries
// a job at the other.
func TestJobsGetTheSameResponsesFromAProxyAndANode(t *testing.T) {
	ctx := testutil.Context(t, 5*time.Minute)
	soon := time.Now().Add(time.Minute).Truncate(time.Second).UnixNano()
	tooFar := time.Now().Add(2 * record.MaxDelay).UnixNano()
	keyed := func(key string) *logv1.Record { return &logv1.Record{Key: []byte(key), Value: []byte("v")} }
	absent := &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}
	add := func(jobs ...*logv1.NewJob) proto.Message { return &logv1.AddJobsRequest{Jobs: jobs} }
	schedule := func(topic string, at int64) proto.Message {
		parts := []*logv1.TopicRecords{{Topic: topic, Records: []*logv1.Record{keyed("a"), keyed("b"), keyed("c")}}}
		return &logv1.ScheduleRequest{Parts: parts, Due: &logv1.ScheduleRequest_At{At: at}}
	}
	withIDs := add(
		&logv1.NewJob{Topic: "t", RequestId: "1", Due: &logv1.NewJob_Priority{Priority: 3}},
		&logv1.NewJob{Topic: "t", RequestId: "2", ExpectedOffset: new(uint64(99))},
		&logv1.NewJob{Topic: "brief", RequestId: "3", Due: &logv1.NewJob_DelayMs{DelayMs: 7_200_000}},
		&logv1.NewJob{Topic: "wide", RequestId: "4", Record: keyed("b"), Due: &logv1.NewJob_At{At: soon}},
	)
	type step struct {
		id     string
		req    proto.Message
		reason apierr.Reason
	}
	retried := []step{{id: "call", req: schedule("t", soon)}, {req: withIDs}}
	steps := append([]step{
		{req: schedule("t", 0)},
		{req: schedule("wide", soon)},
		{req: schedule("t", tooFar), reason: apierr.ReasonInvalid},
		{req: add(&logv1.NewJob{Topic: "brief", Due: &logv1.NewJob_DelayMs{DelayMs: 7_200_000}}, &logv1.NewJob{Topic: "t"}), reason: apierr.ReasonInvalid},
		{req: add(&logv1.NewJob{Topic: "t", RequestId: "5"}, &logv1.NewJob{Topic: "t", Due: &logv1.NewJob_At{At: tooFar}}), reason: apierr.ReasonInvalid},
		{req: add(&logv1.NewJob{Topic: "keys", Record: keyed("k"), Condition: absent, Due: &logv1.NewJob_At{At: soon}}, &logv1.NewJob{Topic: "wide", Record: keyed("c")})},
		{req: add(&logv1.NewJob{Topic: "keys", Record: keyed("k"), Condition: absent}), reason: apierr.ReasonConflict},
		{req: add(&logv1.NewJob{Topic: "keys", Record: &logv1.Record{Key: []byte("k")}, Delete: true})},
		{id: "both", req: withIDs, reason: apierr.ReasonInvalid},
		{id: "reused", req: schedule("t", soon)},
		{id: "reused", req: add(&logv1.NewJob{Topic: "t"}), reason: apierr.ReasonRequestIDReused},
	}, retried...)

	// transcript runs the steps through the proxy or at the node, and retries some at the other.
	transcript := func(isProxyFirst bool) (lines []string) {
		r := newJobsRig(t, 1)
		r.followLeader(ctx)
		run := func(isProxied bool, steps []step) {
			conn, ctx := grpc.ClientConnInterface(r.Conn), ctx
			if !isProxied {
				conn, ctx = r.tables.Holder.Load().Leader.Conn(), relay.ForPrincipal(ctx, "proxy1")
			}
			for i, s := range steps {
				call := ctx
				if s.id != "" {
					call = metadata.AppendToOutgoingContext(ctx, record.MetadataRequestID, s.id)
				}
				method, resp := logv1.Jobs_Add_FullMethodName, proto.Message(new(logv1.AddJobsResponse))
				if _, ok := s.req.(*logv1.ScheduleRequest); ok {
					method, resp = logv1.Jobs_Schedule_FullMethodName, new(logv1.ProduceBatchResponse)
				}
				err := conn.Invoke(call, method, s.req, resp)
				require.True(t, apierr.ReasonOf(err) == s.reason && (err == nil) == (s.reason == ""), "step %d, proxied %t: %v", i, isProxied, err)
				lines = append(lines, fmt.Sprint(resp, err))
			}
		}
		for _, req := range []*logv1.CreateTopicRequest{{Topic: "t"}, {Topic: "brief", RetainSeconds: 3600}, {Topic: "wide", Partitions: 4}, {Topic: "keys", Keys: logv1.KeyMode_KEY_MODE_HISTORY}} {
			_, err := r.Topics.CreateTopic(ctx, req)
			require.NoError(t, err)
		}
		run(isProxyFirst, steps)
		run(!isProxyFirst, retried)
		stored := r.recordsOf(ctx, "t")
		require.Len(t, stored, 10, "three schedules and one job")
		for _, rec := range stored {
			lines = append(lines, fmt.Sprint(rec.GetDue(), rec.GetPriority()))
		}
		return lines
	}
	require.Equal(t, transcript(true), transcript(false))
}
