package partitions

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// tombstone stands for a deletion among a key's values.
const tombstone = "-"

// write is a record as the test compares it.
type write struct{ key, value string }

// histories has each key's values, oldest first.
type histories map[string][]string

func (h histories) add(r write) { h[r.key] = append(h[r.key], r.value) }

func historiesOf(writes []write) histories {
	h := histories{}
	for _, r := range writes {
		h.add(r)
	}
	return h
}

// model is what a topic without partitions and without compaction would hold.
type model struct {
	written   histories
	compacted map[string]int    // how many of a key's values were replaced before the last compaction
	jobs      histories         // those that are unfinished
	offsets   map[string]uint64 // of the transactions' group, by partition
}

func newModel() *model {
	return &model{written: histories{}, compacted: map[string]int{}, jobs: histories{}, offsets: map[string]uint64{}}
}

func (m *model) write(r write) { m.written.add(r) }

func (m *model) newest(key string) string {
	if values := m.written[key]; len(values) > 0 {
		return values[len(values)-1]
	}
	return tombstone
}

func (m *model) compact() {
	for key, values := range m.written {
		m.compacted[key] = len(values) - 1
	}
}

// expectation has a pattern for each key, which a reader's values must match.
type expectation map[string]*regexp.Regexp

// expect returns what a reader of the twin must get. A follower has read every record before its compaction.
func (m *model) expect(tw *twin, isFollower bool) expectation {
	e := expectation{}
	for key, values := range m.written {
		pattern := "^"
		for i, value := range values {
			least, most := 1, 1
			if !isFollower && i < m.compacted[key] && replacedRecords.applies(tw) {
				least = 0
			}
			if value == tombstone && copiedTombstones.applies(tw) {
				most = int(tw.partitions)
			}
			pattern += fmt.Sprintf("(%s ){%d,%d}", value, least, most)
		}
		e[key] = regexp.MustCompile(pattern + "$")
	}
	return e
}

// mismatches describes the keys whose values are not as expected.
func (e expectation) mismatches(got histories) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(e)) {
		if !e[key].MatchString(strings.Join(got[key], " ") + " ") {
			all = append(all, fmt.Sprintf("key %s has %v, which does not match %s", key, got[key], strings.ReplaceAll(e[key].String(), "{1,1}", "")))
		}
	}
	for key, values := range got {
		if e[key] == nil {
			all = append(all, fmt.Sprintf("key %q has %v, and was never written", key, values))
		}
	}
	return all
}
