package manifest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

func file(term, counter uint64) File {
	return File{Number: Number{term, counter}, Hash: "hash", Size: 1}
}

func threeRuns() (m Manifest) {
	for i := range uint64(3) {
		m.Runs = append(m.Runs, Run{From: m.Packed, To: m.Packed + 10, Index: file(1, 2*i+1), Packs: []File{file(1, 2*i+2)}})
		m.Packed += 10
	}
	m.Last = Number{2, 5}
	return m
}

func merge() Swap {
	return Swap{Inputs: []Number{{1, 1}, {1, 3}}, Last: Number{2, 8}, Output: Runs{{To: 20, Index: file(2, 6), Packs: []File{file(1, 2), file(2, 7)}}}}
}

func TestASwapCountsOnlyIfItFits(t *testing.T) {
	for name, spoil := range map[string]func(*Swap){
		"unknown input":         func(s *Swap) { s.Inputs[0].Counter = 9 },
		"inputs lie apart":      func(s *Swap) { s.Inputs[1].Counter = 5 },
		"other range":           func(s *Swap) { s.Output[0].To = 10 },
		"obsolete file":         func(s *Swap) { s.Output[0].Index.Counter = 5 },
		"file beyond the last":  func(s *Swap) { s.Output[0].Index.Counter = 9 },
		"pack of another run":   func(s *Swap) { s.Output[0].Packs[0].Counter = 6 },
		"changed pack":          func(s *Swap) { s.Output[0].Packs[0].Hash = "other" },
		"output from nothing":   func(s *Swap) { s.Inputs = nil },
		"purge without request": func(s *Swap) { s.Purged = 1 },
		"another term":          func(s *Swap) { *s = Swap{Last: Number{3, 1}} },
		"flush leaves a gap":    func(s *Swap) { *s = Swap{From: 31, To: 40, Last: s.Last} },
		"flush beyond the log":  func(s *Swap) { *s = Swap{From: 30, To: 41, Last: s.Last} },
	} {
		m, s := threeRuns(), merge()
		spoil(&s)
		require.False(t, m.Apply(&s, 2, 40), name)
		require.Equal(t, threeRuns(), m, name)
	}
	m, s := threeRuns(), merge()
	snapshot := m
	require.True(t, m.Apply(&s, 2, 40))
	require.Equal(t, Runs{s.Output[0], snapshot.Runs[2]}, m.Runs)
	require.Equal(t, threeRuns(), snapshot)
	require.False(t, m.Apply(&s, 2, 40))
}

func TestAPurgeDropsOnlyEarlierErasures(t *testing.T) {
	var m Manifest
	require.True(t, m.Erase(&Erase{Topic: 1, Ranges: []Range{{8, 9}, {0, 3}}}, 10, 0))
	require.True(t, m.Erase(&Erase{Topic: 1, Ranges: []Range{{2, 5}}}, 11, 0))
	require.True(t, m.Apply(&Swap{Last: Number{1, 1}, Purged: 10}, 1, 0))
	require.Equal(t, Erasures{{Range{0, 5}, 1, 11, false}}, m.Erasures)
}

func FuzzSwap(f *testing.F) {
	f.Add(row.Append(nil, new(merge()), (*Swap).Fields))
	f.Fuzz(func(t *testing.T, b []byte) {
		var s Swap
		if m := threeRuns(); row.Read(b, &s, (*Swap).Fields) == nil && m.Apply(&s, 2, 40) {
			var end record.Position
			for _, r := range m.Runs {
				require.True(t, end <= r.From && r.From < r.To && r.To <= m.Packed)
				end = r.To
			}
		}
	})
}
