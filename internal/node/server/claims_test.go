package server_test

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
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
	before := r.log.With("audit: allowed", "cursor=g")
	require.Equal(t, before, commit(r.join("g").Generation, "m", 2))
	call(r.kafka.LeaveGroup(r.forAlice, &nodev1.LeaveGroupRequest{Group: []byte("g"), Members: []*nodev1.GroupMemberName{{Id: []byte("m")}}})).ok(t)
	require.Len(t, commit(0, "", 3), len(before)+1)
}

// A consumer that assigns its own partitions commits as a tool does, but again and again.
func TestAResetOfAGroupThatNeverHadMembersIsAudited(t *testing.T) {
	r := startKafkaGroup(t)
	r.fill("orders", "b", "c")
	commit := func(offset int64) []string {
		req := &nodev1.CommitOffsetsRequest{Group: []byte("solo"), Generation: -1, Offsets: []*nodev1.GroupOffset{{Topic: []byte("orders"), Offset: offset}}}
		require.Empty(t, call(r.kafka.CommitOffsets(r.forAlice, req)).ok(t).String())
		return r.log.With("audit: allowed", "cursor=solo")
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
