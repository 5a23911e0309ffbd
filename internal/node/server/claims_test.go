package server_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestNoCallOfAStrangerChangesAClaimedConsumer(t *testing.T) {
	r := startNames(t)
	r.fill("orders", "a")
	r.commit("billing")
	policy := basePolicy + "p, alice, *, produce\np, alice, *, consume\np, shop, *, consume\np, shop, billing, consume.group\n"
	require.NoError(t, os.WriteFile(r.file, []byte(policy), 0o600))
	require.NoError(t, r.authz.Reload())
	onlyLook := []string{"Jobs/Get", "Jobs/List", "Jobs/Find", "Groups/Describe", "Kafka/DescribeGroups", "Kafka/FetchOffsets"}
	for _, c := range namedCalls {
		for _, form := range c.forms {
			t.Run(fmt.Sprint(c.method, form), func(t *testing.T) {
				r.t, r.ctx = t, ctxOf(t)
				bare, variables := r.prepare(form.partitions, form.suffix)
				before := r.state(bare)
				want := "billing, consume.group"
				if slices.Contains(onlyLook, c.method) {
					want = ""
				}
				require.Equal(t, want, r.suggestion(t, c.method, variables.Replace(c.request), bare), "a stranger has moved a claimed name")
				require.Equal(t, before, r.state(bare))
			})
		}
	}
}

// Each principal must get what it would get if the others' request ids did not exist.
func TestNoPrincipalsRequestIDAffectsAnothersWrite(t *testing.T) {
	r := startTopics(t, "p, alice, *, produce\np, ali, *, produce\n")
	clients := map[string]logv1.TopicsClient{"alice": r.alice, "root": r.root, "ali": logv1.NewTopicsClient(r.dial(tlsconf.RoleClient, "ali"))}
	type write struct {
		value  string
		offset uint64
	}
	written := map[[2]string]write{}
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	for range 80 {
		// Without a boundary, ali with ce-1 would be alice with -1.
		principal, id, value := pick("alice", "ali", "root"), pick("order-17", "ce-1", "-1"), pick("pay", "refund")
		const violation = "another principal's request id has affected a write"
		got := call(clients[principal].Produce(withRequestID(t, id), recordTo("orders", value)))
		first, isRetry := written[[2]string{principal, id}]
		if isRetry && first.value != value {
			require.Equal(t, apierr.RequestIDReused{Offset: first.offset}, got.refusal(t), violation)
			continue
		}
		if !isRetry {
			first = write{value, uint64(len(written))}
			written[[2]string{principal, id}] = first
		}
		require.NoError(t, got.err, violation)
		require.Equal(t, isRetry, got.ok(t).Duplicate, violation)
		require.Equal(t, first.offset, got.ok(t).Offset, violation)
	}
}

func TestAResetToALaterOffsetIsAudited(t *testing.T) {
	r := startKafkaGroup(t)
	r.fill("orders", "b", "c")
	commit := func(generation uint32, member string, offset int64) []string {
		req := &nodev1.CommitOffsetsRequest{Group: []byte("g"), Generation: -1, Offsets: []*nodev1.GroupOffset{{Topic: []byte("orders"), Offset: offset}}}
		if member != "" {
			req.Generation, req.MemberId = int32(generation), []byte(member)
		}
		require.Empty(t, call(r.kafka.CommitOffsets(r.forAlice, req)).ok(t).String())
		return r.log.With("audit: allowed", "cursor=g")
	}
	require.Empty(t, commit(r.join("g").Generation, "m", 2))
	call(r.kafka.LeaveGroup(r.forAlice, &nodev1.LeaveGroupRequest{Group: []byte("g"), Members: []*nodev1.GroupMemberName{{Id: []byte("m")}}})).ok(t)
	require.Len(t, commit(0, "", 3), 1)
}

// A consumer that assigns its own partitions commits as a tool does, but again and again.
func TestAResetOfAGroupThatNeverHadMembersIsAudited(t *testing.T) {
	r := startKafkaGroup(t)
	r.fill("orders", "b", "c")
	commit := func(offset int64) []string {
		req := &nodev1.CommitOffsetsRequest{Group: []byte("g"), Generation: -1, Offsets: []*nodev1.GroupOffset{{Topic: []byte("orders"), Offset: offset}}}
		require.Empty(t, call(r.kafka.CommitOffsets(r.forAlice, req)).ok(t).String())
		return r.log.With("audit: allowed", "cursor=g")
	}
	require.Len(t, commit(2), 1)
	require.Len(t, commit(3), 1)
}

func TestAManagerDeletesAClaimedGroupsOffsetsOnlyInItsOwnTopics(t *testing.T) {
	r := startNames(t)
	r.fill("orders", "a")
	r.commit("billing")
	request := &nodev1.DeleteOffsetsRequest{Group: []byte("billing"), Partitions: []*nodev1.GroupOffset{{Topic: []byte("orders")}}}
	for _, managed := range []string{"mail", "orders"} {
		policy := "p, alice, *, consume\np, shop, *, consume\np, shop, billing, consume.group\np, p1, *, manage\np, alice, " + managed + ", manage\n"
		require.NoError(t, os.WriteFile(r.file, []byte(basePolicy+policy), 0o600))
		require.NoError(t, r.authz.Reload())
		call(nodev1.NewKafkaClient(r.proxied).DeleteOffsets(forAlice(r.ctx), request)).ok(t)
		require.Equal(t, managed == "orders", r.real.Topics().Consumers.Cursor("orders", "billing") == nil, managed)
	}
}
