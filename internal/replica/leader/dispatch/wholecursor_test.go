package dispatch_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// allReader reads the cursor billing by the bare name of its topic.
type allReader struct {
	*leader
	done string
}

func withAllReader(t *testing.T, test func(t *testing.T, r *allReader)) {
	withLeader(t, func(t *testing.T, l *leader) { test(t, &allReader{leader: l}) })
}

func (r *allReader) growTo(count uint32) {
	change := entry.TopicChange{Op: entry.Update, Name: "orders", Config: record.TopicConfig{Partitions: count}, Fields: record.SetsPartitions}
	require.Equal(r.t, machine.Accepted, r.apply(entry.ChangeTopic(change)).Change)
}

func (r *allReader) add(partition, n int) {
	for range n {
		part := record.Part{Topic: record.RowName("orders", partition), NamesPartition: true, Count: 1, Records: record.AppendToBatch(nil, keyed(""))}
		require.Equal(r.t, machine.Accepted, r.appendPart(part))
	}
}

// read returns the next record like "orders:1@0", or "" if none comes.
func (r *allReader) read() string {
	s, err := r.d.NextOfAll(r.ctx, alice, billing, r.done, time.Minute)
	require.NoError(r.t, err)
	r.done = s.Done.Token()
	if !s.Found {
		return ""
	}
	return fmt.Sprintf("%s@%d", s.Done.Topic, s.Done.Offset-1)
}

func (r *allReader) readErr() error {
	_, err := r.d.NextOfAll(r.ctx, alice, billing, r.done, time.Minute)
	return err
}

func TestACursorServesPartitionsInTurn(t *testing.T) {
	for _, commitsItself := range []bool{false, true} {
		withAllReader(t, func(t *testing.T, r *allReader) {
			r.growTo(4)
			r.add(0, 40)
			r.add(2, 1)
			r.add(3, 20)
			var got []string
			for range 61 {
				lost := *r
				got = append(got, lost.read())
				require.Equal(t, got[len(got)-1], r.read(), "a repeated call")
				if commitsItself {
					require.NoError(t, r.d.Commit(r.ctx, dispatch.CursorOfToken(billing, r.done), r.done))
					r.done = ""
				}
			}
			require.Equal(t, []string{"orders@15", "orders:2@0", "orders:3@0"}, got[15:18])
			require.Equal(t, "orders@16", got[33])
			require.Empty(t, r.read())
		})
	}
}

// D8
func TestAReaderWithItsTokenGetsEachRecordOnceThroughFailoversAndGrowth(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		random := rand.New(rand.NewPCG(1, 2))
		r.fill(1)
		r.done = r.next("", 0) // from before the growth
		ends := []int{1}
		unread := map[string]bool{}
		for step := 0; step < 600 || len(unread) > 0; step++ {
			switch {
			case step%100 == 0 && len(ends) < 6:
				ends = append(ends, 0)
				r.growTo(uint32(len(ends)))
			case random.IntN(8) == 0:
				r.elect()
			case step < 600 && random.IntN(2) == 0:
				p := random.IntN(len(ends))
				r.add(p, 1)
				unread[fmt.Sprintf("%s@%d", record.RowName("orders", p), ends[p])] = true
				ends[p]++
			case len(unread) == 0:
				require.Empty(t, r.read())
			default:
				got := r.read()
				require.Contains(t, unread, got)
				delete(unread, got)
			}
		}
	})
}

// D8
func TestACursorLeavesNoPartitionWithoutItsCommit(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		r.growTo(2)
		r.add(0, 1)
		r.add(1, 1)
		r.read()
		r.fail(errFull, nil)
		require.ErrorIs(t, r.readErr(), errFull)
		r.fail(nil, nil)
		require.Equal(t, "orders:1@0", r.read())
		require.EqualValues(t, 1, r.state(billing).Next)
	})
}

func TestACursorWaitsForAnyPartition(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		began := time.Now()
		r.growTo(2)
		for _, partition := range []int{1, 2} {
			got := start(r.read)
			r.growTo(uint32(partition + 1))
			r.add(partition, 1)
			require.Equal(t, fmt.Sprintf("orders:%d@0", partition), <-got)
		}
		for _, op := range []entry.ConsumerOp{entry.Rewind, entry.Remove} {
			ended := start(r.readErr)
			_, err := r.d.ChangeAll(r.ctx, alice, billing, dispatch.Change{Op: op, Time: new(int64(math.MaxInt64))})
			require.NoError(t, err)
			r.requireRefused(machine.Moved, <-ended)
			r.done = ""
		}
		require.Empty(t, r.topics.Consumers.List())
		require.Zero(t, time.Since(began))
	})
}

// lateGrowth is the Raft of a new leader, which applies a growth only while a call confirms it.
type lateGrowth struct{ *allReader }

func (g lateGrowth) ReadIndex(context.Context) (record.Position, error) {
	g.growTo(2)
	return 0, nil
}

// KF10
func TestANewLeaderDoesNotTakeABareNameForPartitionZero(t *testing.T) {
	for _, isTakeOver := range []bool{false, true} {
		withAllReader(t, func(t *testing.T, r *allReader) {
			r.fill(1)
			r.next("", 0)
			before := r.state(billing)
			d := dispatch.New(lateGrowth{r}, r.topics)
			d.Lead(r.term)
			defer d.Lead(0)
			var err error
			if isTakeOver {
				ctx, release := r.topics.WhileUnpartitioned(r.ctx, "orders")
				defer release()
				_, err = d.TakeOver(ctx, alice, billing, "", 0)
			} else {
				_, err = d.ChangeAll(r.ctx, alice, billing, dispatch.Change{Op: entry.Rewind, Offset: new(record.Offset(1))})
			}
			require.ErrorAs(t, err, new(*catalog.PartitionedError))
			require.Equal(t, before, r.state(billing))
		})
	}
}

// Q11
func TestAWholeRewindCoversPartitionsWithoutTheCursor(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		r.growTo(2)
		r.add(1, 1)
		require.NoError(t, r.change(billing, dispatch.Change{Op: entry.Ensure}))
		_, err := r.d.ChangeAll(r.ctx, alice, billing, dispatch.Change{Op: entry.Rewind, Time: new(int64(math.MaxInt64))})
		require.NoError(t, err)
		require.Empty(t, r.read())
	})
}
