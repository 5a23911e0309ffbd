package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// holdRig is a Server with its real handlers, and also the node that it calls.
type holdRig struct {
	topicsNode
	t      *testing.T
	server *Server

	mu      sync.Mutex
	delay   time.Duration // of each call on its way to the node
	refusal error         // of each call
	changes []string      // that the node has made
}

func withHoldRig(t *testing.T, test func(*testing.T, *holdRig)) {
	testutil.Bubble(t, func(t *testing.T) {
		g := &holdRig{t: t}
		g.server, _ = pipeServer(t, route.Spec{ClusterID: "c", Leader: g})
		g.server.apis = servedAPIs()
		test(t, g)
		g.server.Close()
		require.Zero(t, g.server.Memory.Usage(membudget.Windows).Reserved)
	})
}

func (g *holdRig) Conn() grpc.ClientConnInterface { return g }

func (g *holdRig) Invoke(ctx context.Context, _ string, in, out any, _ ...grpc.CallOption) error {
	g.mu.Lock()
	delay, refusal := g.delay, g.refusal
	g.mu.Unlock()
	if refusal != nil {
		return refusal
	}
	if err := wait.Sleep(ctx, delay); err != nil {
		return status.FromContextError(err).Err()
	}
	switch req := in.(type) {
	case *nodev1.CommitOffsetsRequest:
		g.note("commit")
	case *nodev1.DeleteGroupsRequest:
		g.note("delete")
	case *nodev1.LeaveGroupRequest:
		g.note("leave")
		out.(*nodev1.LeaveGroupResponse).Members = make([]*nodev1.KafkaError, len(req.GetMembers()))
	case *nodev1.DescribeTopicsRequest:
		out.(*nodev1.DescribeTopicsResponse).Topics = []*topicDescription{{Name: "t", Id: 1, Partitions: 1}}
	case *nodev1.JoinGroupRequest:
		if req.GetIsNew() && req.GetCanConfirmId() && len(req.GetMember().GetInstanceId()) == 0 {
			out.(*nodev1.JoinGroupResponse).Error = kafkaerr.Group.ToProto(kerr.MemberIDRequired)
			return nil
		}
		g.note("join")
		<-ctx.Done() // the other members take their time
		return status.FromContextError(ctx.Err()).Err()
	}
	return nil
}

func (g *holdRig) note(change string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.changes = append(g.changes, change)
}

func (g *holdRig) impair(delay time.Duration, refusal error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.delay = delay
	g.refusal = refusal
}

func (g *holdRig) publish(leader route.Upstream, followers ...route.Upstream) {
	g.server.Relay.Tables.(*route.Holder).Publish(route.New(route.Spec{ClusterID: "c", Leader: leader, Followers: followers}))
	synctest.Wait()
}

// requireChanges lets every hold end, and then compares the node's changes.
func (g *holdRig) requireChanges(want ...string) {
	g.t.Helper()
	time.Sleep(time.Minute)
	g.mu.Lock()
	defer g.mu.Unlock()
	require.Equal(g.t, want, g.changes)
}

// holdClient is a connection whose writes never block, as if its socket had any size.
type holdClient struct {
	net.Conn
	t *testing.T
}

func (g *holdRig) connect(requests ...kmsg.Request) holdClient {
	conn, _ := connectPipe(g.server)
	c := holdClient{conn, g.t}
	c.send(requests...)
	return c
}

func (c holdClient) send(requests ...kmsg.Request) {
	var frames []byte
	for _, req := range requests {
		frames = append(frames, framed(req)...)
	}
	go func() { _, _ = c.Write(frames) }() // it fails if either side closes first
	synctest.Wait()
}

// receive decodes the next response, which has no tagged fields.
func (c holdClient) receive(resp kmsg.Response) {
	c.t.Helper()
	var size uint32
	require.NoError(c.t, binary.Read(c, binary.BigEndian, &size))
	frame := make([]byte, size)
	_, err := io.ReadFull(c, frame)
	require.NoError(c.t, err)
	require.NoError(c.t, resp.ReadFrom(frame[4:]))
}

