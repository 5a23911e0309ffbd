package sim

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// simLength is how long the faults of one seed last, in virtual time.
const simLength = 10 * time.Minute

// TestSimulation runs the simulator for some virtual minutes, and checks Raft's safety properties and logd's
// promises at every step. "make test-sim" runs many more, and "make test-sim SIM_SEED=n" repeats one seed.
func TestSimulation(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			opt := simOptions{seed: seed, oldLogs: beginsOnOldLogs(seed), length: time.Minute, consumers: true, keys: seed == 1, maxAppendBytes: appendBytesOf(seed)}
			opt.compression = seed%2 == 1
			opt.transactions = seed >= 2
			res := simulate(t, opt)
			t.Logf("%v virtual; %s", res.virtual.Round(time.Second), res.counts)
			res.require(t, seed)
		})
	}
}

// appendBytesOf limits requests, for two seeds in five, to so few bytes that followers catch up through streams.
func appendBytesOf(seed uint64) int { return int(seed%5%2) * 2048 }

func (r simResult) require(t *testing.T, seed uint64) {
	if r.found != nil {
		t.Fatal(r.report(seed))
	}
}

// report describes a violation, with the events before it and the path of the whole trace.
func (r simResult) report(seed uint64) string {
	return fmt.Sprintf("%s\nseed %d, %v\ntrace: %s", r.tail, seed, r.found, r.trace)
}

func (c counts) String() string {
	var parts []string
	v := reflect.ValueOf(c)
	for i := range v.NumField() {
		if n := v.Field(i).Int(); n > 0 {
			parts = append(parts, fmt.Sprintf("%s %d", strings.ToLower(v.Type().Field(i).Name), n))
		}
	}
	return strings.Join(parts, ", ")
}

func (c *counts) add(d counts) {
	v, o := reflect.ValueOf(c).Elem(), reflect.ValueOf(d)
	for i := range v.NumField() {
		v.Field(i).SetInt(v.Field(i).Int() + o.Field(i).Int())
	}
}

// simLine is a child process's report that it has begun or finished a seed.
type simLine struct {
	Seed      uint64
	Trace     string // the path of the trace of an unfinished seed
	Done      bool
	Virtual   time.Duration
	Counts    counts
	Violation string
}

const simPrefix = "simulated "

func env(t *testing.T, name string, fallback float64) float64 {
	s := os.Getenv(name)
	if s == "" {
		return fallback
	}
	v, err := strconv.ParseFloat(s, 64)
	require.NoError(t, err, name)
	return v
}

// TestSim implements "make test-sim". It runs seeds from SIM_FROM on, each in a process and one on each core, until SIM_SEEDS seeds
// or SIM_HOURS virtual hours are done, or SIM_FOR seconds have passed. With SIM_SEED it runs that seed SIM_TRIES times,
// because a seed repeats the faults but not the scheduling of goroutines.
func TestSim(t *testing.T) {
	hours, seconds := env(t, "SIM_HOURS", 0), env(t, "SIM_FOR", 0)
	seeds := int(env(t, "SIM_SEEDS", 0))
	seedText := os.Getenv("SIM_SEED")
	isSingleSeed := seedText != ""
	hasEnd := hours > 0 || seconds > 0 || seeds > 0
	if !hasEnd && !isSingleSeed {
		t.Skip("set SIM_SEEDS, SIM_HOURS, SIM_FOR or SIM_SEED; see make test-sim")
	}
	s := &simRun{
		t: t, begin: time.Now(), hours: hours, until: time.Duration(seconds * float64(time.Second)),
		from: uint64(env(t, "SIM_FROM", 1)), step: 1, maxSeeds: seeds,
	}
	if isSingleSeed {
		seed, err := strconv.ParseUint(seedText, 10, 64)
		require.NoError(t, err)
		if os.Getenv("SIM_CHILD") != "" {
			simulateInChild(t, seed)
			return
		}
		s.from, s.step, s.maxSeeds = seed, 0, int(env(t, "SIM_TRIES", 10))
	}
	s.run(int(env(t, "SIM_PROCS", float64(runtime.NumCPU()))))
}

