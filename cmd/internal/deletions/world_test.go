package deletions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

const (
	// checkInterval is the longest sleep between two checks.
	checkInterval = 8 * time.Second
	callTimeout   = 30 * time.Second
)

// world is one seed's cluster and model.
type world struct {
	model
	t       *testing.T
	seed    uint64
	rand    *rand.Rand
	cluster *cluster
	steps   []string
	counts  map[string]int // of the kinds of deletions, the changes of each setting, and the calls

	caller    string // the principal that makes the calls
	isRefused bool   // whether the last call was

	term       uint64
	checkedAt  time.Time
	equalSince time.Time // since when one leader could have applied all blocks
}

func newWorld(t *testing.T, seed uint64, voters, format int, counts map[string]int) *world {
	m := model{topics: map[string]*topic{}, backups: map[string]*savedTopic{}, erasedAt: map[string]time.Time{}, groups: map[string]*group{}}
	w := &world{model: m, t: t, seed: seed, rand: rand.New(rand.NewPCG(seed, 0)), counts: counts, caller: admin}
	t.Cleanup(w.report)
	w.cluster = startCluster(t, voters, format)
	for _, n := range w.cluster.nodes {
		w.voters = append(w.voters, n.voter)
	}
	w.check()
	return w
}

func pick[T any](w *world, from ...T) T { return from[w.rand.IntN(len(from))] }

func (w *world) oneIn(n int) bool { return w.rand.IntN(n) == 0 }

func (w *world) logf(format string, args ...any) { w.steps = append(w.steps, stamped(format, args...)) }

func (w *world) violation(kind, format string, args ...any) {
	w.t.Helper()
	w.t.Fatal(stamped("VIOLATION (%s): %s", kind, fmt.Sprintf(format, args...)))
}

// report explains a failure. Goroutines and Raft's timers do not follow the seed, so it may not repeat.
func (w *world) report() {
	if !w.t.Failed() || w.cluster == nil {
		return
	}
	w.t.Logf("the steps:\n%s", strings.Join(w.steps, "\n"))
	for _, v := range w.voters {
		w.t.Logf("%s has retain %+v and the blocks %+v", v.file.Name, v.file.Retain, v.file.Declared)
	}
	lines := slices.Collect(strings.Lines(w.cluster.log.String()))
	w.t.Logf("the end of the nodes' log:\n%s", strings.Join(lines[max(0, len(lines)-100):], ""))
	w.t.Logf("seed %d has failed; repeat it with: make test-deletions DELETIONS_FROM=%[1]d DELETIONS_SEEDS=1", w.seed)
}

func (w *world) countDeletion(c cause) { w.counts["deletion by "+string(c)]++ }

func (w *world) countIf(name string, isSeen bool) {
	if isSeen {
		w.counts[name]++
	}
}

func (w *world) countChanges(kind string, from, to any) {
	for _, field := range differences(from, to) {
		w.counts["change of "+kind+" "+field]++
	}
}

// call makes a call to the leader, and then checks the cluster. If the call succeeds, effect changes the model. So a refused
// call must change nothing.
func (w *world) call(name, details string, send func(context.Context, *client.Client) error, effect func()) {
	ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
	defer cancel()
	w.logf("%s %s", name, details)
	err := w.cluster.callAs(ctx, w.caller, send)
	w.allowDeletions()
	w.isRefused = err != nil
	switch {
	case err == nil:
		w.counts["call "+name]++
		effect()
	case apierr.ReasonOf(err) == apierr.ReasonAppendOnly && slices.Contains(forbiddenCalls, name):
		w.counts["protection from "+name]++
		w.logf("  refused: %v", err)
	case isRefusal(err), w.caller == stranger && status.Code(err) == codes.PermissionDenied:
		w.counts["refusal of "+name]++
		w.logf("  refused: %v", err)
	default:
		w.violation("call failed", "%s %s: %v", name, details, err)
	}
	w.check()
}

var errExpected = errors.New("as expected")

// expect turns an error with that reason into a refusal.
func expect(err error, reason apierr.Reason) error {
	if apierr.ReasonOf(err) == reason {
		return fmt.Errorf("%w: %w", errExpected, err)
	}
	return err
}

func isRefusal(err error) bool {
	if apierr.ReasonOf(err) == apierr.ReasonAppendOnly {
		return false // see forbiddenCalls
	}
	if strings.Contains(err.Error(), "is too old") {
		return false // every such call would be refused, and the model would test nothing
	}
	refusals := []codes.Code{codes.InvalidArgument, codes.FailedPrecondition, codes.ResourceExhausted, codes.OutOfRange, codes.AlreadyExists}
	return slices.Contains(refusals, status.Code(err)) || apierr.ReasonOf(err) == apierr.ReasonOverloaded || errors.Is(err, errExpected)
}

// sleep lets time pass. It ends between the whole seconds, at which nodes do their periodic work.
func (w *world) sleep(d time.Duration) {
	w.logf("sleep %v", d)
	end := time.Now().Add(d).Truncate(time.Second).Add(time.Second / 3)
	for pause := reportDelay; time.Now().Before(end); pause = checkInterval {
		time.Sleep(min(pause, time.Until(end)))
		w.check()
	}
}

// sleepUnchecked is sleep with only one check, at its end.
func (w *world) sleepUnchecked(d time.Duration) {
	w.logf("sleep %v", d)
	time.Sleep(d)
	w.check()
}