func (c holdClient) topicError() error {
	c.t.Helper()
	var resp kmsg.MetadataResponse
	c.receive(&resp)
	return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

func (c holdClient) produceError() error {
	c.t.Helper()
	resp := kmsg.ProduceResponse{Version: 8}
	c.receive(&resp)
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func holdCommit() kmsg.Request {
	req := commitOfOnePartition()
	req.Version = 2
	return req
}

func holdMetadata(count int) []kmsg.Request {
	return slices.Repeat([]kmsg.Request{&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}}, count)
}

func holdProduce(b kafkabatch.Batch, count int) []kmsg.Request {
	req := kafkabatch.Request("t", b)
	req.Version = 8
	req.TimeoutMillis = 10_000
	return slices.Repeat([]kmsg.Request{req}, count)
}

// KF14
func TestAnAbandonedChangeDoesNotWaitForTheNextLeader(t *testing.T) {
	for name, c := range map[string]struct {
		sent []kmsg.Request
		want []string
	}{
		"a commit":                {[]kmsg.Request{holdCommit()}, nil},
		"before other requests":   {append([]kmsg.Request{holdCommit()}, holdMetadata(1000)...), nil},
		"before a hidden end":     {append([]kmsg.Request{holdCommit()}, holdMetadata(2*inboxMaxBytes/20)...), nil},
		"behind another request":  {append(holdMetadata(1), holdCommit()), nil},
		"a deletion":              {[]kmsg.Request{&kmsg.DeleteGroupsRequest{Groups: []string{"g"}}}, nil},
		"a join":                  {[]kmsg.Request{new(kmsg.JoinGroupRequest), new(kmsg.HeartbeatRequest)}, nil},
		"a leave is still useful": {[]kmsg.Request{new(kmsg.LeaveGroupRequest)}, []string{"leave"}},
	} {
		t.Run(name, func(t *testing.T) {
			withHoldRig(t, func(t *testing.T, g *holdRig) {
				g.publish(nil)
				client := g.connect(c.sent...)
				time.Sleep(100 * time.Millisecond)
				require.NoError(t, client.Close())
				time.Sleep(100 * time.Millisecond)
				g.publish(g)
				g.requireChanges(c.want...)
			})
		})
	}
}

// KF14
func TestACommitIsAbandonedDuringADrainToo(t *testing.T) {
	withHoldRig(t, func(t *testing.T, g *holdRig) {
		g.publish(nil)
		client := g.connect(holdCommit())
		go g.server.Drain()
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, client.Close())
		synctest.Wait()
		g.publish(g)
		g.requireChanges()
	})
}

// KF14
func TestALastCommitGetsOnePromptAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		delay   time.Duration
		refusal error
		want    []string
	}{
		"a healthy leader":  {lastCommitTime / 2, nil, []string{"commit"}},
		"a paused leader":   {2 * lastCommitTime, nil, nil},
		"a draining leader": {0, apierr.Draining{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			withHoldRig(t, func(t *testing.T, g *holdRig) {
				g.impair(c.delay, c.refusal)
				require.NoError(t, g.connect(holdCommit()).Close())
				synctest.Wait()
				g.impair(0, nil)
				g.requireChanges(c.want...)
			})
		})
	}
}

func TestAJoinLeavesNoMemberThatNoClientSpeaksFor(t *testing.T) {
	for name, c := range map[string]struct {
		join kmsg.JoinGroupRequest
		want []string
	}{
		"a new member":     {kmsg.JoinGroupRequest{Version: 1}, []string{"join", "leave"}},
		"an invited one":   {kmsg.JoinGroupRequest{Version: 5}, []string{"join", "leave"}},
		"a static one":     {kmsg.JoinGroupRequest{Version: 5, InstanceID: new("i")}, []string{"join"}},
		"one that rejoins": {kmsg.JoinGroupRequest{Version: 5, MemberID: "m"}, []string{"join"}},
	} {
		t.Run(name, func(t *testing.T) {
			withHoldRig(t, func(t *testing.T, g *holdRig) {
				join := c.join
				client := g.connect(&join, new(kmsg.HeartbeatRequest))
				if name == "an invited one" {
					invitation := kmsg.JoinGroupResponse{Version: 5}
					client.receive(&invitation)
					client.receive(new(kmsg.HeartbeatResponse))
					join.MemberID = invitation.MemberID
					client.send(&join)
				}
				g.requireChanges("join")
				require.NoError(t, client.Close())
				g.requireChanges(c.want...)
			})
		})
	}
	t.Run("a drain", func(t *testing.T) {
		withHoldRig(t, func(_ *testing.T, g *holdRig) {
			client := g.connect(new(kmsg.JoinGroupRequest))
			go g.server.Drain()
			client.receive(new(kmsg.JoinGroupResponse))
			g.requireChanges("join", "leave")
		})
	})
}

