package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

func TestInterleaveRotatesTheFirstContender(t *testing.T) {
	b := bench{rounds: 3, time: 4 * time.Second}
	var order string
	var took []time.Duration
	var contenders []contender
	for _, name := range []string{"a", "b", "c"} {
		contenders = append(contenders, contender{name: name, measure: func(d time.Duration) figures {
			order, took = order+name, append(took, d)
			return figures{{"turn", float64(len(order))}}
		}})
	}
	contenders[0].versus = []string{"c", "absent"}
	want := []row{turns("a", 4, 9, 11), turns("b", 5, 7, 12), turns("c", 6, 8, 10), turns("a ÷ c", 4.0/6, 9.0/8, 11.0/10)}
	require.Equal(t, want, b.interleave(t.Context(), contenders))
	require.Equal(t, "abc"+"abc"+"bca"+"cab", order)
	require.Equal(t, append(slices.Repeat([]time.Duration{warmUp}, 3), slices.Repeat([]time.Duration{b.time}, 9)...), took)

	contenders[1].measure = func(time.Duration) figures { return must(figures{}, io.EOF) }
	require.EqualError(t, b.scope("unary", func() { b.interleave(t.Context(), contenders) }), "unary: b: EOF")
}

func turns(name string, values ...float64) row {
	r := row{name: name}
	for _, v := range values {
		r.rounds = append(r.rounds, figures{{"turn", v}})
	}
	return r
}

func Example_mediansAndRatios() {
	a, b := turns("a", 9e6, 1e6, 3_456_789), turns("b", 3e6, 5e5, 4e6)
	printTable("title", a, b, a.dividedBy(b), once("c", figures{{"ms", 12.34}}))
	// Output:
	// | title | turn      | ms   |
	// | ---   | ---       | ---  |
	// | a     | 3,460,000 | –    |
	// | b     | 3,000,000 | –    |
	// | a ÷ b | 2.00      | –    |
	// | c     | –         | 12.3 |
}

func TestClosedLoopCountsCalls(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		r, err := closedLoop(t.Context(), 4, time.Second, func(_ context.Context, worker int) error {
			time.Sleep(100 * time.Millisecond)
			if worker == 3 {
				time.Sleep(100 * time.Millisecond)
			}
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, 3*10+5, r.records)
		require.Equal(t, figures{{"records/s", 35}, {p50, 100}, {"p99 ms", 200}}, r.figures())
	})
}

func TestClosedLoopFailsWithTheFirstError(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		broken := errors.New("broken")
		begun := time.Now()
		_, err := closedLoop(t.Context(), 2, time.Hour, func(ctx context.Context, worker int) error {
			if worker == 1 {
				time.Sleep(time.Second)
				return broken
			}
			<-ctx.Done()
			return ctx.Err()
		})
		require.ErrorIs(t, err, broken)
		require.Equal(t, time.Second, time.Since(begun), "the error cancels the other worker")
	})
}

func TestCallsFailWhenTheLogDiffers(t *testing.T) {
	for want, spoil := range map[string]func(*target){
		"the log grew by 0":             func(t *target) { t.next = func(context.Context) (uint64, error) { return 0, nil } },
		"differs from the acknowledged": func(t *target) { t.get = func(context.Context, int, uint64) ([]byte, error) { return nil, nil } },
	} {
		testutil.Bubble(t, func(t *testing.T) {
			var stored [][]byte
			fake := target{
				nodes: []*harness.Process{nil},
				next:  func(context.Context) (uint64, error) { return uint64(len(stored)), nil },
				get:   func(_ context.Context, _ int, offset uint64) ([]byte, error) { return stored[offset], nil },
				write: func(_ context.Context, _ int, record []byte) (uint64, error) {
					time.Sleep(time.Second)
					stored = append(stored, slices.Clone(record))
					return uint64(len(stored) - 1), nil
				},
			}
			run := func() { calls(1, small).run(t.Context(), fake, time.Minute) }
			require.NoError(t, new(bench).scope("sound", run))
			spoil(&fake)
			require.ErrorContains(t, new(bench).scope("spoiled", run), want)
		})
	}
}

func TestScopeCleansUpAfterAFailure(t *testing.T) {
	var b bench
	err := b.scope("scope", func() {
		b.cleanup(func() error { return errors.New("cleanup") })
		<-b.background(t.Context(), 1, func(context.Context, int) error { return errors.New("background") }).Done()
		check(errors.New("check"))
	})
	require.EqualError(t, err, "scope: check\nbackground\ncleanup")
}

func TestOnlyPicksScenarios(t *testing.T) {
	b, err := parse([]string{"proxy", "-only", "old,unary"})
	require.NoError(t, err)
	require.Equal(t, []string{"old", "unary"}, []string{b.scenarios[0].name, b.scenarios[1].name})
	_, err = parse([]string{"proxy", "-only", "unary,c"})
	require.ErrorContains(t, err, `"c"`)
}

func TestTargetsBelongToTheSuite(t *testing.T) {
	b, err := parse([]string{"kafka", "-targets", "kafka,listener"})
	require.NoError(t, err)
	require.Equal(t, []string{listener, kafka}, b.systemNames())
	_, err = parse([]string{"kafka", "-targets", "nginx"})
	require.ErrorContains(t, err, `"nginx" is not one of logproxy, listener, kafka-fsync, kafka, limit`)
}

func TestKindsReplaceThoseOfAScenario(t *testing.T) {
	b, err := parse([]string{"speed"})
	require.NoError(t, err)
	require.Equal(t, []work.Kind{work.JSON}, b.kindsOr(work.JSON))
	b, err = parse([]string{"speed", "-kinds", "random,mixed"})
	require.NoError(t, err)
	require.Equal(t, []work.Kind{work.Random, work.Mixed}, b.kindsOr(work.JSON))
	_, err = parse([]string{"speed", "-kinds", "xml"})
	require.ErrorContains(t, err, `-kinds: "xml" is not one of json, mixed, random`)
}

func TestKeptCleanupsOutlastTheirScenario(t *testing.T) {
	b := bench{scenarios: []scenario{
		{"first", func(_ context.Context, b *bench) {
			b.keep(func() { b.cleanup(func() error { return errors.New("kept") }) })
		}},
		{"second", func(context.Context, *bench) { check(io.EOF) }},
	}}
	require.EqualError(t, b.run(), "second: EOF\nkept")
}

func TestRangeFollowsTheFirstFigure(t *testing.T) {
	r := row{rounds: []figures{{{"rate", 3}, {"noise", 9}, {"ms", 7}}, {{"rate", 1}}, {{"rate", 5}}}}
	require.Equal(t, figures{{"rate", 3}, {"lowest", 1}, {"highest", 5}, {"ms", 7}}, r.without("noise").withRange().rounds[0])
}