func TestEachSeedRunsOnce(t *testing.T) {
	s := &simRun{from: 700, step: 1, maxSeeds: 3}
	var seeds []uint64
	for seed, ok := s.nextSeed(); ok; seed, ok = s.nextSeed() {
		seeds = append(seeds, seed)
	}
	require.Equal(t, []uint64{700, 701, 702}, seeds)
}

// simulateInChild runs a seed in a child process of "make test-sim".
func simulateInChild(t *testing.T, seed uint64) {
	out := json.NewEncoder(prefixWriter{os.Stdout})
	trace := newTraceFile(t, seed)
	require.NoError(t, out.Encode(simLine{Seed: seed, Trace: trace.Name()}))
	// Every third seed is about nodes that come back on older disks, every twelfth about stalled leaders, half as
	// many about slow ones, and some of the others about busy queues. Two in eleven are about packs instead, one of them with a bucket.
	// About half have keys, and about half have partitions. About a third have compression, and as many transactions.
	opt := simOptions{seed: seed, trace: trace, length: simLength, packs: seed%11 >= 9, consumers: true, maxAppendBytes: appendBytesOf(seed)}
	if !opt.packs {
		opt.rollbacks, opt.stalls, opt.failovers = seed%3 == 0, seed%12 == 5, seed%7 == 1
		opt.slowNodes = seed%24 == 11
	}
	opt.keys = seed%13%2 == 1
	opt.partitions = seed%19%2 == 1
	opt.compression = seed%23%2 == 1 && !opt.rollbacks && !opt.stalls && !opt.slowNodes
	opt.transactions = seed%29%2 == 1 && !opt.rollbacks && !opt.stalls && !opt.slowNodes
	opt.oldLogs = beginsOnOldLogs(seed)
	opt.bucket = seed%11 == 10
	opt.readReplica = seed%43%4 == 1
	// One in 41 has crowded queues instead, and half of those without partitions and transactions have gaps.
	if seed%41 == 40 {
		opt = simOptions{seed: seed, trace: trace, length: simLength, consumers: true, crowded: true}
	}
	opt.gaps = seed%37%2 == 1 && !opt.partitions && !opt.transactions
	res := simulate(t, opt)
	line := simLine{Seed: seed, Done: true, Virtual: res.virtual, Counts: res.counts}
	if res.found != nil {
		line.Violation = res.report(seed)
	}
	require.NoError(t, out.Encode(line))
}

type prefixWriter struct{ f *os.File }

