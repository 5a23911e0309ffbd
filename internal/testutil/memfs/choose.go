package memfs

import "math/rand/v2"

// Chooser picks among the possible outcomes of a crash. Choose returns one of n alternatives, from 0 to n-1. Where the
// choice is about losing data, 0 means that all of that data is lost.
type Chooser interface {
	Choose(n int) int
}

// Random returns a Chooser that decides at random, determined by the seed.
func Random(seed uint64) Chooser { return &random{rand.NewPCG(seed, 0x6c6f6764)} }

type random struct{ pcg *rand.PCG }

func (r *random) Choose(n int) int {
	if n <= 1 {
		return 0
	}
	return int((r.pcg.Uint64() >> 32) * uint64(n) >> 32)
}

// Every is a Chooser that enumerates all combinations of decisions. To cover every possible crash, call Next in a loop
// and simulate one crash each time it returns true.
type Every struct {
	chosen, choices []int // the decisions of this round, and the number of choices for each
	at              int   // decisions made in this round
	begun           bool
}

// Next begins the next round. It returns false after the last one.
func (e *Every) Next() bool {
	e.at = 0
	if !e.begun {
		e.begun = true
		return true
	}
	for i := len(e.chosen) - 1; i >= 0; i-- {
		e.chosen[i]++
		if e.chosen[i] < e.choices[i] {
			e.chosen = e.chosen[:i+1]
			e.choices = e.choices[:i+1]
			return true
		}
	}
	return false
}

// Choose implements [Chooser].
func (e *Every) Choose(n int) int {
	if n <= 1 {
		return 0
	}
	if e.at == len(e.chosen) {
		e.chosen = append(e.chosen, 0)
		e.choices = append(e.choices, n)
	}
	e.at++
	return e.chosen[e.at-1]
}
