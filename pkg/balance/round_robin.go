package balance

import "sync/atomic"

// RoundRobin gives every candidate its turn.
type RoundRobin struct {
	// turn is shared by all pickers, so that pickers built in quick succession do not each begin at the
	// first candidate.
	turn atomic.Uint64
}

// NewRoundRobin returns a policy at the beginning of its round.
func NewRoundRobin() *RoundRobin { return new(RoundRobin) }

// Name implements Policy.
func (*RoundRobin) Name() string { return NameRoundRobin }

// Build implements Policy.
func (p *RoundRobin) Build(c []Candidate) Picker {
	return &roundRobinPicker{turn: &p.turn, candidates: c}
}

type roundRobinPicker struct {
	turn       *atomic.Uint64
	candidates []Candidate // never changed
}

func (p *roundRobinPicker) Pick(_ string, skip func(id string) bool) (int, bool) {
	n := uint64(len(p.candidates))
	if n == 0 {
		return 0, false
	}
	turn := p.turn.Add(1) - 1
	if i := int(turn % n); skip == nil || !skip(p.candidates[i].ID()) {
		return i, true
	}
	// A skipped candidate's turn rotates among the others by the number of the round. If it always went to
	// the neighbour, that one would get twice its share.
	m := countEligible(p.candidates, skip)
	if m == 0 {
		return 0, false
	}
	return nthEligible(p.candidates, skip, int(turn/n%uint64(m)))
}
