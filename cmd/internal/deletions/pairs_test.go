package deletions

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// Faults hide where two features meet. So this test lets each operation that deletes, moves or repeats something meet each
// protection, on a new cluster. The manual has the decision for each pair, and the model judges every call on the way.

const pairsPage = "pairs.md"

// verdict is a cell of the manual's tables.
type verdict string

const (
	holds   verdict = ""        // the operation runs, and the protected thing stays
	refused verdict = "refused" // the call fails, and changes nothing
	ends    verdict = "ends"    // the operation overrides the protection
)

type pair struct{ operation, protection string }

func TestPairs(t *testing.T) {
	suite.Join(t, "heavy")
	decided := readDecisions(t)
	for i, p := range protections {
		for j, o := range operations {
			// Compression changes no result. So it can take every second pair, instead of doubling their number.
			isCompressed := (i+j)%2 == 0 && o.format == 0
			t.Run(p.name+"/"+o.name, func(t *testing.T) {
				t.Parallel()
				testutil.Bubble(t, func(t *testing.T) {
					w := newWorld(t, 0, 1, cmp.Or(o.format, entry.NewestFormat), map[string]int{})
					if got, want := w.meet(o, p, isCompressed), decided[pair{o.name, p.name}]; got != want {
						w.violation("wrong pair", "%s meets %s: the result is %q, but the manual says %q", o.name, p.name, got, want)
					}
				})
			})
		}
	}
}

func (w *world) meet(o operation, p protection, isCompressed bool) verdict {
	w.reload(w.byRole(), change{"Retain.TrustClock": true}) // otherwise a single server does not count the time of its stops
	w.createTopic(subject, nil)
	t := w.topics[subject]
	if isCompressed {
		w.setTopic(t, change{"Compression": record.Zstd})
	}
	isIntact := p.setUp(w, t)
	if isCompressed && t.next() > 0 && len(t.records[0].value) >= compressibleBytes {
		require.Positive(w.t, w.counts["compressed batch"], "the protected record is not compressed")
	}
	require.True(w.t, isIntact(), "the set-up has failed")

	w.isRefused = false
	o.call(w, t)
	wasRefused := w.isRefused
	if o.after != nil {
		o.after(w, t)
	}
	switch {
	case !isIntact():
		return ends
	case wasRefused:
		return refused
	}
	return holds
}

// readDecisions returns the cells of the tables that have operations as rows and protections as columns. It also requires that
// the page's two lists name exactly what this test runs.
func readDecisions(t *testing.T) map[pair]verdict {
	page, err := os.ReadFile(pairsPage)
	require.NoError(t, err)
	decided := map[pair]verdict{}
	listed := map[string][]string{}
	columns := map[string]bool{}
	for _, table := range tablesOf(string(page)) {
		header, rows := table[0], table[2:]
		for _, row := range rows {
			require.Len(t, row, len(header))
			if header[0] != "" {
				listed[header[0]] = append(listed[header[0]], row[0])
				continue
			}
			require.Contains(t, listed["operation"], row[0])
			for i := 1; i < len(row); i++ {
				decided[pair{row[0], header[i]}] = verdict(row[i])
				columns[header[i]] = true
			}
		}
	}
	var operationNames, protectionNames []string
	for _, o := range operations {
		operationNames = append(operationNames, o.name)
	}
	for _, p := range protections {
		protectionNames = append(protectionNames, p.name)
	}
	require.ElementsMatch(t, operationNames, listed["operation"])
	require.ElementsMatch(t, protectionNames, listed["protection"])
	require.ElementsMatch(t, protectionNames, slices.Collect(maps.Keys(columns)))
	return decided
}

// tablesOf returns the cells of a page's Markdown tables, without the marks for code.
func tablesOf(page string) (tables [][][]string) {
	for block := range strings.SplitSeq(page, "\n\n") {
		if !strings.HasPrefix(block, "|") {
			continue
		}
		var table [][]string
		for line := range strings.Lines(strings.ReplaceAll(block, "`", "")) {
			cells := strings.Split(strings.TrimSpace(line), "|")
			cells = cells[1 : len(cells)-1]
			for i := range cells {
				cells[i] = strings.TrimSpace(cells[i])
			}
			table = append(table, cells)
		}
		tables = append(tables, table)
	}
	return tables
}
