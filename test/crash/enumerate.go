package main

import (
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/logd-io/logd/internal/testutil/memfs"
)

// limits say how much of a workload is enumerated.
type limits struct {
	calls         int // calls per workload
	ordered       int // states per operation that are enumerated in order
	random        int // further states per operation that are drawn at random
	recrashOneIn  int // one in this many states has its recovery recorded and crashed after each operation
	recrashStates int // states per operation of such a recovery
}

// run is one run of the program.
type run struct {
	limits
	seed      uint64
	want      int64            // the number of states to check
	onlyOp    int              // the operation to crash at; -1: each
	newHook   func() faultHook // the planted bug; may be nil
	hash      maphash.Seed
	states    atomic.Int64
	checked   atomic.Int64 // states that were opened, including repeats at another call
	corrupted atomic.Int64 // corrupt disks
	workloads atomic.Int64
	frames    atomic.Int64 // compressed batches that the workloads ended with
	seen      stateSet
	stopped   atomic.Bool
}

// stateSet is the set of states that were counted: hashes of all names and bytes.
type stateSet struct {
	parts [64]struct {
		sync.Mutex
		sums map[uint64]struct{}
	}
}

// add adds sum and reports whether it is new.
func (s *stateSet) add(sum uint64) bool {
	p := &s.parts[sum%uint64(len(s.parts))]
	p.Lock()
	defer p.Unlock()
	if p.sums == nil {
		p.sums = map[uint64]struct{}{}
	}
	_, had := p.sums[sum]
	p.sums[sum] = struct{}{}
	return !had
}

func (r *run) isDone() bool { return r.stopped.Load() || r.states.Load() >= r.want }

// The checks that find violations.
const (
	byCalls      = "calls"  // a call of the workload itself gets a wrong result
	byCrash      = "crash"  // a state that a crash left
	byCorruption = "damage" // a flipped bit in acknowledged data
)

// violation describes a guarantee that the log or the store broke.
type violation struct {
	seed, workload uint64
	check          string // the check that found it
	where          string
	calls          []string
	err            error
}

func (v *violation) Error() string {
	return fmt.Sprintf("workload %d, %s: %v", v.workload, v.where, v.err)
}

// workload runs workload number w and crashes it after each operation.
func (r *run) workload(w uint64) *violation {
	rng := rand.New(rand.NewPCG(r.seed, w))
	cfg := &config{store: w%2 == 1, segmentBytes: []int64{512, 1024, 1024, 2048, 6144}[rng.IntN(5)], favouredCall: rng.IntN(60)}
	cfg.topicsFrom = []uint64{2, 4, 0, 1, 3, 7, 5}[w%7]
	cfg.zeroBytes = []int64{0, 1024, 4096}[w%3]
	cfg.newHook = r.newHook
	s := newSession(cfg, memfs.NewRecording(), rng)
	e := &enumeration{run: r, cfg: cfg, workload: w, rng: rng}
	err := s.protect(func() error {
		if err := s.open(exactly("the first open", &model{})); err != nil {
			return err
		}
		for range r.calls {
			if err := s.randomCall(); err != nil {
				return err
			}
		}
		return s.close()
	})
	if err != nil {
		return e.violation(byCalls, s.history, "while the workload ran", err)
	}
	for _, b := range s.current.batches {
		if b.Decoded != 0 {
			r.frames.Add(1)
		}
	}
	if v := e.crash(s, "", false); v != nil {
		return v
	}
	if v := e.corrupt(s); v != nil {
		return v
	}
	r.workloads.Add(1)
	return nil
}

// enumeration enumerates the crashes of one workload.
type enumeration struct {
	*run
	cfg      *config
	workload uint64
	rng      *rand.Rand
}

func (e *enumeration) violation(check string, h history, where string, err error) *violation {
	v := &violation{seed: e.seed, workload: e.workload, check: check, where: where, err: err}
	for _, s := range h {
		v.calls = append(v.calls, fmt.Sprintf("%4d %s", s.op, s.what))
	}
	return v
}

// crash checks the states that a crash after each filesystem operation of s can leave. isRecrash is true if s itself
// began from a crash state.
func (e *enumeration) crash(s *session, where string, isRecrash bool) *violation {
	checked := map[[2]uint64]bool{} // keyed by the state's hash and the step of the history
	for op := range s.mem.Ops() + 1 {
		if e.onlyOp >= 0 && !isRecrash && op != e.onlyOp {
			continue
		}
		n := s.history.at(op)
		checkState := func(fs *memfs.FS, how string) *violation {
			sum := fs.Sum(e.hash)
			if checked[[2]uint64{sum, uint64(n)}] {
				return nil
			}
			checked[[2]uint64{sum, uint64(n)}] = true
			if e.seen.add(sum) {
				e.states.Add(1)
			}
			e.checked.Add(1)
			at := fmt.Sprintf("%s%s after operation %d (%s)", where, how, op, s.history[n].what)
			return e.check(fs, s.history[n].expectation, s.history, at, isRecrash)
		}
		if v := checkState(s.mem.KillAt(op), "kill"); v != nil {
			return v
		}
		ordered, random := e.ordered, e.random
		if isRecrash {
			ordered, random = 0, e.recrashStates
		}
		var every memfs.Every
		more := true
		for i := 0; i < ordered && more; i++ {
			more = every.Next()
			if more {
				if v := checkState(s.mem.CrashWith(op, &every), fmt.Sprintf("power loss %d", i)); v != nil {
					return v
				}
			}
		}
		for i := 0; i < random && more; i++ {
			if v := checkState(s.mem.CrashWith(op, memfs.Random(e.rng.Uint64())), fmt.Sprintf("power loss at random, %d,", i)); v != nil {
				return v
			}
		}
		if e.isDone() {
			return nil
		}
	}
	return nil
}

// check recovers the log from a crash state and checks that it is usable. Sometimes it crashes that recovery as well.
func (e *enumeration) check(fs *memfs.FS, want expectation, h history, where string, isRecrash bool) *violation {
	recrash := !isRecrash && e.rng.IntN(e.recrashOneIn) == 0
	if recrash {
		fs.Record()
	}
	s := newSession(e.cfg, fs, rand.New(rand.NewPCG(e.rng.Uint64(), 0)))
	s.crashedInRepair = want.corrupted
	err := s.protect(func() error {
		if err := s.open(want); err != nil {
			return err
		}
		if !recrash {
			if err := s.checkUsable(); err != nil {
				return err
			}
			return s.close()
		}
		for range 1 + e.rng.IntN(3) {
			if err := s.randomCall(); err != nil {
				return err
			}
		}
		return s.close()
	})
	if err != nil {
		return e.violation(byCrash, h, where, err)
	}
	if !recrash {
		return nil
	}
	return e.crash(s, where+"; then ", true)
}

func (v *violation) report() string {
	var b strings.Builder
	fmt.Fprintf(&b, "VIOLATION (%s), seed %d, workload %d\n  %s\n  %v\ncalls, by their first operation:\n", v.check, v.seed, v.workload, v.where, v.err)
	for _, c := range v.calls {
		fmt.Fprintf(&b, "  %s\n", c)
	}
	return b.String()
}
