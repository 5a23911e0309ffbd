package balancetest

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/balance"
)

// Candidate is a candidate with a load that a test sets.
type Candidate struct {
	Name string
	Load *atomic.Int64
}

// ID implements balance.Candidate.
func (c Candidate) ID() string { return c.Name }

// InFlight implements balance.Candidate.
func (c Candidate) InFlight() int64 { return c.Load.Load() }

// Candidates returns n candidates without load, named n0, n1, …
func Candidates(n int) []balance.Candidate {
	cs := make([]balance.Candidate, n)
	for i := range cs {
		cs[i] = Candidate{Name: fmt.Sprintf("n%d", i), Load: new(atomic.Int64)}
	}
	return cs
}

// Suite describes the policy under test, which may be one of package balance or your own.
type Suite struct {
	New func() balance.Policy
	// Empty is set for a policy whose pickers never choose a candidate.
	Empty bool
}

// hangTimeout is how long a Pick may hang before a test gives up. It is not a speed requirement.
const hangTimeout = 30 * time.Second

// Run runs the suite.
func (s Suite) Run(t *testing.T) {
	t.Run("has a stable name", s.checkName)
	t.Run("picks nothing without candidates", func(t *testing.T) {
		for _, c := range [][]balance.Candidate{nil, {}} {
			for _, key := range keys {
				_, ok := s.New().Build(c).Pick(key, nil)
				require.False(t, ok)
			}
		}
	})
	t.Run("picks nothing if all candidates are skipped", func(t *testing.T) {
		for _, key := range keys {
			_, ok := s.New().Build(Candidates(4)).Pick(key, func(string) bool { return true })
			require.False(t, ok)
		}
	})
	t.Run("chooses a candidate that is not skipped, if there is any", s.checkSkip)
	t.Run("chooses every candidate", s.checkChoosesAll)
	t.Run("a picker keeps to the list it was built from", s.checkOwnList)
	t.Run("picks, builds and load changes may run concurrently", s.checkConcurrent)
	t.Run("a pick does not wait for another pick", s.checkNonBlocking)
	t.Run("a pick allocates nothing", s.checkNoAllocs)
}

// checkName checks that the policy has a name. A policy of package balance must be the one that ByName returns for it.
// Any other policy may have any name.
func (s Suite) checkName(t *testing.T) {
	p := s.New()
	require.NotEmpty(t, p.Name())
	require.Equal(t, p.Name(), s.New().Name(), "the name changes")
	if !isBuiltIn(p) {
		return
	}
	again, err := balance.ByName(p.Name())
	require.NoError(t, err)
	require.IsType(t, p, again)
	require.Contains(t, balance.Names(), p.Name())
}

// isBuiltIn reports whether package balance declares the type of p.
func isBuiltIn(p balance.Policy) bool {
	typ := reflect.TypeOf(p)
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}
	return typ.PkgPath() == reflect.TypeFor[balance.Policy]().PkgPath()
}

// keys are the keys that the suite passes to Pick. Every policy must handle both.
var keys = []string{"", "key"}

func (s Suite) checkSkip(t *testing.T) {
	for n := 1; n <= 5; n++ {
		cs := Candidates(n)
		p := s.New().Build(cs)
		for mask := range 1 << n { // bit i set: candidate i is skipped
			skip := func(id string) bool {
				for i := range cs {
					if cs[i].ID() == id {
						return mask&(1<<i) != 0
					}
				}
				t.Errorf("skip was asked about %q, which is not a candidate", id)
				return true
			}
			for k := range 4 * n {
				i, ok := p.Pick(keys[k%len(keys)], skip)
				require.Equal(t, !s.Empty && mask != 1<<n-1, ok, "n %d mask %b", n, mask)
				if ok {
					require.True(t, 0 <= i && i < n, "n %d mask %b: chose %d", n, mask, i)
					require.Zero(t, mask&(1<<i), "n %d mask %b: chose %d", n, mask, i)
				}
			}
		}
	}
}

// checkChoosesAll checks that each of several equal candidates is chosen, unless it is skipped.
func (s Suite) checkChoosesAll(t *testing.T) {
	if s.Empty {
		t.Skip("the policy chooses no candidate")
	}
	for n := 1; n <= 5; n++ {
		for skipped := range n + 1 { // n: none is skipped
			p := s.New().Build(Candidates(n))
			skip := func(id string) bool { return id == "n"+strconv.Itoa(skipped) }
			seen := make([]int, n)
			for k := range 500 {
				if i, ok := p.Pick(fmt.Sprint("key ", k), skip); ok {
					seen[i]++
				}
			}
			for i, count := range seen {
				require.Equal(t, i != skipped, count > 0, "n %d, %d skipped: %v", n, skipped, seen)
			}
		}
	}
}

