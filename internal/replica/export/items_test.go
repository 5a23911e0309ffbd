package export

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// randomQueue returns a queue whose n jobs are in all states.
func randomQueue(r *rand.Rand, n record.Offset) (entry.Progress, *jobs.Table) {
	config := record.QueueConfig{Lease: time.Second, MaxAttempts: 3, MaxOpen: record.MaxOpen, ByKey: true, Backoff: 1, MaxBackoff: 2, MaxBlocked: 3, DeadAge: 4}
	table, rules := jobs.New(0), jobs.Rules{QueueConfig: config, Quota: jobs.Quota{Limit: 99}, End: n, AnyOrder: true}
	lives := [][]record.Action{{}, {record.Done}, {record.Delay}, {record.Lease}, {record.Lease, record.Fail}, {record.Lease, record.Bury}}
	for offset := range n {
		m := record.Mark{Offset: offset, Attempt: 1, Term: 1, JobChange: record.JobChange{Time: record.Millis(1 + r.IntN(99)), Key: r.Uint64N(2), Reason: "broken"}}
		for _, m.Action = range lives[r.IntN(len(lives))] {
			rules.Letter++
			table.Apply(&m, &rules)
		}
	}
	name := record.Consumer{Topic: "a", Name: "q", Queue: true}
	return entry.Progress{Consumer: name, Next: table.Summary().Next, QueueConfig: config, Dead: 5, Skipped: 6, FirstLetter: 7}, table
}

func writeQueue(t testing.TB, c Consumer, end record.Offset) []byte {
	var b bytes.Buffer
	x, err := NewWriter(&b, NewHeader(someCluster, []Topic{{Name: "a", First: end, Next: end, Config: record.TopicConfig{RetainAge: time.Hour}, ID: 2}, queueTopics[1]}, c))
	require.NoError(t, err)
	require.NoError(t, x.End())
	return b.Bytes()
}

func withJobs(t testing.TB) []byte {
	return writeQueue(t, NewConsumer(randomQueue(rand.New(rand.NewPCG(1, 1)), 12)), 12)
}

func addItems(items [][]byte) (all []Consumer, err error) {
	for _, item := range items {
		all, err = AddItem(all, item)
		if err != nil {
			return nil, err
		}
	}
	return all, Header{Topics: []Topic{{Name: "a", Next: 1 << 20}, {Name: "a.dead"}}, Consumers: all}.checkConsumers()
}

func TestAnExportHasEveryJobBelowItsEnd(t *testing.T) {
	for seed, n := range []record.Offset{0, 1, 9, 30, 30, 30, 3 * jobs.PageRows} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		p, table := randomQueue(r, n)
		planned, err := addItems(slices.Collect(Items(p, table)))
		require.NoError(t, err)
		for _, end := range []record.Offset{0, record.Offset(r.Uint64N(uint64(n) + 1)), planned[0].Pages[0].To, n} {
			h, _, err := Check(bytes.NewReader(writeQueue(t, planned[0], end)))
			require.NoError(t, err)
			want := p
			want.Next = min(p.Next, end)
			require.Equal(t, []Consumer{NewConsumer(want, table)}, h.Consumers, "seed %d, end %d", seed, end)
			require.Equal(t, Topic{Name: "a", First: end, Next: end, Config: record.TopicConfig{RetainAge: time.Hour}, ID: 2}, h.Topics[0])
			first, _ := table.Unfinished(0, end)
			require.Equal(t, first, h.Consumers[0].FirstOpen())
		}
	}
}

func TestAMissingOrRepeatedItemIsNoticed(t *testing.T) {
	items := slices.Collect(Items(randomQueue(rand.New(rand.NewPCG(1, 1)), 3*jobs.PageRows)))
	require.Len(t, items, 4)
	for i := range items {
		_, err := addItems(slices.Concat(items[:i], items[i+1:]))
		require.Error(t, err)
		_, err = addItems(slices.Concat(items[:i+1], items[i:]))
		require.Error(t, err)
	}
}

func TestAnExportKeepsSettledLettersWhereverItEnds(t *testing.T) {
	p, table := randomQueue(rand.New(rand.NewPCG(1, 1)), 12)
	for i := range record.Offset(300) { // more than a page
		table.Settle(i*jobs.BlockLetters + 99)
	}
	for _, end := range []record.Offset{0, 5, 12} {
		h, _, err := Check(bytes.NewReader(writeQueue(t, NewConsumer(p, table), end)))
		require.NoError(t, err)
		require.EqualValues(t, entry.FormatExtended, h.version())
		restored := jobs.New(0)
		for _, page := range h.Consumers[0].Pages {
			restored.Replace(page)
		}
		require.Equal(t, table.SettledSums(), restored.SettledSums())
	}
}
