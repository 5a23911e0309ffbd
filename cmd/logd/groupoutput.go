package main

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/clients/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// The types for -format json.
type (
	groupJSON struct {
		Name         string `json:"name"`
		ID           string `json:"id"`
		Type         string `json:"type"`
		State        string `json:"state"`
		ProtocolType string `json:"protocol_type"`
		Assignor     string `json:"assignor"`
		Generation   uint32 `json:"generation"`
		MemberCount  uint32 `json:"member_count"`
		Lag          uint64 `json:"lag_records"`
		Held         uint64 `json:"held_records,omitempty"`
	}
	groupDescription struct {
		groupJSON
		Members    []groupMemberJSON    `json:"members"`
		Partitions []groupPartitionJSON `json:"partitions"`
	}
	groupMemberJSON struct {
		ID             string                `json:"id"`
		InstanceID     string                `json:"instance_id"`
		ClientID       string                `json:"client_id"`
		Host           string                `json:"host"`
		PartitionCount uint32                `json:"partition_count"`
		Lag            uint64                `json:"lag_records"`
		Held           uint64                `json:"held_records,omitempty"`
		Assignments    []groupAssignmentJSON `json:"assignments"`
		IsOpaque       bool                  `json:"opaque_assignment"`
	}
	groupAssignmentJSON struct {
		Topic      string   `json:"topic"`
		Partitions []uint32 `json:"partitions"`
	}
	groupPartitionJSON struct {
		Topic     string  `json:"topic"`
		Partition uint32  `json:"partition"`
		Committed *uint64 `json:"committed_offset"` // null: the group has not committed
		Next      uint64  `json:"next_offset"`
		lagJSON
		MemberID string `json:"member_id"`
	}
)

func newGroupJSON(g *logv1.Group) groupJSON {
	return groupJSON{
		g.GetName(), g.GetId(), g.GetType(), g.GetState(), g.GetProtocolType(), g.GetAssignor(), g.GetGeneration(), g.GetMemberCount(), g.GetLag(), g.GetHeld(),
	}
}

func newGroupDescription(found *logv1.DescribeGroupResponse) groupDescription {
	d := groupDescription{newGroupJSON(found.GetGroup()), []groupMemberJSON{}, []groupPartitionJSON{}}
	for _, m := range found.GetMembers() {
		assignments := []groupAssignmentJSON{}
		for _, a := range m.GetAssignments() {
			assignments = append(assignments, groupAssignmentJSON{a.GetTopic(), a.GetPartitions()})
		}
		d.Members = append(d.Members, groupMemberJSON{
			m.GetId(), m.GetInstanceId(), m.GetClientId(), m.GetHost(), m.GetPartitionCount(), m.GetLag(), m.GetHeld(), assignments, m.GetOpaqueAssignment(),
		})
	}
	for _, p := range found.GetPartitions() {
		d.Partitions = append(d.Partitions, groupPartitionJSON{
			p.GetTopic(), p.GetPartition(), p.Committed, p.GetNext(), newLagJSON(p.GetLag(), p.GetLagMs(), p.GetHeld()), p.GetMemberId(),
		})
	}
	return d
}

func (d groupDescription) write(w io.Writer) error {
	err := cli.WriteFacts(w, "Group "+quoteUnusual(d.ID), append([]cli.Fact{
		{Name: "Type", Value: d.Type},
		{Name: "State", Value: d.State},
		{Name: "Assignor", Value: cmp.Or(quoteUnusual(d.Assignor), "-")},
		{Name: "Generation", Value: fmt.Sprint(d.Generation)},
		{Name: "Members", Value: fmt.Sprint(d.MemberCount)},
		{Name: "Lag", Value: fmt.Sprint(d.Lag)},
	}, heldFacts(d.Held)...))
	if err == nil && len(d.Members) > 0 {
		fmt.Fprintln(w)
		err = d.memberRows().Write(w)
	}
	if err == nil && len(d.Partitions) > 0 {
		fmt.Fprintln(w)
		err = d.partitionRows().Write(w)
	}
	return err
}

func (d groupDescription) memberRows() *cli.Rows {
	rows := cli.NewRows(withHeld([]string{"MEMBER", "INSTANCE", "CLIENT", "HOST", "LAG", "ASSIGNMENT"}, d.Held > 0, "HELD")...)
	for _, m := range d.Members {
		cells := []any{quoteUnusual(m.ID), quoteUnusual(m.InstanceID), quoteUnusual(m.ClientID), m.Host, m.Lag, m.assignmentText()}
		rows.Add(withHeld[any](cells, d.Held > 0, m.Held)...)
	}
	return rows
}

func (d groupDescription) partitionRows() *cli.Rows {
	rows := cli.NewRows(withHeld([]string{"TOPIC", "PARTITION", "COMMITTED", "NEXT", "LAG", "OLDEST", "MEMBER"}, d.Held > 0, "HELD")...)
	for _, p := range d.Partitions {
		var committed string
		if p.Committed != nil {
			committed = fmt.Sprint(*p.Committed)
		}
		cells := []any{p.Topic, p.Partition, committed, p.Next, p.Lag, p.oldest(), quoteUnusual(p.MemberID)}
		rows.Add(withHeld[any](cells, d.Held > 0, p.Held)...)
	}
	return rows
}

// assignmentText returns a text like "orders:0-2,7 views:1".
func (m groupMemberJSON) assignmentText() string {
	if m.IsOpaque {
		return "opaque"
	}
	var topics []string
	omitted := int(m.PartitionCount)
	for _, a := range m.Assignments {
		topics = append(topics, a.Topic+":"+numberRanges(a.Partitions))
		omitted -= len(a.Partitions)
	}
	if omitted > 0 {
		topics = append(topics, fmt.Sprintf("and %d more", omitted))
	}
	return strings.Join(topics, " ")
}

func numberRanges(sorted []uint32) string {
	var ranges []string
	var first uint32
	for i, n := range sorted {
		if i > 0 && n == sorted[i-1]+1 {
			ranges[len(ranges)-1] = fmt.Sprintf("%d-%d", first, n)
		} else {
			first = n
			ranges = append(ranges, fmt.Sprint(n))
		}
	}
	return strings.Join(ranges, ",")
}

// quoteUnusual quotes a client's text if it could pose as another column, or control the terminal.
func quoteUnusual(text string) string {
	if strings.ContainsFunc(text, func(c rune) bool { return c == ' ' || c == '"' || !strconv.IsPrint(c) }) {
		return strconv.Quote(text)
	}
	return text
}