func (p prefixWriter) Write(b []byte) (int, error) {
	if _, err := p.f.Write(append([]byte(simPrefix), b...)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// simRun is the parent of the processes of make test-sim.
type simRun struct {
	t     *testing.T
	begin time.Time
	hours float64
	until time.Duration

	from, step uint64
	maxSeeds   int                // 0: any number
	cancel     context.CancelFunc // kills the processes

	mu      sync.Mutex
	begun   int // seeds
	virtual time.Duration
	seeds   int
	counts  counts
	failure string // the first violation, or a process that broke down
	stopped bool
}

// nextSeed gives a seed to whichever core is free, because some seeds take thirty times as long as others.
func (s *simRun) nextSeed() (seed uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped || s.maxSeeds > 0 && s.begun == s.maxSeeds {
		return 0, false
	}
	seed = s.from + uint64(s.begun)*s.step
	s.begun++
	return seed, true
}

// runChild runs a seed in a process of its own.
func (s *simRun) runChild(ctx context.Context, seed uint64) {
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run", "^TestSim$", "-test.timeout", "0")
	cmd.Env = append(os.Environ(), "SIM_CHILD=1", fmt.Sprint("SIM_SEED=", seed), "GOMAXPROCS=1", "GOGC=400")
	var stderr tailBuffer
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		s.end(fmt.Sprintf("seed %d: start its process: %v", seed, err))
		return
	}
	last, rest := s.follow(bufio.NewReaderSize(stdout, 1<<20))
	err = cmd.Wait()
	if err == nil {
		return
	}
	isCause := s.end(fmt.Sprintf("%s\n%s\nseed %d: the process that ran it: %v\ntrace: %s", rest, stderr.String(), seed, err, last.Trace))
	if !isCause && last.Trace != "" {
		_ = os.Remove(last.Trace) // the end of the run has interrupted the seed; a leftover does no harm
	}
}

func (s *simRun) run(procs int) {
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	s.cancel = cancel
	var wg sync.WaitGroup
	for range procs {
		wg.Go(func() {
			for seed, ok := s.nextSeed(); ok; seed, ok = s.nextSeed() {
				s.runChild(ctx, seed)
			}
		})
	}
	done := make(chan struct{})
	go func() { wg.Wait(); close(done) }()
	ticks := time.NewTicker(5 * time.Second)
	defer ticks.Stop()
	for running := true; running; {
		select {
		case <-done:
			running = false
		case <-ticks.C:
			fmt.Fprintln(os.Stderr, s.progress())
		}
		s.mu.Lock()
		enough := s.hours > 0 && s.virtual.Hours() >= s.hours || s.until > 0 && time.Since(s.begin) >= s.until
		s.mu.Unlock()
		if enough {
			s.end("")
		}
	}
	s.mu.Lock()
	failure, violations := s.failure, 0
	s.mu.Unlock()
	if failure != "" {
		violations = 1
		fmt.Fprintln(os.Stderr, failure)
	}
	p := s.progress()
	fmt.Fprintf(os.Stderr, "%s\nsim: %.1f virtual hours, %d seeds, %d violations (%.1f virtual hours/minute)\n",
		p, s.virtual.Hours(), s.seeds, violations, s.virtual.Hours()/time.Since(s.begin).Minutes())
	if failure != "" {
		s.t.Fail()
	}
}

// follow reads a child process's output to its end.
func (s *simRun) follow(r *bufio.Reader) (last simLine, rest string) {
	var other tailBuffer
	for {
		text, err := r.ReadString('\n')
		var line simLine
		if js, ok := strings.CutPrefix(text, simPrefix); ok && json.Unmarshal([]byte(js), &line) == nil {
			last = line
			s.mu.Lock()
			if line.Done {
				s.seeds++
				s.virtual += line.Virtual
				s.counts.add(line.Counts)
			}
			s.mu.Unlock()
			if line.Violation != "" {
				s.end(fmt.Sprintf("%s\nagain: make test-sim SIM_SEED=%d", line.Violation, line.Seed))
			}
		} else if text != "" {
			_, _ = other.Write([]byte(text))
		}
		if err != nil {
			return last, other.String()
		}
	}
}

// end stops every process. It takes a description of the failure, or "" if the run is complete.
// Only the first call counts.
func (s *simRun) end(failure string) (isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped {
		return false
	}
	s.stopped, s.failure = true, failure
	s.cancel()
	return true
}

func (s *simRun) progress() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return fmt.Sprintf("%4.0f s: %.2f virtual hours of %d seeds, %.1f a minute; %s", time.Since(s.begin).Seconds(),
		s.virtual.Hours(), s.seeds, s.virtual.Hours()/time.Since(s.begin).Minutes(), s.counts)
}

// tailBuffer keeps the beginning and the end of the bytes written to it.
type tailBuffer struct {
	mu sync.Mutex
	b  []byte
}

func (w *tailBuffer) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.b = append(w.b, b...)
	if len(w.b) > 1<<16 {
		w.b = append(w.b[:1<<13], w.b[len(w.b)-1<<15:]...)
	}
	return len(b), nil
}

func (w *tailBuffer) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return string(bytes.TrimSpace(w.b))
}
