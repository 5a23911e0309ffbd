package kafka_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
)

// wireMember is a group's member on a raw connection. It uses the version of its join, as far as each API has it.
type wireMember struct {
	*rawConn
	req    *kmsg.JoinGroupRequest
	joined *kmsg.JoinGroupResponse
}

func newWireMember(t testing.TB, broker, group string, version int16) *wireMember {
	return &wireMember{rawConn: dial(t, broker), req: &kmsg.JoinGroupRequest{
		Version: version, Group: group, SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 300_000, ProtocolType: "test",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p\xff", Metadata: []byte("subscription")}},
	}}
}

func (m *wireMember) beginJoin() {
	m.t.Helper()
	if m.req.MemberID == "" && m.req.Version >= 4 {
		invited := ask[*kmsg.JoinGroupResponse](m.rawConn, m.req)
		require.Equal(m.t, kerr.MemberIDRequired, kerr.ErrorForCode(invited.ErrorCode))
		require.EqualValues(m.t, -1, invited.Generation)
		m.req.MemberID = invited.MemberID
	}
	m.send(m.req)
}

func (m *wireMember) endJoin() {
	m.t.Helper()
	m.joined = receive[*kmsg.JoinGroupResponse](m.rawConn, m.req)
	require.NoError(m.t, kerr.ErrorForCode(m.joined.ErrorCode))
	m.req.MemberID = m.joined.MemberID
}

// sync returns the member's assignment. A leader gives each member the same.
func (m *wireMember) sync(assignment []byte) []byte {
	m.t.Helper()
	req := &kmsg.SyncGroupRequest{Version: min(m.req.Version, 5), Group: m.req.Group, Generation: m.joined.Generation, MemberID: m.req.MemberID}
	for _, other := range m.joined.Members {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: other.MemberID, MemberAssignment: assignment})
	}
	resp := ask[*kmsg.SyncGroupResponse](m.rawConn, req)
	require.NoError(m.t, kerr.ErrorForCode(resp.ErrorCode))
	return resp.MemberAssignment
}

// lead joins and syncs as the group's leader.
func (m *wireMember) lead(assignment []byte) {
	m.t.Helper()
	m.beginJoin()
	m.endJoin()
	require.Equal(m.t, m.req.MemberID, m.joined.LeaderID)
	require.True(m.t, bytes.Equal(assignment, m.sync(assignment)))
}

func (m *wireMember) heartbeat() error {
	req := &kmsg.HeartbeatRequest{Version: min(m.req.Version, 4), Group: m.req.Group, Generation: m.joined.Generation, MemberID: m.req.MemberID}
	return kerr.ErrorForCode(ask[*kmsg.HeartbeatResponse](m.rawConn, req).ErrorCode)
}

