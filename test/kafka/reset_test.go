package kafka_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// resetRig has the topics orders and payments. Partition 0 of orders has the offsets 1 to 4, partition 1 has 0 and 1, and
// partition 2 is empty. The record at offset n has the timestamp resetHour(n), long before it was appended.
type resetRig struct {
	*cluster
	app string // the broker of a principal with only the permissions that the manual lists for a member
}

func resetHour(n int) time.Time { return time.Date(2020, 1, 1, n, 0, 0, 0, time.UTC) }

// reset returns "partition old>new" for each partition.
func (r resetRig) reset(t *testing.T, group string, how client.GroupReset) (moves []string) {
	t.Helper()
	done, err := r.log.ResetGroup(t.Context(), group, how)
	require.NoError(t, err)
	for _, p := range done.GetPartitions() {
		former := "-"
		if p.Former != nil {
			former = fmt.Sprint(p.GetFormer())
		}
		moves = append(moves, fmt.Sprintf("%s:%d %s>%d", p.GetTopic(), p.GetPartition(), former, p.GetCommitted()))
	}
	return moves
}

// requireRefused requires that a reset and its dry run fail alike, and move nothing.
func (r resetRig) requireRefused(t *testing.T, by *client.Client, group, topic string, code codes.Code, text string) (err error) {
	t.Helper()
	k := newCommitter(t, r.broker, group, "")
	before := k.fetch()
	for _, isDryRun := range []bool{true, false} {
		_, err = by.ResetGroup(t.Context(), group, client.GroupReset{Topic: topic, To: client.BeforeEnd(0), DryRun: isDryRun})
		require.Equal(t, code, status.Code(err), "%v", err)
		require.ErrorContains(t, err, text)
	}
	require.Equal(t, before, k.fetch())
	return err
}

func TestGroupReset(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, withRules(t,
		"p, app, *, consume.group", "p, app, *, consume.read", "p, app, *, consume.commit",
		"p, proxy1, *, consume.group", "p, ops, team*, consume.group", "p, ops, orders, consume.manage"))
	r := resetRig{c, c.addProxy(func(p *config.Proxy) { p.Principal = "app" }).broker}
	c.createTopic("orders", 3)
	c.createTopic("payments", 1)
	producer := newClient(t, c.broker, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for partition, count := range []int{5, 2} {
		for n := range count {
			require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: int32(partition), Timestamp: resetHour(n)}).FirstErr())
		}
	}
	_, err := logv1.NewTopicsClient(c.log.Conn()).TrimTopic(t.Context(), &logv1.TrimTopicRequest{Topic: "orders:0", Before: 1})
	require.NoError(t, err)

	for name, test := range map[string]func(*testing.T){
		"targets": r.testTargets, "scopes": r.testScopes, "the group stays a group": r.testStaysAGroup, "a native rewind": r.testNativeRewind,
		"native cursors": r.testNativeCursors, "refusals": r.testRefusals, "permissions": r.testPermissions, "HTTP": r.testHTTP,
		"a long search": r.testLongSearch, "many partitions": r.testManyPartitions,
	} {
		t.Run(name, test)
	}
}

func (r resetRig) testTargets(t *testing.T) {
	k := newCommitter(t, r.app, "targets", "orders")
	for _, tc := range []struct {
		to   client.Bound
		want [3]int
	}{
		{client.Bound{}, [3]int{1, 0, 0}},
		{client.BeforeEnd(0), [3]int{5, 2, 0}},
		{client.BeforeEnd(3), [3]int{2, 0, 0}},
		{client.BeforeEnd(99), [3]int{1, 0, 0}},
		{client.AtOffset(3), [3]int{3, 2, 0}},
		{client.AtOffset(1 << 63), [3]int{5, 2, 0}},
		{client.AtTime(resetHour(1)), [3]int{1, 1, 0}},
		{client.AtTime(resetHour(2).Add(time.Millisecond)), [3]int{3, 2, 0}},
		{client.AtTime(time.UnixMilli(-1)), [3]int{1, 0, 0}},
		{client.AtTime(resetHour(9)), [3]int{5, 2, 0}},
	} {
		k.are(nil, k.commit(4, "", 0))
		before := k.fetch()
		planned := r.reset(t, k.group, client.GroupReset{To: tc.to, DryRun: true})
		require.Equal(t, before, k.fetch(), "a dry run")
		require.Equal(t, planned, r.reset(t, k.group, client.GroupReset{To: tc.to}))
		require.Equal(t, fmt.Sprint("orders:0 4>", tc.want[0]), planned[0])
		require.Equal(t, fmt.Sprintf("[0=%d 1=%d 2=%d]", tc.want[0], tc.want[1], tc.want[2]), fmt.Sprint(k.fetch()), "%v", tc.to)
	}
}

