package balance

import "math/rand/v2"

// LeastRequest draws two different candidates and takes the one with fewer calls in flight. This is the power
// of two choices (Mitzenmacher 2001, and Envoy's least_request with its default of two). Fast candidates get
// more work. Always taking the least loaded candidate would make independent callers all pick the same one.
//
// Envoy may draw the same candidate twice, which does not matter among many. Here there are usually two, so a
// quarter of all calls would go to the slow one regardless of its load.
//
// A stream counts as one call while it is open, however much data it moves. So streams are spread evenly by
// number. A candidate with more streams than another gets fewer short calls, until those make up the
// difference.
type LeastRequest struct {
	random func() uint64 // safe for concurrent use
}

// NewLeastRequest returns a new policy that draws at random.
func NewLeastRequest() *LeastRequest { return &LeastRequest{random: rand.Uint64} }

// Name implements Policy.
func (*LeastRequest) Name() string { return NameLeastRequest }

// Build implements Policy.
func (p *LeastRequest) Build(c []Candidate) Picker {
	return &leastRequestPicker{random: p.random, candidates: c}
}

type leastRequestPicker struct {
	random     func() uint64
	candidates []Candidate // never changed
}

func (p *leastRequestPicker) Pick(_ string, skip func(id string) bool) (int, bool) {
	n := len(p.candidates)
	if skip != nil {
		n = countEligible(p.candidates, skip)
	}
	if n < 2 {
		return p.at(0, skip)
	}
	r := p.random()
	// Two draws of 32 bits each. Their modulo bias is negligible.
	a := int(r >> 32 % uint64(n))
	b := int(r & (1<<32 - 1) % uint64(n-1))
	// The second draw skips the first, so a loaded candidate is never compared with itself.
	if b >= a {
		b++
	}
	i, iok := p.at(a, skip)
	j, jok := p.at(b, skip)
	if !iok || jok && p.candidates[j].InFlight() < p.candidates[i].InFlight() {
		return j, jok
	}
	return i, iok
}

// at returns the index of the k-th candidate that the function skip does not exclude.
func (p *leastRequestPicker) at(k int, skip func(id string) bool) (int, bool) {
	if skip == nil {
		return k, k < len(p.candidates)
	}
	return nthEligible(p.candidates, skip, k)
}
