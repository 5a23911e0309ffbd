package kafka_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// committer uses the offsets of one group in one topic.
type committer struct {
	*rawConn
	group, topic, member string
	generation           int32
}

func newCommitter(t testing.TB, broker, group, topic string) *committer {
	return &committer{rawConn: dial(t, broker), group: group, topic: topic, generation: -1}
}

// commit returns the code for each partition.
func (k *committer) commit(offset int64, metadata string, partitions ...int32) (codes []int16) {
	topic := kmsg.OffsetCommitRequestTopic{Topic: k.topic}
	for _, p := range partitions {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: offset, Metadata: &metadata})
	}
	req := &kmsg.OffsetCommitRequest{Version: 8, Group: k.group, Generation: k.generation, MemberID: k.member, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
	for _, p := range ask[*kmsg.OffsetCommitResponse](k.rawConn, req).Topics[0].Partitions {
		codes = append(codes, p.ErrorCode)
	}
	require.Len(k.t, codes, len(partitions))
	return codes
}

// are requires that all codes stand for one error, or for none.
func (k *committer) are(want error, codes []int16) {
	k.t.Helper()
	require.NotEmpty(k.t, codes)
	for _, code := range codes {
		require.Equal(k.t, want, kerr.ErrorForCode(code))
	}
}

// fetch returns partition=offset and the metadata or the error for each partition. Without any, it asks for all topics.
func (k *committer) fetch(partitions ...int32) (all []string) {
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: k.group}
	if partitions != nil {
		req.Version = 1
		req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: k.topic, Partitions: partitions}}
	}
	resp := ask[*kmsg.OffsetFetchResponse](k.rawConn, req)
	require.Zero(k.t, resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			text := fmt.Sprintf("%d=%d%s", p.Partition, p.Offset, *p.Metadata)
			if p.ErrorCode != 0 {
				text += " " + kerr.TypedErrorForCode(p.ErrorCode).Message
			}
			all = append(all, text)
		}
	}
	return all
}

func (k *committer) deleteOffset(partition int32) []int16 {
	topic := kmsg.OffsetDeleteRequestTopic{Topic: k.topic, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: partition}}}
	resp := ask[*kmsg.OffsetDeleteResponse](k.rawConn, &kmsg.OffsetDeleteRequest{Group: k.group, Topics: []kmsg.OffsetDeleteRequestTopic{topic}})
	if resp.ErrorCode != 0 {
		return []int16{resp.ErrorCode}
	}
	return []int16{resp.Topics[0].Partitions[0].ErrorCode}
}

func (k *committer) deleteGroup() (codes []int16) {
	for _, g := range ask[*kmsg.DeleteGroupsResponse](k.rawConn, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{k.group, k.group}}).Groups {
		codes = append(codes, g.ErrorCode)
	}
	return codes
}

// join makes k the only member of its group.
func (k *committer) join() {
	subscription := kmsg.ConsumerMemberMetadata{Version: 3, Topics: []string{k.topic}}
	joined := ask[*kmsg.JoinGroupResponse](k.rawConn, &kmsg.JoinGroupRequest{
		Version: 2, Group: k.group, SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	})
	k.member = joined.MemberID
	k.generation = joined.Generation
	k.are(kerr.RebalanceInProgress, k.commit(0, "", 0))
	require.Zero(k.t, ask[*kmsg.SyncGroupResponse](k.rawConn, &kmsg.SyncGroupRequest{Group: k.group, Generation: k.generation, MemberID: k.member}).ErrorCode)
}

func TestCommittedOffsets(t *testing.T) {
	t.Parallel()
	audit := new(lockedBuffer)
	c := start(t, oneNode, func(o *devcluster.Options) { o.Logger = hclog.New(&hclog.LoggerOptions{Output: audit}) },
		withRules(t, "p, proxy1, *, consume.group", "p, shop, shop*, consume.group",
			"p, shop, orders, consume.commit", "p, shop, wide, consume.read", "p, bulk, *, consume"))
	c.createTopic("wide", 1000)
	c.createTopic("secret", 1)
	for range 5 {
		_, err := c.log.Topic("orders").Produce(t.Context(), &logv1.Record{Value: []byte("x")})
		require.NoError(t, err)
	}
	t.Run("are cursors", func(t *testing.T) { offsetsAreCursors(t, c) })
	t.Run("refusals", func(t *testing.T) { offsetsRefused(t, c) })
	t.Run("members", func(t *testing.T) { offsetsOfMembers(t, c) })
	t.Run("exclusive owner", func(t *testing.T) { offsetsOfAnOwner(t, c) })
	t.Run("permissions", func(t *testing.T) { offsetsPermitted(t, c) })
	t.Run("many", func(t *testing.T) { offsetsInBulk(t, c) })
	for _, method := range []string{"CommitOffsets", "DeleteOffsets", "DeleteGroups"} {
		require.Regexp(t, "allowed.*/"+method+" .*topic=orders cursor=billing", audit.String())
	}
}