func (r resetRig) testScopes(t *testing.T) {
	const group = "shop/billing"
	end := client.BeforeEnd(0)
	_, err := r.log.ResetGroup(t.Context(), group, client.GroupReset{})
	require.Equal(t, apierr.ReasonGroupNotFound, apierr.ReasonOf(err))
	planned, err := r.log.ResetGroup(t.Context(), group, client.GroupReset{Topic: "orders", DryRun: true})
	require.NoError(t, err)
	require.True(t, planned.GetIsNew())
	require.NotContains(t, newCommitter(t, r.broker, group, "").groups(), group)

	require.Equal(t, []string{"orders:1 ->2"}, r.reset(t, group, client.GroupReset{Topic: "orders:1", To: end}))
	require.Equal(t, []string{"orders:0 ->5"}, r.reset(t, "shop:2fbilling", client.GroupReset{Topic: "orders:0", To: end}))
	require.Equal(t, []string{"payments:0 ->0"}, r.reset(t, group, client.GroupReset{Topic: "payments"}))
	require.Equal(t, []string{"orders:0 5>1", "orders:1 2>0", "orders:2 ->0", "payments:0 0>0"}, r.reset(t, group, client.GroupReset{}))
}

func (r resetRig) testStaysAGroup(t *testing.T) {
	k := newCommitter(t, r.app, "stays", "orders")
	operator := newCommitter(t, r.broker, k.group, k.topic)
	k.are(nil, k.commit(2, "", 0))
	r.reset(t, k.group, client.GroupReset{})
	k.are(nil, k.commit(0, "", 0, 1, 2))

	r.rewindCursor("orders:0", k.group, 3)
	operator.requireSpared(0)
	r.reset(t, k.group, client.GroupReset{}) // it gives the cursor back to the group
	operator.are(nil, operator.deleteGroup())
	require.Empty(t, operator.fetch())
}

func (r resetRig) testNativeRewind(t *testing.T) {
	for _, topic := range []string{"orders", "orders:1"} {
		k := newCommitter(t, r.app, "rewound-"+topic[len(topic)-1:], "orders")
		operator := newCommitter(t, r.broker, k.group, k.topic)
		k.are(nil, k.commit(2, "", 0))
		_, err := r.log.Topic(topic).Cursor(k.group).RewindTo(t.Context(), client.Bound{})
		require.NoError(t, err)
		operator.requireSpared(0, 1)
		k.are(nil, k.commit(0, "", 0, 1, 2))
		operator.are(nil, operator.deleteGroup())
	}
}

// KF12
func (r resetRig) testNativeCursors(t *testing.T) {
	const text = "a native client has created cursor"
	k := newCommitter(t, r.app, "audit", "orders")
	r.rewindCursor("orders:0", k.group, 2)
	_ = r.requireRefused(t, r.log, k.group, "", codes.NotFound, "does not exist")
	_ = r.requireRefused(t, r.log, k.group, "orders", codes.FailedPrecondition, text)

	// A cursor of the group in another topic gives it no claim.
	r.reset(t, k.group, client.GroupReset{Topic: "payments"})
	require.Equal(t, []string{"payments:0 0>0"}, r.reset(t, k.group, client.GroupReset{}))
	k.are(kerr.TopicAuthorizationFailed, k.commit(0, "", 0))

	// Neither does one in another partition, even after a rewind of all.
	k.are(nil, k.commit(0, "", 1))
	k.are(kerr.TopicAuthorizationFailed, k.commit(0, "", 0))
	_ = r.requireRefused(t, r.log, k.group, "", codes.FailedPrecondition, text)
	_, err := r.log.Topic("orders").Cursor(k.group).RewindTo(t.Context(), client.Bound{})
	require.NoError(t, err)
	_ = r.requireRefused(t, r.log, k.group, "orders:2", codes.FailedPrecondition, text)
	k.are(nil, k.commit(0, "", 2)) // but the group may go on from there
	k.are(kerr.TopicAuthorizationFailed, k.commit(0, "", 0))
}

