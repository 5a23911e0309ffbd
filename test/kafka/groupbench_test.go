package kafka_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
)

// BenchmarkRebalanceOfConsumers is BenchmarkRebalance for group.protocol=consumer: 199 members join one that has 1,000 partitions.
// In the group at rest, that one has just sent a heartbeat, and the next is as late as it can be.
func BenchmarkRebalanceOfConsumers(b *testing.B) {
	c := start(b)
	c.createTopic("wide", 1000)
	conns := make([]*rawConn, 200)
	for i := range conns {
		conns[i] = dial(b, c.broker)
	}
	observer := dial(b, c.broker)
	for name, rest := range map[string]time.Duration{"new": 0, "at rest": 15 * time.Second} {
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				b.StopTimer()
				group := fmt.Sprint(name, i, time.Now().UnixNano())
				first := firstBeat(group, "first", "wide")
				first = nextBeat(first, ask[*consumerResult](conns[0], first))
				time.Sleep(rest)
				wait := ask[*consumerResult](conns[0], first).HeartbeatIntervalMillis
				b.StartTimer()

				settled := make(chan struct{})
				var members sync.WaitGroup
				members.Go(func() { keepBeating(conns[0], first, wait, settled) })
				for j, conn := range conns[1:] {
					members.Go(func() { keepBeating(conn, firstBeat(group, fmt.Sprint(j), "wide"), 0, settled) })
				}
				require.Eventually(b, func() bool {
					g := describeConsumers(observer, group)
					return g.State == "Stable" && len(g.Members) == len(conns)
				}, testTimeout, 50*time.Millisecond)
				close(settled)
				members.Wait()
			}
		})
	}
}

// keepBeating obeys the intervals, but reports a change at once, as clients do.
func keepBeating(conn *rawConn, beat *consumerBeat, waitMillis int32, end <-chan struct{}) {
	for {
		select {
		case <-end:
			return
		case <-time.After(time.Duration(waitMillis) * time.Millisecond):
		}
		got := ask[*consumerResult](conn, beat)
		require.Zero(conn.t, got.ErrorCode)
		next := nextBeat(beat, got)
		waitMillis = got.HeartbeatIntervalMillis
		if fmt.Sprint(next.Topics) != fmt.Sprint(beat.Topics) {
			waitMillis = 0
		}
		beat = next
	}
}

// BenchmarkGroups reports the CPU time of the whole cluster for a round in which each group sends a heartbeat and a commit.
func BenchmarkGroups(b *testing.B) {
	for protocol, join := range map[string]func(*rawConn, string) []kmsg.Request{"classic": joinAsClassic, "consumer": joinAsConsumer} {
		for _, groups := range []int{100, 1000} {
			b.Run(fmt.Sprint(protocol, "/", groups), func(b *testing.B) {
				c := start(b)
				c.createTopic("orders", 4)
				rounds := map[*rawConn][]kmsg.Request{}
				for i := range 20 {
					conn := dial(b, c.broker)
					for j := range groups / 20 {
						rounds[conn] = append(rounds[conn], join(conn, fmt.Sprint(i, "-", j))...)
					}
				}
				sendRounds(rounds) // the first one costs more, since it creates the cursors
				defer testutil.ReportCPU(b)()
				for b.Loop() {
					sendRounds(rounds)
				}
			})
		}
	}
}

func sendRounds(rounds map[*rawConn][]kmsg.Request) {
	var clients sync.WaitGroup
	for conn, round := range rounds {
		clients.Go(func() { sendRound(conn, round) })
	}
	clients.Wait()
}

func sendRound(conn *rawConn, round []kmsg.Request) {
	for _, req := range round {
		if committed, ok := ask[kmsg.Response](conn, req).(*kmsg.OffsetCommitResponse); ok {
			require.Zero(conn.t, committed.Topics[0].Partitions[0].ErrorCode)
		}
	}
}

func joinAsClassic(conn *rawConn, group string) (round []kmsg.Request) {
	joined := ask[*kmsg.JoinGroupResponse](conn, &kmsg.JoinGroupRequest{
		Group: group, SessionTimeoutMillis: 45_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	})
	ask[kmsg.Response](conn, &kmsg.SyncGroupRequest{Group: group, MemberID: joined.MemberID, Generation: joined.Generation})
	return []kmsg.Request{
		&kmsg.HeartbeatRequest{Group: group, MemberID: joined.MemberID, Generation: joined.Generation},
		consumerCommit(&consumerBeat{Group: group, MemberID: joined.MemberID, MemberEpoch: joined.Generation}, "orders", 0),
	}
}

func joinAsConsumer(conn *rawConn, group string) (round []kmsg.Request) {
	beat := firstBeat(group, "a", "orders")
	beat = nextBeat(beat, ask[*consumerResult](conn, beat))
	return []kmsg.Request{beat, consumerCommit(beat, "orders", 0)}
}
