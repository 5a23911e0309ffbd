package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// Eight processes share a queue, and eight compete for a cursor. They are killed at random moments, and the
// leader every few seconds. Each input gets one output in each of two topics.
func TestLongEachInputHasOneOutput(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	o := startConsumerWorld(t)
	roles := []string{"queue", "cursor"} // each role reads the topic with the same name
	o.createTopics(slices.Concat(roles, outputTopics("queue"), outputTopics("cursor"))...)
	o.createQueue("queue", consumerName, false)
	ctx, stop := context.WithCancel(o.ctx)
	var killers errgroup.Group
	defer func() { stop(); _ = killers.Wait() }()
	workers, kills := make([]*harness.Process, 16), make([]int, 16)
	for i := range workers {
		p := o.consumerProcess(roles[i/8], o.Proxy[i%2], roles[i/8], []string{"", fmt.Sprint(i)}[i/2%2])
		workers[i] = p
		require.NoError(t, p.Start())
		o.logs(p, "started")
	}
	// One worker at a time is starting, so a slow machine gets fewer kills and still some work done.
	killers.Go(func() (err error) {
		for err == nil && ctx.Err() == nil {
			harness.Sleep(ctx, rand.N(100*time.Millisecond))
			i := rand.IntN(len(workers))
			kills[i]++
			err = errors.Join(workers[i].Kill(), workers[i].Start(), harness.Until(o.ctx, func() error {
				if text, err := os.ReadFile(workers[i].Log); strings.Count(string(text), "started") <= kills[i] {
					return errors.Join(err, errors.New("the worker has not started yet"))
				}
				return nil
			}))
		}
		return err
	})

	const rounds = 5
	perRound := map[string]int{"queue": 400, "cursor": 120}
	for round := range rounds {
		for topic, n := range perRound {
			o.fill(topic, round*n, (round+1)*n)
		}
		for topic, n := range perRound {
			// The leader dies in the middle of the work.
			_, err := harness.ReadTo(o.ctx, harness.InTopic(o.naive(), outputTopics(topic)[0]), 0, uint64(round*n+n/10))
			require.NoError(t, err)
		}
		o.failOver()
	}
	stop()
	require.NoError(t, killers.Wait())

	for i, topic := range roles {
		o.until(topic+" has no lag", func() error { return o.checkNoLag(topic, 1) })
		left := o.values(outputTopics(topic)[0])
		require.Equal(t, left, o.values(outputTopics(topic)[1]))
		if topic == "queue" {
			slices.Sort(left)
		}
		require.Equal(t, o.values(topic), left, topic)
		var text string
		for _, p := range workers[8*i:][:8] {
			text += o.outputOf(p)
		}
		late := strings.Count(text, "late\n")
		t.Logf("%s: %d inputs, %d second outputs refused, %d errors, kills %v", topic, len(left), late, strings.Count(text, "error:"), kills[8*i:][:8])
		require.Positive(t, late, "no two workers had the same input")
	}
}

// Four consumers are killed a thousand times in all. Each handles every record in order, and never repeats one that it
// has committed.
func TestLongKilledConsumerMissesNothing(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	o := startConsumerWorld(t)
	topics := []string{"orders", "audit", "payments", "clicks"}
	o.createTopics(topics...)
	var consumers sync.WaitGroup
	for i, topic := range topics {
		consumers.Go(func() {
			t.Run(topic, func(t *testing.T) { consumerWorld{o.in(t), o.topics}.killConsumer(topic, 250, i == 0) })
		})
	}
	consumers.Wait()
}

// killConsumer starts and kills the consumer of a topic repeatedly. withFailover also kills the leader halfway.
func (o consumerWorld) killConsumer(topic string, kills int, withFailover bool) {
	t := o.t
	programs := []*harness.Process{o.consumerProcess("print", o.Proxy[0], topic, ""), o.consumerProcess("print", o.Proxy[1], topic, "")}
	var filled, handled, committed, repeats int // the next offset to produce, to handle and to commit; a count of repeats
	var runs []func() []string                  // the next process starts while one consumes
	for attempt := range kills {
		for len(runs) < min(attempt+2, kills) {
			runs = append(runs, o.prepareRun(programs[len(runs)%2]))
		}
		if filled < handled+100 {
			o.fill(topic, filled, filled+500)
			filled += 500
		}
		if withFailover && attempt == kills/2 {
			o.failOver()
		}
		lines := runs[attempt]()
		require.NotEmpty(t, lines, "run %d: %v", attempt, context.Cause(o.ctx))
		for _, line := range lines {
			var what string
			var offset int
			switch _, err := fmt.Sscan(line, &what, &offset); {
			case err != nil:
				t.Logf("run %d: %s", attempt, line)
			case what == "committed":
				committed = offset + 1
			case offset == handled:
				handled++
			default:
				repeats++
				require.Less(t, offset, handled, "run %d has skipped a record", attempt)
				require.GreaterOrEqual(t, offset, committed, "run %d got a committed record", attempt)
			}
		}
	}
	t.Logf("%d kills: %d records handled, %d of them again", kills, handled, repeats)
	require.Greater(t, handled, kills/10)
	require.Positive(t, committed)
}

// prepareRun starts the program of p. The returned function lets the program consume, kills it at a random moment
// after its first line of output, and returns all its lines.
func (o consumerWorld) prepareRun(p *harness.Process) (run func() []string) {
	cmd := exec.CommandContext(o.ctx, p.Path, p.Args...)
	in, err := cmd.StdinPipe()
	require.NoError(o.t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(o.t, err)
	require.NoError(o.t, cmd.Start())
	return func() (lines []string) {
		kill := time.AfterFunc(waitTimeout, func() { _ = cmd.Process.Kill() })
		require.NoError(o.t, in.Close())
		for s := bufio.NewScanner(out); s.Scan(); {
			lines = append(lines, s.Text())
			if len(lines) == 1 {
				kill.Reset(rand.N(8 * time.Millisecond))
			}
		}
		require.EqualError(o.t, cmd.Wait(), "signal: killed")
		return lines
	}
}