func (m *wireMember) leave() error {
	resp := ask[*kmsg.LeaveGroupResponse](m.rawConn, &kmsg.LeaveGroupRequest{
		Version: min(m.req.Version, 5), Group: m.req.Group, MemberID: m.req.MemberID, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.req.MemberID}},
	})
	if resp.Version >= 3 && resp.ErrorCode == 0 {
		return kerr.ErrorForCode(resp.Members[0].ErrorCode)
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (m *wireMember) describe(groups ...string) []kmsg.DescribeGroupsResponseGroup {
	return ask[*kmsg.DescribeGroupsResponse](m.rawConn, &kmsg.DescribeGroupsRequest{Version: min(m.req.Version, 5), Groups: groups}).Groups
}

func (m *wireMember) awaitMembers(count int) {
	m.t.Helper()
	require.Eventually(m.t, func() bool { return len(m.describe(m.req.Group)[0].Members) == count }, testTimeout, 10*time.Millisecond)
}

func (m *wireMember) list(states ...string) (groups []string) {
	m.t.Helper()
	resp := ask[*kmsg.ListGroupsResponse](m.rawConn, &kmsg.ListGroupsRequest{Version: 5, StatesFilter: states, TypesFilter: []string{"Classic"}})
	require.Zero(m.t, resp.ErrorCode)
	for _, g := range resp.Groups {
		groups = append(groups, g.Group)
	}
	return groups
}

func TestMembership(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode, withRules(t, "p, billing, bill*, consume.group"))

	t.Run("every version", func(t *testing.T) {
		for version := range int16(10) {
			group := fmt.Sprint("grüppe *\xff", version)
			m := newWireMember(t, c.broker, group, version)
			require.Equal(t, "Dead", m.describe(group)[0].State)
			m.lead([]byte("work"))
			require.NoError(t, m.heartbeat())
			described := m.describe(group)[0]
			require.Equal(t, []string{"Stable", "test", "p\xff"}, []string{described.State, described.ProtocolType, described.Protocol})
			require.Equal(t, []kmsg.DescribeGroupsResponseGroupMember{{
				MemberID: m.req.MemberID, ClientID: "test", ClientHost: "/127.0.0.1", ProtocolMetadata: []byte("subscription"), MemberAssignment: []byte("work"),
			}}, described.Members)
			require.Equal(t, []string{group}, m.list("STABLE"))
			require.NoError(t, m.leave())
			require.Equal(t, kerr.UnknownMemberID, m.leave())
			require.Contains(t, m.list("Empty"), group)
		}
	})

	t.Run("bad ids", func(t *testing.T) {
		for _, group := range []string{"", strings.Repeat("x", 256), strings.Repeat(" ", 86)} {
			m := newWireMember(t, c.broker, group, 9)
			require.Equal(t, kerr.InvalidGroupID.Code, ask[*kmsg.JoinGroupResponse](m.rawConn, m.req).ErrorCode)
		}
	})

	t.Run("3.5 MiB", func(t *testing.T) {
		large := make([]byte, 3<<20+511<<10)
		m := newWireMember(t, c.broker, "large", 9)
		m.req.Protocols[0].Metadata = large
		m.lead(nil)
		require.Equal(t, len(large), len(m.joined.Members[0].ProtocolMetadata))
		m.req.Protocols[0].Metadata = nil
		m.lead(large)
		require.Equal(t, len(large), len(m.describe("large", "none", "large")[2].Members[0].MemberAssignment))

		m.req.Protocols[0].Metadata = make([]byte, 3<<20+512<<10)
		require.Equal(t, kerr.GroupMaxSizeReached.Code, ask[*kmsg.JoinGroupResponse](m.rawConn, m.req).ErrorCode)
		require.NoError(t, m.heartbeat())
	})

	t.Run("a list of several pages", func(t *testing.T) {
		m := newWireMember(t, c.broker, "", 3)
		m.req.ProtocolType = strings.Repeat("t", 255)
		var groups []string
		for i := range 260 {
			m.req.Group = fmt.Sprintf("%0255d", i)
			require.Zero(t, ask[*kmsg.JoinGroupResponse](m.rawConn, m.req).ErrorCode)
			groups = append(groups, m.req.Group)
		}
		require.True(t, slices.Equal(groups, m.list("CompletingRebalance")))
	})

	t.Run("permissions", func(t *testing.T) {
		other := newWireMember(t, c.broker, "payroll", 9)
		other.lead(nil)
		m := newWireMember(t, c.addProxy(func(p *config.Proxy) { p.Principal = "billing" }).broker, "bills", 9)
		m.lead(nil)
		require.Equal(t, []string{"bills"}, m.list())
		described := m.describe("payroll", "bills")
		require.Equal(t, kerr.GroupAuthorizationFailed.Code, described[0].ErrorCode)
		require.Empty(t, described[0].Members)
		require.Len(t, described[1].Members, 1)

		m.req = other.req
		require.Equal(t, kerr.GroupAuthorizationFailed.Code, ask[*kmsg.JoinGroupResponse](m.rawConn, m.req).ErrorCode)
		require.Equal(t, kerr.GroupAuthorizationFailed.Code, ask[*kmsg.SyncGroupResponse](m.rawConn, &kmsg.SyncGroupRequest{Group: "payroll"}).ErrorCode)
		require.Equal(t, kerr.GroupAuthorizationFailed, m.heartbeat())
		require.Equal(t, kerr.GroupAuthorizationFailed, m.leave())
		require.NoError(t, other.heartbeat())
	})

	t.Run("a join outlasts the hold timeout, and a member its proxy", func(t *testing.T) {
		const hold = time.Second
		proxy := c.addProxy(func(p *config.Proxy) { p.Produce.HoldTimeout = hold })
		a := newWireMember(t, c.broker, "patient", 9)
		a.lead(nil)
		b := newWireMember(t, proxy.broker, "patient", 9)
		b.beginJoin()
		a.awaitMembers(2)
		time.Sleep(hold)
		a.lead([]byte("work"))
		b.endJoin()
		require.NoError(t, proxy.Close())
		b.rawConn = dial(t, c.broker)
		require.Equal(t, "work", string(b.sync(nil)))
	})
}

func TestAWaitingJoinFollowsTheLeader(t *testing.T) {
	// Not parallel: it retries nothing, so a further election on a busy machine would fail it.
	c := start(t)
	a := newWireMember(t, c.broker, "g", 9)
	a.lead(nil)
	waiting := []*wireMember{newWireMember(t, c.broker, "g", 2), newWireMember(t, c.broker, "g", 9)}
	for _, m := range waiting {
		m.beginJoin()
	}
	a.awaitMembers(3)

	leader, err := c.WaitLeader(t.Context())
	require.NoError(t, err)
	leader.Stop() // it drains, and hands over
	require.Equal(t, kerr.RebalanceInProgress, a.heartbeat())
	require.NoError(t, leader.Revive())
	c.killLeader()

	a.lead([]byte("work"))
	require.Len(t, a.joined.Members, 3)
	for _, m := range waiting {
		m.endJoin()
		require.EqualValues(t, 2, m.joined.Generation)
		require.Equal(t, "work", string(m.sync(nil)))
	}
}

// BenchmarkRebalance measures how long 200 new members take until each has its assignment.
func BenchmarkRebalance(b *testing.B) {
	c := start(b)
	for i := 0; b.Loop(); i++ {
		leader := newWireMember(b, c.broker, fmt.Sprint(i), 9)
		leader.lead(nil)
		others := make([]*wireMember, 199)
		for j := range others {
			others[j] = newWireMember(b, c.broker, leader.req.Group, 9)
			others[j].beginJoin()
		}
		leader.awaitMembers(200) // a later join would begin another rebalance
		leader.lead(make([]byte, 100))
		for _, m := range others {
			m.endJoin()
			m.sync(nil)
			m.Close()
		}
	}
}