func (r resetRig) testRefusals(t *testing.T) {
	k := newCommitter(t, r.app, "running", "orders")
	k.are(nil, k.commit(1, "", 0))
	for _, topic := range []string{"missing", "orders:3"} {
		err := r.requireRefused(t, r.log, k.group, topic, codes.NotFound, topic)
		require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(err))
	}
	_, err := logv1.NewGroupsClient(r.log.Conn()).Reset(t.Context(), &logv1.ResetGroupRequest{Group: k.group})
	require.Equal(t, codes.InvalidArgument, status.Code(err), "a forgotten target does not mean the start")
	k.join()
	_ = r.requireRefused(t, r.log, k.group, "", codes.FailedPrecondition, "the group has members")

	owned := newCommitter(t, r.app, "owned", "orders")
	owned.are(nil, owned.commit(1, "", 0, 1))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	stream, err := logv1.NewTopicsClient(r.log.Conn()).ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: "orders:1", Cursor: owned.group, Exclusive: true})
	require.NoError(t, err)
	_, err = stream.Recv()
	require.NoError(t, err)
	_ = r.requireRefused(t, r.log, owned.group, "", codes.FailedPrecondition, "an exclusive stream owns")
}

func (r resetRig) testPermissions(t *testing.T) {
	as := func(principal string) *client.Client {
		c, err := client.Dial(r.addProxy(func(p *config.Proxy) { p.Principal = principal }).Addr(), nil)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		return c
	}
	ops := as("ops")
	for _, topic := range []string{"orders", "payments"} {
		r.reset(t, "team", client.GroupReset{Topic: topic})
	}
	_ = r.requireRefused(t, as("app"), "team", "orders", codes.PermissionDenied, "consume.manage")
	_ = r.requireRefused(t, ops, "other", "orders", codes.PermissionDenied, "consume.group")
	_ = r.requireRefused(t, ops, "team", "payments", codes.PermissionDenied, "consume.manage")
	err := r.requireRefused(t, ops, "team", "", codes.PermissionDenied, "on all its topics")
	require.NotContains(t, err.Error(), "payments", "the caller may not see that topic")
	_, err = ops.ResetGroup(t.Context(), "team", client.GroupReset{Topic: "orders", To: client.AtTime(resetHour(1))})
	require.NoError(t, err)
}

func (r resetRig) testHTTP(t *testing.T) {
	post := func(want int, query, body, ifMatch string) string {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+r.Proxy()+"/v1/groups/web/reset?"+query, strings.NewReader(body))
		require.NoError(t, err)
		req.Header.Set("Content-Type", "application/json")
		if ifMatch != "" {
			req.Header.Set("If-Match", ifMatch)
		}
		resp, err := testutil.OneShot().Do(req)
		require.NoError(t, err)
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.Equal(t, want, resp.StatusCode, "%s", text)
		return string(text)
	}
	post(http.StatusBadRequest, "topic=orders", "", "")
	post(http.StatusBadRequest, "topic=orders&to=latest&dry_run=yes", "", "")
	post(http.StatusPreconditionFailed, "topic=orders&to=latest", "", "*")
	require.JSONEq(t, `{"name":"web","is_new":true,"dry_run":false,"partitions":[{"topic":"orders","partition":0,"committed_offset":4,"next_offset":5,"lag":1}]}`,
		post(http.StatusOK, "topic=orders:0&to=-1", "", ""))
	require.JSONEq(t, `{"name":"web","is_new":false,"dry_run":true,"repeated":2,"partitions":[
{"topic":"orders","partition":0,"former_offset":4,"committed_offset":2,"next_offset":5,"lag":3}]}`,
		post(http.StatusOK, "", `{"topic":"orders:0","to":"2020-01-01T02:00:00Z","dry_run":true}`, "*"))
	require.Equal(t, []string{"0=4"}, newCommitter(t, r.broker, "web", "orders").fetch())
}

// One call of ListOffsets reads about 16 MiB.
func (r resetRig) testLongSearch(t *testing.T) {
	r.createTopic("long", 1)
	producer := newClient(t, r.broker)
	value := make([]byte, 900<<10)
	for n := range 22 {
		require.NoError(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "long", Value: value, Timestamp: resetHour(n)}).FirstErr())
	}
	require.Equal(t, []string{"long:0 ->21"}, r.reset(t, "searching", client.GroupReset{Topic: "long", To: client.AtTime(resetHour(21))}))
}

// One entry takes 2,000 offsets.
func (r resetRig) testManyPartitions(t *testing.T) {
	for _, topic := range []string{"wide1", "wide2", "wide3"} {
		r.createTopic(topic, 700)
		r.reset(t, "wide", client.GroupReset{Topic: topic + ":0"})
	}
	moves := r.reset(t, "wide", client.GroupReset{})
	require.Equal(t, []string{"wide1:9 ->0", "wide1:10 ->0"}, moves[9:11])
	require.Len(t, newCommitter(t, r.broker, "wide", "").fetch(), 2100)
}