func offsetsAreCursors(t *testing.T, c *cluster) {
	k := newCommitter(t, c.broker, "billing", "orders")
	require.Equal(t, []string{"0=-1"}, k.fetch(0))
	for _, step := range []struct{ offset, next int64 }{{3, 3}, {99, 5}, {-5, 0}, {2, 2}} {
		k.are(nil, k.commit(step.offset, "\xff", 0))
		require.Equal(t, []string{fmt.Sprint("0=", step.offset, "\xff")}, k.fetch(0))
		cursor, err := c.log.Topic("orders").Cursor("billing").Describe(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, step.next, cursor.GetNext())
	}
	require.Eventually(t, func() bool {
		resp, err := http.Get("http://" + c.Nodes()[0].Agent().AdminAddr() + "/metrics")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return strings.Contains(string(text), "logd_consumers_max_lag_records 3\n")
	}, testTimeout, 100*time.Millisecond)
	http.DefaultClient.CloseIdleConnections()

	k.are(nil, k.deleteOffset(0))
	require.Empty(t, k.fetch())
	k.are(nil, k.commit(1, "", 0))
	k.are(nil, k.deleteGroup())
	require.Empty(t, k.fetch())
	k.are(kerr.GroupIDNotFound, append(k.deleteGroup(), k.deleteOffset(0)...))

	k.group = "_a/b \xff"
	k.are(nil, k.commit(99, "m", 0))
	_, err := c.log.Topic("orders").Cursor("_a:2fb:20:ff").Rewind(t.Context(), 4)
	require.NoError(t, err)
	require.Equal(t, []string{"0=4"}, k.fetch())
}

// KF8
func offsetsRefused(t *testing.T, c *cluster) {
	k := newCommitter(t, c.broker, "refused", "orders")
	missing := kerr.UnknownTopicOrPartition
	require.Equal(t, []int16{missing.Code, 0, missing.Code, missing.Code}, k.commit(1, "", -1, 0, 1, 1000))
	k.are(kerr.OffsetMetadataTooLarge, k.commit(2, strings.Repeat("m", 4097), 0))
	k.are(missing, k.deleteOffset(1))
	require.Equal(t, []string{"-1=-1", "0=1", "1=-1"}, k.fetch(-1, 0, 1))
	for _, k.topic = range []string{"", "wide:1", "\xff", strings.Repeat("t", 9999)} {
		k.are(missing, k.commit(1, "", 0))
		require.Equal(t, []string{"0=-1"}, k.fetch(0))
	}
	for _, k.group = range []string{"", strings.Repeat("/", 86), strings.Repeat("g", 9999)} {
		k.are(kerr.InvalidGroupID, slices.Concat(k.commit(1, "", 0, 1), k.deleteOffset(0), k.deleteGroup()))
		require.Equal(t, []string{"0=-1 INVALID_GROUP_ID"}, k.fetch(0))
	}
}

// KF6
func offsetsOfMembers(t *testing.T, c *cluster) {
	k := newCommitter(t, c.broker, "live", "orders")
	k.join()
	k.are(nil, k.commit(1, "", 0))
	k.generation--
	k.are(kerr.IllegalGeneration, k.commit(2, "", 0))
	k.are(kerr.NonEmptyGroup, k.deleteGroup())
	k.are(kerr.GroupSubscribedToTopic, k.deleteOffset(0))
	other := newCommitter(t, c.broker, "live", "wide")
	k.are(kerr.UnknownMemberID, other.commit(0, "", 0))
	k.are(nil, other.deleteOffset(0))

	cursor := c.log.Topic("orders").Cursor("live")
	got, err := cursor.Next(t.Context(), "", 0)
	require.NoError(t, err)
	_, nextErr := cursor.Next(t.Context(), got.GetDone(), 0)
	for _, err := range []error{nextErr, cursor.Commit(t.Context(), got.GetDone()), cursor.Delete(t.Context())} {
		require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
		require.ErrorContains(t, err, "a Kafka group with members")
	}
	require.Zero(t, ask[*kmsg.LeaveGroupResponse](k.rawConn, &kmsg.LeaveGroupRequest{Group: k.group, MemberID: k.member}).ErrorCode)
	require.NoError(t, cursor.Commit(t.Context(), got.GetDone()))
	require.Equal(t, []string{"0=2"}, k.fetch())
}

