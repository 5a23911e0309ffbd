package readers_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// A cell says what a reader gets. table.md explains the words.
type cell string

const (
	gotValue          cell = "value"
	gotTombstone      cell = "tombstone"
	gotNull           cell = "null value"
	gotPlaceholder    cell = "placeholder"
	gotKeyPlaceholder cell = "placeholder+key"
	gotHole           cell = "hole"
	gotSkipped        cell = "skipped"
	gotOutOfRange     cell = "out of range"
	gotNotFound       cell = "not found"
	gotOlder          cell = "older"
	gotNewer          cell = "newer"
	gotFound          cell = "found"
	gotFinished       cell = "finished"
	gotGone           cell = "gone"
	gotRefused        cell = "refused"
	gotPartitioned    cell = "partitioned"
	gotWaiting        cell = "waits"

	yes cell = "yes"
	no  cell = "no"
)

// at returns the cell for one round. A cell like "value, then skipped" changes with the purge.
func (c cell) at(moment string) cell {
	before, after, changes := strings.Cut(string(c), ", then ")
	if changes && moment == afterPurge {
		return cell(after)
	}
	return cell(before)
}

// These rows describe a reader instead of a state.
const (
	rowBareName    = "*bare name*"
	rowNeedsBucket = "*needs a bucket*"
)

// These columns describe a state instead of a reader: they say in which rounds the state exists.
const (
	beforePurge = "before the purge"
	afterPurge  = "after the purge"
)

// table has the cells of table.md. The page splits the columns into blocks, so that a line fits on a screen.
type table map[cellName]cell

type cellName struct{ row, column string }

// parseTable reads the Markdown tables whose first column is called "state".
func parseTable(text string) (table, error) {
	cells := table{}
	var columns []string
	for line := range strings.Lines(text) {
		fields := splitRow(line)
		switch {
		case fields == nil:
			columns = nil
		case fields[0] == "state":
			columns = fields
		case columns == nil, strings.HasPrefix(fields[0], "-"):
			// This is the legend, or the rule below a heading.
		case len(fields) != len(columns):
			return nil, fmt.Errorf("row %q has %d fields, but its heading has %d", fields[0], len(fields), len(columns))
		default:
			for i := 1; i < len(fields); i++ {
				name := cellName{fields[0], columns[i]}
				if _, ok := cells[name]; ok {
					return nil, fmt.Errorf("row %q has two cells for %q", name.row, name.column)
				}
				cells[name] = cell(fields[i])
			}
		}
	}
	return cells, nil
}

// splitRow returns the fields of a table's line, or nil for any other line.
func splitRow(line string) []string {
	if !strings.HasPrefix(line, "|") {
		return nil
	}
	fields := strings.Split(strings.Trim(line, "|\r\n"), "|")
	for i := range fields {
		fields[i] = strings.TrimSpace(fields[i])
	}
	return fields
}

// problems lists the cells that the states and readers need but the table lacks, and those that nothing would check.
func (tb table) problems() (problems []string) {
	unchecked := maps.Clone(tb)
	need := func(row, column string, allowed ...cell) {
		got := tb[cellName{row, column}]
		delete(unchecked, cellName{row, column})
		if got == "" {
			problems = append(problems, fmt.Sprintf("row %q lacks a cell for %q", row, column))
		} else if allowed != nil && !slices.Contains(allowed, got) {
			problems = append(problems, fmt.Sprintf("row %q has %q for %q, but needs one of %q", row, got, column, allowed))
		}
	}
	for _, s := range states {
		need(s.name, beforePurge, yes, no)
		need(s.name, afterPurge, yes, no)
		if !tb.says(s.name, beforePurge) && !tb.says(s.name, afterPurge) {
			problems = append(problems, fmt.Sprintf("no round reads the state %q", s.name))
		}
	}
	for _, r := range readers {
		need(rowBareName, r.name, yes, no, gotPartitioned)
		need(rowNeedsBucket, r.name, yes, no)
		for _, s := range states {
			need(s.name, r.name)
		}
	}
	for name := range unchecked {
		problems = append(problems, fmt.Sprintf("no state and reader belong to row %q and column %q", name.row, name.column))
	}
	slices.Sort(problems)
	return problems
}

// says reports whether a cell is "yes".
func (tb table) says(row, column string) bool { return tb[cellName{row, column}] == yes }

// loadTable returns the table, and ends the test unless that is complete.
func loadTable(t *testing.T) table {
	t.Helper()
	tb, err := parseTable(testutil.ReadFile(t, "table.md"))
	require.NoError(t, err, "table.md")
	require.Empty(t, tb.problems(), "table.md")
	return tb
}

func TestAnIncompleteTableIsRefused(t *testing.T) {
	t.Parallel()
	tb := loadTable(t)
	delete(tb, cellName{"erased", "cursor"})
	tb[cellName{"misspelt", "cursor"}] = gotValue
	require.Equal(t, []string{
		`no state and reader belong to row "misspelt" and column "cursor"`,
		`row "erased" lacks a cell for "cursor"`,
	}, tb.problems())
}