func (s Suite) checkOwnList(t *testing.T) {
	pol := s.New()
	all := Candidates(6)
	rnd := rand.New(rand.NewPCG(1, 2))
	type built struct {
		p          balance.Picker
		list, copy []balance.Candidate
	}
	var pickers []built
	for range 100 {
		list := slices.Clone(all)
		rnd.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
		list = list[:rnd.IntN(len(list)+1)]
		pickers = append(pickers, built{pol.Build(list), list, slices.Clone(list)})
		for _, b := range pickers {
			i, ok := b.p.Pick(keys[rnd.IntN(len(keys))], func(id string) bool {
				require.True(t, slices.ContainsFunc(b.list, func(c balance.Candidate) bool { return c.ID() == id }),
					"skip was asked about %q, which is not a candidate", id)
				return false
			})
			require.Equal(t, !s.Empty && len(b.list) > 0, ok)
			require.True(t, !ok || 0 <= i && i < len(b.list), "chose %d of %d", i, len(b.list))
		}
	}
	for _, b := range pickers {
		require.Equal(t, b.copy, b.list, "the policy modified the caller's list of candidates")
	}
}

func (s Suite) checkConcurrent(t *testing.T) {
	pol := s.New()
	cs := Candidates(3)
	p := pol.Build(cs)
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			skipped := fmt.Sprint("n", g%3)
			for k := range 200 {
				cs[k%3].(Candidate).Load.Add(int64(k%5 - 2))
				i, ok := p.Pick(keys[k%2], func(id string) bool { return id == skipped })
				isInRange := 0 <= i && i < len(cs)
				isSkipped := ok && isInRange && cs[i].ID() == skipped
				if ok == s.Empty || !isInRange || isSkipped {
					t.Errorf("picked %d, %v; %s was skipped", i, ok, skipped)
					return
				}
				pol.Build(Candidates(2)).Pick("", nil)
			}
		})
	}
	wg.Wait()
}

// blockingCandidate is a candidate whose InFlight blocks for as long as a test wants.
type blockingCandidate struct {
	Candidate
	onCall func()
}

func (c blockingCandidate) InFlight() int64 { c.onCall(); return 0 }

// checkNonBlocking checks that a Pick which is blocked in skip or InFlight does not block other Picks.
func (s Suite) checkNonBlocking(t *testing.T) {
	for _, where := range []string{"skip", "load"} {
		for _, key := range keys {
			entered := make(chan struct{})
			release := make(chan struct{})
			done := make(chan struct{})
			hold := sync.OnceFunc(func() { close(entered); <-release })
			onCall := func(at string) {
				if at == where {
					hold()
				}
			}
			pol := s.New()
			cs := Candidates(3)
			for i := range cs {
				cs[i] = blockingCandidate{cs[i].(Candidate), func() { onCall("load") }}
			}
			p := pol.Build(cs)
			go func() { // the test waits for it below
				defer close(done)
				p.Pick(key, func(string) bool { onCall("skip"); return false })
			}()
			select {
			case <-entered: // the Pick is blocked
				others := make(chan struct{})
				go func() { // the select below waits for it
					defer close(others)
					for range 8 { // the callbacks of these Picks do not block
						pol.Build(Candidates(3)).Pick(key, nil)
						if where == "skip" {
							p.Pick(key, nil)
						}
					}
				}()
				select {
				case <-others:
				case <-time.After(hangTimeout):
					t.Errorf("a pick that is blocked in %s blocks other picks", where)
				}
				close(release)
				<-others
			case <-done: // the policy does not call the blocking function
				close(release)
			case <-time.After(hangTimeout):
				t.Errorf("a pick hangs")
				close(release)
			}
			<-done
		}
	}
}

func (s Suite) checkNoAllocs(t *testing.T) {
	p := s.New().Build(Candidates(4))
	skip := func(id string) bool { return id == "n1" }
	for _, key := range keys {
		for _, skip := range []func(string) bool{nil, skip} {
			require.Zero(t, testing.AllocsPerRun(200, func() { p.Pick(key, skip) }), "key %q", key)
		}
	}
}