func offsetsOfAnOwner(t *testing.T, c *cluster) {
	k := newCommitter(t, c.broker, "owned", "orders")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	err := c.log.Topic("orders").Cursor("owned").Follow(ctx, client.FollowOptions{Exclusive: true}, func(*logv1.ConsumeResponse) error {
		k.are(kerr.InvalidCommitOffsetSize, k.commit(3, "", 0))
		k.are(kerr.NonEmptyGroup, k.deleteGroup())
		return io.ErrClosedPipe
	})
	require.ErrorIs(t, err, io.ErrClosedPipe)
	require.Eventually(t, func() bool { return k.commit(3, "", 0)[0] == 0 }, testTimeout, 100*time.Millisecond)
}

func offsetsPermitted(t *testing.T, c *cluster) {
	k := newCommitter(t, c.addProxy(func(p *config.Proxy) { p.Principal = "shop" }).broker, "shop", "orders")
	k.are(nil, append(k.commit(3, "", 0), k.commit(1, "", 0)...))
	k.are(kerr.TopicAuthorizationFailed, append(k.deleteOffset(0), k.deleteGroup()...))
	k.topic = "wide"
	k.are(kerr.TopicAuthorizationFailed, k.commit(0, "", 0, 1))
	require.Equal(t, []string{"1=-1"}, k.fetch(1))
	k.topic = "secret"
	k.are(nil, newCommitter(t, c.broker, "shop", "secret").commit(7, "m", 0))
	require.Equal(t, []string{"0=-1 TOPIC_AUTHORIZATION_FAILED"}, k.fetch(0))
	require.Equal(t, []string{"0=1"}, k.fetch())

	k.topic = "orders"
	k.group = "shop-native"
	_, err := c.log.Topic("orders").Cursor(k.group).Rewind(t.Context(), 4)
	require.NoError(t, err)
	k.are(kerr.TopicAuthorizationFailed, k.commit(0, "", 0))
	require.Equal(t, []string{"0=4"}, k.fetch())
	k.are(nil, append(k.commit(5, "", 0), k.commit(2, "", 0)...)) // the group goes on from where an operator has put it
	require.Equal(t, []string{"0=2"}, k.fetch())
	k.group = "billing"
	k.are(kerr.GroupAuthorizationFailed, slices.Concat(k.commit(1, "", 0), k.deleteOffset(0), k.deleteGroup()))
	require.Equal(t, []string{"0=-1 GROUP_AUTHORIZATION_FAILED"}, k.fetch(0))
}

// The default limits allow 20 groups on 1,000 partitions. KF9: a response is bounded.
func offsetsInBulk(t *testing.T, c *cluster) {
	metadata := strings.Repeat("m", 4096)
	var partitions []int32
	var want []string
	for p := range int32(1000) {
		partitions = append(partitions, p)
		want = append(want, fmt.Sprint(p, "=7", metadata))
	}
	k := newCommitter(t, c.addProxy(func(p *config.Proxy) { p.Principal = "bulk" }).broker, "", "wide")
	for i := range 20 {
		k.group = fmt.Sprint("bulk", i)
		k.are(nil, k.commit(0, "", partitions...))
	}
	k.are(nil, k.commit(7, metadata, partitions...))
	require.True(t, slices.Equal(want, k.fetch(partitions...)))
	slices.Sort(want)
	require.True(t, slices.Equal(want, slices.Sorted(slices.Values(k.fetch()))))
	require.Equal(t, "0=-1 OFFSET_METADATA_TOO_LARGE", k.fetch(make([]int32, 4200)...)[0])
	k.are(nil, k.deleteGroup())
	require.Empty(t, k.fetch())
}

// KF4: a node that no majority confirms returns no offset.
func TestACommitIsRepeatedAtTheNextLeaderAndReadOnlyFromOne(t *testing.T) {
	t.Parallel()
	c := start(t)
	k := newCommitter(t, c.addProxy(func(p *config.Proxy) { p.Produce.HoldTimeout = testTimeout }).broker, "g", "default")
	reader := newCommitter(t, c.addProxy(func(p *config.Proxy) { p.Produce.HoldTimeout = time.Second }).broker, "g", "default")
	k.join()
	k.are(nil, k.commit(1, "", 0))
	c.killLeader()
	k.are(nil, k.commit(2, "", 0))
	require.Equal(t, []string{"0=2"}, k.fetch(0))

	for _, n := range c.Nodes() {
		if n.Running() && !n.Agent().View().IsLeader {
			require.NoError(t, n.Kill())
		}
	}
	require.Equal(t, []string{"0=-1 NOT_COORDINATOR"}, reader.fetch(0))
}