func TestWaitingRequestsShareTheHoldTimeout(t *testing.T) {
	withHoldRig(t, func(t *testing.T, g *holdRig) {
		hold := g.server.Relay.HoldTimeout
		g.publish(nil, g)
		began := time.Now()
		client := g.connect(holdMetadata(290)...)
		time.Sleep(hold / 2)
		client.send(holdMetadata(1)...)
		for range 290 {
			require.Equal(t, kerr.LeaderNotAvailable, client.topicError())
		}
		require.InDelta(t, hold, time.Since(began), float64(2*inboxDelay))

		time.Sleep(hold / 4)
		g.publish(g)
		require.NoError(t, client.topicError(), "the last one had time left, and a follower has kept its connection open")
	})
}

func TestAConnectionIsClosedIfNoNodeCanServeIt(t *testing.T) {
	withHoldRig(t, func(t *testing.T, g *holdRig) {
		g.publish(nil)
		for range 3 {
			began := time.Now()
			client := g.connect(holdMetadata(290)...)
			require.Equal(t, kerr.LeaderNotAvailable, client.topicError())
			_, err := client.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
			require.Equal(t, g.server.Relay.HoldTimeout, time.Since(began))
		}
		client := g.connect(holdMetadata(1)...)
		time.Sleep(time.Second)
		g.publish(g)
		require.NoError(t, client.topicError())
	})
}

// KF7
func TestAnOldRequestGetsAWholeHoldTimeoutForAFailover(t *testing.T) {
	withHoldRig(t, func(_ *testing.T, g *holdRig) {
		g.connect(&kmsg.JoinGroupRequest{MemberID: "m"})
		g.requireChanges("join")
		g.publish(nil)
		g.server.Relay.Tables.(*route.Holder).Publish(route.New(route.Spec{Leader: holdOtherLeader{g}}))
		g.requireChanges("join", "join")
		g.publish(nil)
		time.Sleep(g.server.Relay.HoldTimeout - time.Second)
		g.publish(g)
		g.requireChanges("join", "join", "join")
	})
}

type holdOtherLeader struct{ *holdRig }

func (holdOtherLeader) ID() string { return "n2" }

// withHoldProduceRig is withHoldRig with a cluster that takes batches.
func withHoldProduceRig(t *testing.T, test func(*testing.T, *holdRig, *produceRig)) {
	withProduceRig(t, func(t *testing.T, cluster *produceRig) {
		g := &holdRig{t: t}
		g.server, _ = pipeServer(t, route.Spec{Leader: g})
		g.server.apis = servedAPIs()
		g.server.Produces = cluster.server.Produces
		g.server.MaxBatchBytes = cluster.server.MaxBatchBytes
		g.server.Relay.Rates = cluster.server.Relay.Rates
		test(t, g, cluster)
		g.server.Close()
		require.Zero(t, g.server.Memory.Usage(membudget.Windows).Reserved)
	})
}

func TestAWaitForTheRateCountsFromTheArrival(t *testing.T) {
	plain := kafkabatch.Zeros(1, 32<<10)
	// The inbox can hold all of the compressed batches, and a third of the plain ones.
	for name, batch := range map[string]kafkabatch.Batch{"compressed": plain.Compressed(kafkabatch.Snappy), "plain": plain} {
		t.Run(name, func(t *testing.T) {
			withHoldProduceRig(t, func(t *testing.T, g *holdRig, cluster *produceRig) {
				g.server.Relay.Rates.Set(throttle.Rates{Produce: 64 << 10})
				g.server.Relay.Rates.ChargeProduced("local", 4<<20) // the burst
				began := time.Now()
				client := g.connect(holdProduce(batch, 100)...)
				appended := 0
				for range 100 {
					if err := client.produceError(); err == nil {
						appended++
					} else {
						require.Equal(t, kerr.NotEnoughReplicas, err)
					}
				}
				require.Less(t, time.Since(began), 10*time.Second, "the client would have timed out")
				require.InDelta(t, 16, appended, 1, "two batches a second, for four fifths of the timeout")
				require.Len(t, cluster.TopicValues("t:0"), appended)

				// A client that keeps five requests in flight is only delayed, however long it goes on.
				time.Sleep(2 * inboxCatchUp)
				client.send(holdProduce(batch, 5)...)
				time.Sleep(2 * inboxDelay)
				for range 60 {
					require.NoError(t, client.produceError())
					client.send(holdProduce(batch, 1)...)
				}
				for range 5 {
					require.NoError(t, client.produceError())
				}
			})
		})
	}
}

