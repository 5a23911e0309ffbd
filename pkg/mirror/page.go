package mirror

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/process/adminpage"
)

// shownTopics is how many topics the page lists.
const shownTopics = 50

func (m *Mirror) view() *adminpage.View {
	s := m.Last()
	ready := adminpage.Answer{Question: "Is the target ready for failover?", Text: "Yes", Why: "The mirror copies every topic.", Tone: adminpage.Good}
	if len(s.Problems) > 0 {
		ready.Text = "It may lack records"
		ready.Why = strings.Join(s.Problems, "; ")
		ready.Tone = adminpage.Bad
	}
	table := adminpage.Table{
		ID: "topics", Caption: "Topics", Empty: "No topic matches.", Rows: []adminpage.Row{},
		Note: fmt.Sprintf("At most %d topics: the stopped ones, then those furthest behind. logd mirror status lists all.", shownTopics),
	}
	for i, name := range []string{"Topic", "State", "Last copied", "Last seen", "Records behind", "Time behind"} {
		table.Columns = append(table.Columns, adminpage.Column{Name: name, Numeric: i > 1})
	}
	topics := slices.SortedStableFunc(slices.Values(s.Topics), func(a, b TopicStatus) int {
		return cmp.Or(cmp.Compare(min(len(b.Problem), 1), min(len(a.Problem), 1)), cmp.Compare(b.LagRecords, a.LagRecords))
	})
	for _, t := range topics[:min(len(topics), shownTopics)] {
		row := adminpage.Row{Key: t.Name}
		for _, text := range t.Cells() {
			row.Cells = append(row.Cells, adminpage.Cell{Text: text})
		}
		if t.Problem != "" {
			row.Cells[1].Tone = adminpage.Bad
		}
		table.Rows = append(table.Rows, row)
	}
	return &adminpage.View{
		Program: "logd", Name: "mirror", At: time.Now().UTC().Format("15:04:05 UTC"),
		Answers: []adminpage.Answer{ready, {
			Question: "Replication lag", Text: fmt.Sprintf("%.1f s", s.LagSeconds), Why: fmt.Sprintf("It lacks %d records.", s.LagRecords),
		}},
		Self: adminpage.Place{Name: "mirror", Role: "this process", State: s.State, Tone: ready.Tone},
		Places: []adminpage.Place{
			{Key: "source", Name: m.cfg.From.Addresses[0], Role: "source", State: s.Source},
			{Key: "target", Name: m.cfg.To.Addresses[0], Role: "target", State: s.Target},
		},
		Tables: []adminpage.Table{table},
		Facts: []adminpage.Fact{
			{Name: "Patterns", Value: strings.Join(s.Patterns, " ")},
			{Name: "Copied since the start", Value: fmt.Sprintf("%d records, %s", m.records.Load(), syntax.Size(m.bytes.Load()))},
		},
	}
}
