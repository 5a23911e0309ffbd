// Command crash generates every state in which a crash could leave a commit log or a raft store, as far as time
// allows, and checks each against a naive model.
//
// Workloads are random, by seed. They consist of appends, truncations, rolls, retention, resets and installed
// checkpoints, checkpoints, votes, publishing and rewinding of the offset index, full and failing disks, and
// reopening. Odd workloads use a whole store, even ones only a log. Most begin to use five topics at some
// entry, and then publish some compressed batches.
//
// Each workload is crashed after every filesystem operation, by a kill and by power loss. The command tries every
// power loss that memfs knows while there are few, and random ones beyond that. The remaining state must open,
// hold the acknowledged data and nothing else, be the same when opened again, and stay usable. Some states are
// crashed again, after every operation of their recovery and of the calls that follow it.
//
// A state counts once, whichever operation led to it. It is identified by a 64-bit hash of all names and bytes
// of the filesystem, synced or not.
package main

import (
	"context"
	"flag"
	"fmt"
	"hash/maphash"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

func main() { os.Exit(program(os.Args[1:], os.Stdout, os.Stderr)) }

type options struct {
	seed, first uint64
	workloads   int64
	states      int64
	limit       time.Duration
	procs       int
	op          int
	plant       string
	brief       bool
}

func program(args []string, stdout, stderr io.Writer) int {
	var o options
	flags := flag.NewFlagSet("crash", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.Uint64Var(&o.seed, "seed", uint64(time.Now().UnixNano())%1e6, "seed of all workloads")
	flags.Uint64Var(&o.first, "first", 0, "number of the first workload")
	flags.Int64Var(&o.workloads, "workloads", 0, "stop after this many workloads (0: no limit)")
	flags.Int64Var(&o.states, "states", 2_000_000, "stop after this many states")
	flags.DurationVar(&o.limit, "for", 0, "stop after this duration (0: no limit)")
	flags.IntVar(&o.procs, "procs", runtime.NumCPU(), "number of concurrent workloads")
	flags.IntVar(&o.op, "op", -1, "crash after this operation only")
	flags.StringVar(&o.plant, "plant", "", "plant a bug, by name; \"list\" lists them")
	flags.BoolVar(&o.brief, "brief", false, "crash each workload in fewer ways")
	if err := flags.Parse(args); err != nil {
		return 2
	}
	if o.plant == "list" {
		for _, b := range bugs() {
			fmt.Fprintf(stdout, "%-28s %s\n", b.name, b.description)
		}
		return 0
	}
	depth := defaultLimits
	if o.brief {
		depth = briefLimits
	}
	r := &run{limits: depth, seed: o.seed, want: o.states, onlyOp: o.op, hash: maphash.MakeSeed()}
	if o.plant != "" {
		b, ok := findBug(o.plant)
		if !ok {
			fmt.Fprintf(stderr, "no bug is called %q\n", o.plant)
			return 2
		}
		r.newHook = b.newHook
	}
	ctx := context.Background()
	if o.limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.limit)
		defer cancel()
	}
	debug.SetGCPercent(400) // a state is garbage as soon as it was checked
	fmt.Fprintf(stderr, "seed %d, %d at once\n", o.seed, o.procs)
	v := r.runWorkloads(ctx, o, stderr)
	if v != nil {
		fmt.Fprint(stderr, v.report())
		extraFlags := ""
		if o.brief {
			extraFlags += " -brief"
		}
		if o.plant != "" {
			extraFlags += " -plant '" + o.plant + "'"
		}
		fmt.Fprintf(stderr, "again: go run ./test/crash -seed %d -first %d -workloads 1%s\n", v.seed, v.workload, extraFlags)
		fmt.Fprintf(stdout, "%d crash states checked, 1 violation\n", r.states.Load())
		return 1
	}
	fmt.Fprintf(stdout, "%d crash states checked, 0 violations\n", r.states.Load())
	return 0
}

// How much of each workload is enumerated.
var (
	defaultLimits = limits{calls: 24, ordered: 24, random: 10, recrashOneIn: 40, recrashStates: 2}
	briefLimits   = limits{calls: 24, ordered: 4, random: 4, recrashOneIn: 40, recrashStates: 1}
)

// runWorkloads runs workloads until it has done enough or finds a violation.
func (r *run) runWorkloads(ctx context.Context, o options, progress io.Writer) *violation {
	var (
		next  atomic.Uint64
		found atomic.Pointer[violation]
		wg    sync.WaitGroup
	)
	finished := make(chan struct{}) // closed when all workers are done
	for range o.procs {
		wg.Go(func() {
			for !r.isDone() && ctx.Err() == nil {
				n := next.Add(1) - 1
				if o.workloads > 0 && n >= uint64(o.workloads) {
					return
				}
				if v := r.workload(o.first + n); v != nil {
					found.CompareAndSwap(nil, v)
					r.stopped.Store(true)
				}
			}
		})
	}
	go func() { // ends with the workers
		wg.Wait()
		close(finished)
	}()
	began := time.Now()
	tick := time.NewTicker(5 * time.Second)
	defer tick.Stop()
	for {
		select {
		case <-finished:
			r.progress(progress, began)
			return found.Load()
		case <-ctx.Done():
			r.stopped.Store(true)
			<-finished
			r.progress(progress, began)
			return found.Load()
		case <-tick.C:
			r.progress(progress, began)
		}
	}
}

func (r *run) progress(w io.Writer, began time.Time) {
	took := time.Since(began).Seconds()
	fmt.Fprintf(w, "%6.0f s: %d states (%.0f/s), opened %d, %d workloads, %d compressed batches, %d damaged disks\n",
		took, r.states.Load(), float64(r.states.Load())/took, r.checked.Load(), r.workloads.Load(), r.frames.Load(), r.corrupted.Load())
}
