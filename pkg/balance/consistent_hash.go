package balance

import "github.com/cespare/xxhash/v2"

// ConsistentHash sends equal keys to the same candidate, in every process and across restarts. It is
// rendezvous hashing (Thaler and Ravishankar 1998): a key goes to the candidate with the highest score for
// that key and the candidate's id.
//
// A ring or a Maglev table is faster with hundreds of candidates, but here there are only a few. Rendezvous
// hashing spreads keys evenly without virtual nodes, and has no table to build when the candidates change.
// When a candidate leaves or is skipped, only its keys move. Each goes to its second-highest candidate, so
// they spread evenly over the others.
//
// Calls without a key go round robin.
type ConsistentHash struct {
	keyless RoundRobin
}

// NewConsistentHash returns a new policy. All instances agree on every key.
func NewConsistentHash() *ConsistentHash { return new(ConsistentHash) }

// Name implements Policy.
func (*ConsistentHash) Name() string { return NameConsistentHash }

// Build implements Policy.
func (p *ConsistentHash) Build(c []Candidate) Picker {
	seeds := make([]uint64, len(c))
	for i := range c {
		seeds[i] = xxhash.Sum64String(c[i].ID())
	}
	return &consistentHashPicker{keyless: p.keyless.Build(c), candidates: c, seeds: seeds}
}

type consistentHashPicker struct {
	keyless    Picker
	candidates []Candidate // never changed
	seeds      []uint64    // hashes of the candidates' ids, in their order
}

func (p *consistentHashPicker) Pick(key string, skip func(id string) bool) (best int, ok bool) {
	if key == "" {
		return p.keyless.Pick("", skip)
	}
	h := xxhash.Sum64String(key)
	var top uint64
	for i, seed := range p.seeds {
		score := mix(h ^ seed)
		isBest := !ok || score > top
		if isBest && (skip == nil || !skip(p.candidates[i].ID())) {
			best = i
			top = score
			ok = true
		}
	}
	return best, ok
}

// mix makes every bit of x affect every bit of the result. Different x give different results. It is the
// finalizer of SplitMix64 (Steele, Lea and Flood 2014, with Stafford's constants, variant 13).
func mix(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}
