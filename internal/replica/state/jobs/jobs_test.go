package jobs_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

const end = 40

// randomMark returns a mark that often fits its job. A job's key follows from its offset.
func randomMark(rng *rand.Rand, t *jobs.Table) record.Mark {
	j := t.Get(record.Offset(rng.IntN(end)))
	if first, ok := t.First(jobs.State(rng.IntN(int(jobs.Finished))), 0); ok {
		j = first
	}
	actions := []record.Action{record.Lease, record.Lease, record.Block, record.Delay, record.Fail, record.Action(rng.IntN(int(record.LastAction) + 1))}
	m := record.Mark{Offset: j.Offset, Attempt: j.Attempt(), Term: 1, Action: actions[rng.IntN(len(actions))]}
	if m.Action == record.Adopt { // it may give a key a second lease
		m.Action = record.Release
	}
	m.JobChange = record.JobChange{Key: uint64(j.Offset % 4), Time: record.Millis(rng.IntN(3)), Worker: rng.Uint64N(2), Reason: "why"}
	return m
}

// requireSound compares the table's indexes and counts with a plain walk over its jobs.
func requireSound(t *testing.T, table *jobs.Table, from, to record.Offset) {
	loaded := jobs.New(table.Summary().Next)
	for j := range table.All {
		require.NoError(t, loaded.Load(*j))
		require.Error(t, loaded.Load(*j))
	}
	for b := range table.Settled {
		require.NoError(t, loaded.LoadSettled(*b))
		require.Error(t, loaded.LoadSettled(*b))
	}
	require.Equal(t, loaded.Summary(), table.Summary())
	var byKey [4]jobs.Counts
	var open []record.Offset
	for offset := range record.Offset(end) {
		if j := table.Get(offset); j.State < jobs.Dead {
			byKey[j.Key][j.State]++
			if offset >= from && offset < to {
				open = append(open, offset)
			}
		}
	}
	first, count := table.Unfinished(from, to)
	require.Len(t, open, int(count))
	require.Equal(t, append(open, to)[0], first)
	for _, n := range byKey[1:] {
		holders := n[jobs.Leased] + n[jobs.Ready] + n[jobs.Delayed]
		require.True(t, holders == 1 || holders+n[jobs.Blocked] == 0, "Q2: %v", n)
	}
}

func TestRandomMarksLeaveASoundTable(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(30) {
		rng, table, copied := rand.New(rand.NewPCG(seed, 0)), jobs.New(0), jobs.New(0)
		rules := jobs.Rules{QueueConfig: record.QueueConfig{ByKey: true, MaxOpen: 5}, Quota: jobs.Quota{Limit: 25}, End: end, Budget: 2}
		table.Schedule(10, 14, 5)
		for step := range uint64(200) {
			m, before, clone := randomMark(rng, table), table.Summary(), table.Clone()
			rules.Rows = before.Rows
			rules.Letter++
			v := table.Judge(&m, &rules)
			effect := table.Apply(&m, &rules)
			require.Equal(t, v, effect.Verdict)
			if step >= 8*seed { // as after the switch to format 4
				table.Settle(effect.Settled...)
			}
			if v > jobs.KeyTaken {
				require.Equal(t, before, table.Summary())
			}
			requireSound(t, clone, record.Offset(rng.IntN(end)), record.Offset(rng.IntN(end)))

			next := table.Summary().Next
			for from := record.Offset(0); from < next; from += 8 {
				var p jobs.Page
				require.NoError(t, row.Read(row.Append(nil, new(table.Page(from, min(from+8, next))), (*jobs.Page).Fields), &p, (*jobs.Page).Fields))
				require.NoError(t, p.Check())
				copied.Replace(p)
				require.Equal(t, table.Page(p.From, p.To), copied.Page(p.From, p.To))
			}
		}
		requireSound(t, copied, 0, end)
	}
}

func TestAPageEndsWhenItIsFull(t *testing.T) {
	table := jobs.New(0)
	table.Schedule(100, 5000, 1)
	p := table.Page(50, 5000)
	require.NoError(t, p.Check())
	require.EqualValues(t, 100+jobs.PageRows-1, p.To)
}

func FuzzPage(f *testing.F) {
	table := jobs.New(0)
	table.Schedule(3, 5, 1)
	f.Add(row.Append(nil, new(table.Page(0, 5)), (*jobs.Page).Fields))
	for p := range withSettled(1, 5000).SettledDiff(nil) {
		f.Add(row.Append(nil, &p, (*jobs.Page).Fields))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var p jobs.Page
		if row.Read(b, &p, (*jobs.Page).Fields) == nil && p.Check() == nil {
			target := table.Clone()
			target.Replace(p)
			again := target.Page(p.From, p.To)
			again.Settled = p.Settled
			require.Equal(t, b, row.Append(nil, &again, (*jobs.Page).Fields))
		}
	})
}

func BenchmarkLeaseAndFinish(b *testing.B) {
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	for _, waiting := range []record.Offset{0, 1_000_000} {
		b.Run(fmt.Sprint("waiting=", waiting), func(b *testing.B) {
			before, table := heap(), jobs.New(0)
			table.Schedule(0, waiting, 1)
			used := heap() - before
			rules := jobs.Rules{QueueConfig: record.DefaultQueueConfig(), Quota: jobs.Quota{Limit: 100}, End: math.MaxUint64}
			for offset := waiting; b.Loop(); offset++ {
				for _, a := range [...]record.Action{record.Lease, record.Done} {
					if e := table.Apply(&record.Mark{Offset: offset, Attempt: 1, Term: 1, Action: a}, &rules); e.Verdict != jobs.Accepted {
						b.Fatal(e.Verdict)
					}
				}
			}
			b.ReportMetric(used, "MiB")
		})
	}
}
