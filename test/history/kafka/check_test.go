package kafka

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
)

// at returns a call that lasts for five units of time.
func at(start time.Duration, code int16) Call { return Call{Start: start, End: start + 5, Code: code} }

var (
	idempotent = Producer{ID: 7}
	plain      = Producer{ID: -1}

	firstCommit  = Position{2, "first"}
	secondCommit = Position{3, "second"}
	lateCommit   = Position{1, "late"}
	newCommit    = Position{5, "new"}
	zombieCommit = Position{0, "zombie"}
)

// correctHistory has retries, unknown outcomes, refusals and stale reads that are all allowed.
func correctHistory() *History {
	return &History{
		Lookups: []Call{at(10, 0), at(20, kerr.LeaderNotAvailable.Code)},
		Joins:   []Membership{{at(10, 0), "x", 1}, {at(200, 0), "y", 2}},
		Partitions: []Partition{{
			Log:       []string{"a", "b", "c", "p", "p"},
			Processed: []Record{{0, "a"}, {1, "b"}, {2, "c"}, {1, "b"}, {3, "p"}, {4, "p"}},
			Drained:   5,
			Produces: []Produce{
				{at(10, NoResponse), idempotent, 0, []string{"a", "b"}, 0},
				{at(20, 0), idempotent, 0, []string{"a", "b"}, 0},
				{at(30, 0), idempotent, 2, []string{"c"}, 2},
				{at(40, kerr.RequestTimedOut.Code), plain, -1, []string{"p"}, -1},
				{at(50, 0), plain, -1, []string{"p"}, 4},
				{at(60, kerr.NotEnoughReplicas.Code), plain, -1, []string{"refused"}, -1},
				{at(70, NoResponse), plain, -1, []string{"q", "r"}, 0},
				{at(71, NoResponse), plain, -1, []string{"s"}, 0},
				{at(72, NoResponse), idempotent, 4, []string{"e"}, 0},
			},
			Fetches: []Fetch{
				{at(60, 0), 1, 3, []Record{{1, "b"}, {2, "c"}}},
				{at(32, kerr.OffsetOutOfRange.Code), 3, -1, nil},
			},
			Ends:   []OffsetRead{{at(32, 0), Position{Offset: 2}}, {at(60, 0), Position{Offset: 5}}},
			Owners: []Membership{{at(20, 0), "x", 1}, {at(30, 0), "x", 1}, {at(210, 0), "y", 2}},
			Commits: []Commit{
				{Membership{at(100, 0), "x", 1}, firstCommit},
				{Membership{at(110, kerr.NotCoordinator.Code), "x", 1}, lateCommit},
				{Membership{Call{Start: 120, End: 150}, "x", 1}, secondCommit},
				{Membership{at(220, 0), "y", 2}, newCommit},
				{Membership{at(230, kerr.IllegalGeneration.Code), "x", 1}, zombieCommit},
			},
			CommitReads: []OffsetRead{
				{at(102, 0), uncommitted}, {at(121, 0), firstCommit}, {at(130, 0), secondCommit}, {at(210, 0), lateCommit}, {at(240, 0), newCommit},
			},
		}},
	}
}

func TestACorrectHistoryPasses(t *testing.T) {
	h := correctHistory()
	require.NoError(t, Check(h).Err())
	h.Partitions[0].Log = append(h.Partitions[0].Log, "q", "r", "s")
	require.NoError(t, Check(h).Err(), "batches with unknown outcomes may be appended")
}

func TestEachViolationBreaksOnlyItsRule(t *testing.T) {
	appending := func(values ...string) func(*Partition) {
		return func(p *Partition) { p.Log = append(p.Log, values...) }
	}
	reading := func(start time.Duration, got Position) func(*Partition) {
		return func(p *Partition) { p.CommitReads = append(p.CommitReads, OffsetRead{at(start, 0), got}) }
	}
	for name, c := range map[string]struct {
		rule  Rule
		plant func(*Partition)
	}{
		"a lost batch":              {Acknowledged, func(p *Partition) { p.Produces[5] = Produce{at(60, 0), plain, -1, []string{"lost"}, 4} }},
		"a wrong offset":            {Acknowledged, func(p *Partition) { p.Produces[4].Offset = 2 }},
		"half a batch":              {Whole, appending("q")},
		"a record within a batch":   {Whole, appending("q", "s", "r")},
		"a record of no client":     {Whole, appending("stranger")},
		"an end within a batch":     {Whole, func(p *Partition) { p.Fetches[0] = Fetch{at(60, 0), 0, 1, nil} }},
		"swapped batches":           {Order, appending("s", "q", "r")},
		"an appended retry":         {Once, appending("a", "b")},
		"more copies than attempts": {Once, appending("p")},
		"a gap in the sequence":     {Sequence, appending("e")},
		"a refused batch":           {Refused, appending("refused")},
		"a skipped record":          {Content, func(p *Partition) { p.Fetches[0].Offset = 0 }},
		"another value":             {Content, func(p *Partition) { p.Fetches[0].Records[1].Value = "uncommitted" }},
		"a low watermark":           {Watermark, func(p *Partition) { p.Fetches[0].HighWatermark = 2 }},
		"a false end":               {Absence, func(p *Partition) { p.Fetches[1].Offset = 2 }},
		"a missing topic":           {Absence, func(p *Partition) { p.Fetches[1].Code = kerr.UnknownTopicOrPartition.Code }},
		"an end beyond the log":     {Unseen, func(p *Partition) { p.Ends[1].Offset = 6 }},
		"an end before its records": {Unseen, func(p *Partition) { p.Ends[0].Offset = 4 }},
		"an old end":                {StaleEnd, func(p *Partition) { p.Ends[1].Offset = 3 }},
		"a lost commit":             {StaleCommit, reading(106, uncommitted)},
		"a read that goes back":     {StaleCommit, reading(140, firstCommit)},
		"a refused commit":          {Refused, reading(250, zombieCommit)},
		"a commit from the future":  {Refused, reading(100, secondCommit)},
		"two owners":                {OneOwner, func(p *Partition) { p.Owners[1].Member = "y" }},
		"a former owner":            {OneOwner, func(p *Partition) { p.Owners[1].Call = at(250, 0) }},
		"an acknowledged zombie":    {Generation, func(p *Partition) { p.Commits[4].Call = at(250, 0) }},
		"a delayed commit wins":     {Generation, reading(250, lateCommit)},
		"an unprocessed record":     {Skipped, func(p *Partition) { p.Processed = p.Processed[1:] }},
	} {
		t.Run(name, func(t *testing.T) {
			for _, hasEpochs := range []bool{false, true} {
				h := correctHistory()
				h.HasEpochs = hasEpochs
				c.plant(&h.Partitions[0])
				report := Check(h)
				require.Equal(t, []Rule{c.rule}, slices.Collect(maps.Keys(report.Count)), "%v", report.Err())
				require.ErrorContains(t, report.Err(), string(c.rule))
			}
		})
	}
}

func TestAnOlderEpochCommitsWhileThePartitionKeepsItsOwner(t *testing.T) {
	h := correctHistory()
	h.HasEpochs = true
	h.Partitions[0].Owners[2].Member = "x"
	h.Partitions[0].Commits[4].Call = at(250, 0)
	require.NoError(t, Check(h).Err())
}

func TestMetadataMustFindTheTopic(t *testing.T) {
	h := &History{Lookups: []Call{at(10, kerr.UnknownTopicID.Code)}}
	require.Equal(t, map[Rule]int{Absence: 1}, Check(h).Count)
}