// Five requests of this size exceed the inbox, so the proxy never catches up with the client.
func TestASteadyBacklogDoesNotMakeRequestsOld(t *testing.T) {
	withHoldProduceRig(t, func(t *testing.T, g *holdRig, _ *produceRig) {
		const count, inFlight = 48, 5 // twelve seconds in all, of which each request waits little more than one
		g.server.Relay.Rates.Set(throttle.Rates{Produce: 2 << 20})
		g.server.Relay.Rates.ChargeProduced("local", 4<<20) // the burst
		frame := framed(holdProduce(kafkabatch.Zeros(1, 512<<10), 1)[0])
		client := g.connect()
		sends := make(chan struct{}, inFlight)
		defer close(sends)
		go func() {
			for range sends {
				_, _ = client.Write(frame) // the reader notices an error
			}
		}()
		for i := range count + inFlight {
			if i >= inFlight {
				require.NoError(t, client.produceError(), "request %d", i-inFlight)
			}
			if i < count {
				sends <- struct{}{}
			}
		}
	})
}

func TestALongOutageRefusesBatchesPromptly(t *testing.T) {
	withHoldProduceRig(t, func(t *testing.T, g *holdRig, cluster *produceRig) {
		hold := g.server.Relay.HoldTimeout
		cluster.Lead("")
		g.publish(nil)
		began := time.Now()
		client := g.connect(holdProduce(kafkabatch.Of("backlog"), 500)...)
		for range 500 {
			require.Equal(t, kerr.NotEnoughReplicas, client.produceError())
		}
		require.Less(t, time.Since(began), 2*hold+time.Second)

		began = time.Now()
		client.send(holdProduce(kafkabatch.Of("idempotent").From(1, 0, 0), 1)...)
		require.Equal(t, kerr.NotEnoughReplicas, client.produceError())
		require.Zero(t, time.Since(began))

		client.send(holdProduce(kafkabatch.Of("held"), 1)...)
		time.Sleep(hold / 2)
		cluster.Lead("a")
		g.publish(g)
		require.NoError(t, client.produceError())
		require.Equal(t, []string{"held"}, cluster.TopicValues("t:0"))
	})
}

func TestAnInboxKeepsTheBytesAndNeverUnderstatesAWait(t *testing.T) {
	for _, size := range []int{8, 3000, 100_000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				const count, interval = 40, 30 * time.Millisecond
				near, far := net.Pipe()
				budget := membudget.New(64<<20, nil)
				var b inbox
				b.open(far, func() {})
				b.grow(budget.For(""))
				began := time.Now()
				sentAt := func(i int) time.Time { return began.Add(time.Duration(i) * interval) }
				go func() {
					defer near.Close()
					for i := range count {
						time.Sleep(time.Until(sentAt(i)))
						_, _ = near.Write(bytes.Repeat([]byte{byte(i)}, size)) // the reader notices an error
					}
				}()
				got := make([]byte, size)
				for i := range count {
					_, err := io.ReadFull(&b, got)
					require.NoError(t, err)
					require.True(t, bytes.Equal(bytes.Repeat([]byte{byte(i)}, size), got))
					require.LessOrEqual(t, b.lastArrival().Sub(sentAt(i)), inboxDelay)
					if count*size < inboxMaxBytes {
						require.Equal(t, sentAt(i), b.lastArrival())
					}
					require.LessOrEqual(t, budget.Usage(membudget.Windows).Reserved, inboxMaxBytes)
					time.Sleep(time.Second)
				}
				require.True(t, b.hasEnded())
				b.close()
				require.Zero(t, budget.Usage(membudget.Windows).Reserved)
			})
		})
	}
}
