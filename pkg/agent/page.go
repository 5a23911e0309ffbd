package agent

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/observe/adminpage"
	"github.com/logd-io/logd/internal/syntax"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/identity"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func (a *Agent) newPage() (*adminpage.Page, error) {
	a.topics = a.newTopicsTable()
	a.topics.ShowConsumers(a.consumersForPage)
	return adminpage.New(adminpage.Config{
		View: a.pageView, Status: func() any { return a.status() }, Events: a.events, Logger: a.logger.Named("page"),
		NoTail: "A node does not show records. Use a proxy's page or logd consume.",
	})
}

// pageView returns this node's state for the admin page.
func (a *Agent) pageView() *adminpage.View {
	st, v, rs, now := a.status(), a.replica.View(), a.replica.Stats(), time.Now()
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	page := &adminpage.View{
		Program: "logd", Name: identity.NameOf(a.id), At: now.UTC().Format("15:04:05") + " UTC",
		Answers: []adminpage.Answer{writeAnswer(v, rs), readAnswer(st), leaderAnswer(v)},
		Self:    adminpage.Place{Key: a.id, Name: identity.NameOf(a.id), Role: st.State, State: "ready", Tone: adminpage.Good, Leader: v.IsLeader},
		Places:  []adminpage.Place{}, Tables: append([]adminpage.Table{a.membersTable(st, v)}, a.topics.Tables()...),
		Facts: []adminpage.Fact{
			{Name: "Id", Value: a.id},
			{Name: "Version", Value: adminpage.OrDash(a.deps.Version)},
			{Name: "Cluster", Value: adminpage.OrDash(v.ClusterID)},
			{Name: "RPC", Value: st.Addrs.RPC},
			{Name: "Gossip", Value: st.Addrs.Gossip},
			{Name: "Readable " + numbering(st.Topics.Enabled) + "s", Value: fmt.Sprintf("from %d to before %d", rs.Lowest, rs.Next)},
			{Name: "Log on disk", Value: fmt.Sprintf("%s in %d segments", syntax.Size(uint64(max(st.LogBytes, 0))), rs.Segments)},
			{Name: "Disk", Value: fmt.Sprintf("%s free, %s of them kept in reserve", syntax.Size(rs.DiskFree), syntax.Size(rs.DiskReserve))},
			{Name: "Raft index", Value: fmt.Sprintf("last %d, committed %d, applied %d", rs.LastIndex, rs.CommitIndex, rs.AppliedIndex)},
			{Name: "Damaged entries", Value: number(rs.Damaged)},
			{Name: "Bytes scrubbed", Value: fmt.Sprintf("%s, %d passes", syntax.Size(rs.Scrub.Bytes), rs.Scrub.Passes)},
			{Name: "Running for", Value: now.Sub(a.began).Round(time.Second).String()},
		},
	}
	if st.Topics.Enabled || len(st.Topics.Warnings) > 0 {
		page.Answers = append(page.Answers, topicsAnswer(st.Topics))
	}
	if t := st.Topics; t.Holder != "" {
		page.Facts = append(page.Facts, adminpage.Fact{Name: "Holds most disk", Value: fmt.Sprintf("topic %s, %s", t.Holder, syntax.Size(t.Held))})
	}
	if st.Repairs != "" {
		page.Facts = append(page.Facts, adminpage.Fact{Name: "Repair", Value: st.Repairs})
	}
	leaf, _ := a.tls.Certificates()
	page.Facts = append(page.Facts, adminpage.Fact{Name: "Certificate", Value: tlsconf.TimeLeft(leaf.NotAfter, now)})
	if !st.Ready && len(st.Reasons) > 0 {
		page.Self.State, page.Self.Tone = st.Reasons[0], adminpage.Bad
	}
	for _, m := range st.Members {
		if m.ID == a.id || m.Role != string(membership.RoleStorage) {
			continue
		}
		state, tone := memberState(m)
		page.Places = append(page.Places, adminpage.Place{
			Key: m.ID, Name: identity.NameOf(m.ID), Role: memberRole(m, v), State: state, Tone: tone, Leader: m.ID == v.LeaderID,
		})
	}
	return page
}

