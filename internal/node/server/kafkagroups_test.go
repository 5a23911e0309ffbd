package server_test

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// startKafkaGroup returns a rig in which alice, who administers orders, has created the group g with a commit.
func startKafkaGroup(t *testing.T) *kafkaReadRig {
	r := startKafkaReads(t, func(*replica.Config) {})
	r.reload(basePolicy + "p, alice, *, consume\np, alice, orders, admin\n")
	r.fill("orders", "a")
	commit := &nodev1.CommitOffsetsRequest{Group: []byte("g"), Generation: -1, Offsets: []*nodev1.GroupOffset{{Topic: []byte("orders"), Offset: 1}}}
	require.Empty(t, call(r.kafka.CommitOffsets(r.forAlice, commit)).ok(t).String())
	return r
}

// join makes alice the only member of a group, and returns its row.
func (r *kafkaReadRig) join(group string) machine.Group {
	member := &nodev1.GroupMemberName{Id: []byte("m")}
	joined := call(r.kafka.JoinGroup(r.forAlice, &nodev1.JoinGroupRequest{
		Group: []byte(group), Member: member, IsNew: true, SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000,
		ProtocolType: []byte("test"), Protocols: []*nodev1.GroupProtocol{{Name: []byte("p")}},
	})).ok(r.t)
	require.Nil(r.t, call(r.kafka.SyncGroup(r.forAlice, &nodev1.SyncGroupRequest{Group: []byte(group), Member: member, Generation: joined.Generation})).ok(r.t).Error)
	g, _, err := r.real.Topics().Consumers.Group(group)
	require.NoError(r.t, err)
	return g.Group
}

// KF4
func TestAGroupIsNotMissingWhileRaftRestarts(t *testing.T) {
	r := startKafkaGroup(t)
	r.confirmWith(func(context.Context) (record.Position, error) {
		r.real.Topics().Load(machine.NewAt("", 1, 1, 1))
		return 1, nil
	})
	g := []byte("g")
	for _, err := range []error{
		call(r.kafka.FetchOffsets(r.forAlice, &nodev1.FetchOffsetsRequest{Group: g, All: true})).err,
		call(r.kafka.DeleteGroups(r.forAlice, &nodev1.DeleteGroupsRequest{Group: g})).err,
		call(r.kafka.DescribeGroups(r.forAlice, &nodev1.DescribeGroupsRequest{Groups: [][]byte{g}})).err,
		call(r.kafka.ListGroups(r.forAlice, new(nodev1.ListGroupsRequest))).err,
	} {
		require.Equal(t, apierr.ReasonBehind, apierr.ReasonOf(err))
	}
}

func TestAPartlyDeletedGroupIsAnUnknownOutcome(t *testing.T) {
	r := startKafkaGroup(t)
	// The member refuses only the entry that has the group.
	d := entry.GroupDeletion{Name: "g", Version: r.join("g").Version, Topics: []string{"orders"}, WithGroup: true}
	require.Equal(t, machine.GroupNotEmpty, call(r.real.DeleteGroup(r.ctx, d)).ok(t))
	d.Topics = slices.Repeat(d.Topics, record.MaxCommitOffsets+1)
	require.ErrorIs(t, call(r.real.DeleteGroup(r.ctx, d)).err, apierr.OutcomeUnknown{})
}

func TestCommitsAndJoinsChargeTheSameShare(t *testing.T) {
	r := startKafkaGroup(t)
	creator := r.join("new").Creator
	require.NotZero(t, creator)
	require.Equal(t, creator, r.join("g").Creator)
}

func TestARebalanceIsNotCountedAsLatency(t *testing.T) {
	r := startKafkaGroup(t)
	r.join("g")
	timed := r.timedCalls()
	require.Equal(t, []uint64{1, 0, 0}, []uint64{timed["CommitOffsets"], timed["JoinGroup"], timed["SyncGroup"]})
}