func writeAnswer(v replica.View, st replica.Stats) adminpage.Answer {
	a := adminpage.Answer{Question: "You can write", Text: "No", Tone: adminpage.Bad}
	switch {
	case v.ClusterID == "":
		a.Why = "this node is in no cluster"
	case v.LeaderID == "":
		a.Why = "no leader is known"
	case v.IsLeader && v.Draining:
		a.Why = "this node leads, and drains"
	case v.IsLeader && st.DiskLow:
		a.Text, a.Tone, a.Why = "Perhaps", adminpage.Warn, "this node leads, and its disk is below its reserve: it accepts records only while a majority of the disks are above their reserve"
	case v.IsLeader:
		a.Text, a.Tone, a.Why = "Yes", adminpage.Good, "this node leads"
	case v.State != replica.StateFollower:
		a.Why = "this node is " + string(v.State)
	default:
		a.Text, a.Tone, a.Why = "Yes", adminpage.Good, "at the leader "+identity.NameOf(v.LeaderID)
	}
	return a
}

func readAnswer(st Status) adminpage.Answer {
	a := adminpage.Answer{Question: "You can read", Text: "Yes", Tone: adminpage.Good, Why: fmt.Sprintf("up to before %s %d", numbering(st.Topics.Enabled), st.Position)}
	if !st.Ready {
		a.Text, a.Tone, a.Why = "No", adminpage.Bad, "this node is not ready"
		if len(st.Reasons) > 0 {
			a.Why = st.Reasons[0]
		}
	}
	return a
}

func leaderAnswer(v replica.View) adminpage.Answer {
	a := adminpage.Answer{Question: "Leader", Text: "Unknown", Tone: adminpage.Bad, Why: fmt.Sprintf("term %d", v.Term)}
	if v.LeaderID != "" {
		a.Text, a.Tone = identity.NameOf(v.LeaderID), ""
	}
	return a
}

func topicsAnswer(t Topics) adminpage.Answer {
	a := adminpage.Answer{Question: "Named topics", Text: strconv.Itoa(t.Count), Why: "well within their limits"}
	if len(t.Warnings) > 0 {
		a.Tone, a.Why = adminpage.Warn, strings.Join(t.Warnings, "; ")
	}
	return a
}

func memberRole(m Member, v replica.View) string {
	switch {
	case m.Role != string(membership.RoleStorage):
		return m.Role
	case m.ID == v.LeaderID:
		return "leader"
	case m.Voter:
		return "voter"
	}
	return "no vote"
}

func memberState(m Member) (string, adminpage.Tone) {
	switch {
	case m.State == membership.Failed.String():
		return "failed", adminpage.Bad
	case m.State != membership.Alive.String():
		return m.State, adminpage.Warn
	case m.Draining:
		return "draining", adminpage.Warn
	case m.OldID != "":
		return "back without its data; joins after: logd operator raft remove-peer " + m.OldID, adminpage.Warn
	}
	return "alive", adminpage.Good
}

func (a *Agent) membersTable(st Status, v replica.View) adminpage.Table {
	t := adminpage.Table{
		ID: "members", Caption: "Members", Empty: "Gossip knows no member.",
		Note: "The role comes from Raft. The state comes from gossip, and is only a hint.",
		Columns: []adminpage.Column{
			{Name: "Member"}, {Name: "Role"}, {Name: "State"}, {Name: "Address"}, {Name: "Version"},
		},
		Rows: []adminpage.Row{},
	}
	for _, m := range st.Members {
		state, tone := memberState(m)
		t.Rows = append(t.Rows, adminpage.Row{Key: m.ID, Cells: []adminpage.Cell{
			{Text: m.ID}, {Text: memberRole(m, v)}, {Text: state, Tone: tone}, {Text: m.Address}, {Text: adminpage.OrDash(m.Version)},
		}})
	}
	return t
}
