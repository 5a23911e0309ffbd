package dispatch_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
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
func (r *allReader) read() string { return strings.Join(recordsOf(r.take(0, time.Minute)), " ") }

// take makes one call, and keeps its token.
func (r *allReader) take(maxRecords int, wait time.Duration) dispatch.Step {
	batch := askAll(billing, r.done, wait)
	batch.MaxRecords = maxRecords
	s, err := r.d.Next(r.ctx, alice, batch)
	require.NoError(r.t, err)
	if s.Done != (record.Mark{}) {
		r.done = s.Done.Token()
	}
	return s
}

func recordsOf(s dispatch.Step) (places []string) {
	for _, rec := range s.Records {
		places = append(places, fmt.Sprintf("%s@%d", record.RowName("orders", rec.Partition), rec.Offset))
	}
	return places
}

// committed returns the cursor's offset in each partition.
func (r *allReader) committed() (offsets []record.Offset) {
	for partition := range r.topics.Partitions("orders") {
		offsets = append(offsets, r.state(record.Consumer{Topic: record.RowName("orders", partition), Name: billing.Name}).Next)
	}
	return offsets
}

// output appends a record together with a token.
func (r *allReader) output(done record.Mark) (machine.Verdict, error) {
	if err := r.d.ResolveOutput(&done); err != nil {
		return 0, err
	}
	return r.appendPart(record.Part{Topic: "out", Count: 1, Records: []byte{0}, Done: &done}), nil
}

func (r *allReader) readErr() error {
	_, err := r.d.Next(r.ctx, alice, askAll(billing, r.done, time.Minute))
	return err
}

func (w *windowTopic) places(from, to int) (places []string) {
	for _, r := range w.records[from:to] {
		places = append(places, fmt.Sprintf("%s@%d", record.RowName("orders", r.partition), r.offset))
	}
	return places
}

// offsetsAfter returns each partition's offset after the first records of the model.
func (w *windowTopic) offsetsAfter(count int) []record.Offset {
	offsets := make([]record.Offset, len(w.next))
	for _, r := range w.records[:count] {
		offsets[r.partition]++
	}
	return offsets
}

// D9
func TestACursorReadsInTheOrderOfAppendsThroughGrowthFailoversAndEviction(t *testing.T) {
	for seed := range uint64(6) {
		withWindowTopic(t, 1, func(t *testing.T, w *windowTopic) {
			random := rand.New(rand.NewPCG(seed, 2))
			read := 0
			for step := 0; step < 400 || read < len(w.records); step++ {
				switch n := random.IntN(100); {
				case step < 400 && n < 2 && len(w.next) < 7:
					w.grow(len(w.next) + 1)
				case step < 400 && n < 4:
					w.evict()
				case step < 400 && n < 55:
					w.putRandom(random)
				case n > 96:
					w.elect()
				case n > 88 && w.done != "":
					require.NoError(t, w.d.Commit(w.ctx, whole(billing), w.done))
					require.Equal(t, w.offsetsAfter(read), w.committed(), "seed %d: a commit covers exactly what was read", seed)
					w.done = ""
				case n > 84:
					advance(time.Second)
				default:
					count := random.IntN(2) * random.IntN(20)
					lost := *w.allReader
					repeated := recordsOf(lost.take(count, 0))
					got := recordsOf(w.take(count, 0))
					// The bucket may end a batch early.
					require.Equal(t, read < len(w.records), len(got) > 0, "seed %d", seed)
					require.LessOrEqual(t, len(got), max(count, 1))
					require.Equal(t, w.places(read, read+len(got)), got, "seed %d", seed)
					require.Equal(t, w.places(read, read+len(repeated)), repeated, "seed %d: a repeated call", seed)
					read += len(got)
				}
			}
		})
	}
}

// D4
func TestARewindOfAnyPartitionEndsATopicToken(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		r.growTo(3)
		r.add(1, 1)
		r.add(0, 1)
		done := r.take(2, 0).Done
		require.NoError(t, r.change(record.Consumer{Topic: "orders:2", Name: billing.Name}, dispatch.Change{Op: entry.Rewind}))
		r.requireRefused(machine.Moved, r.readErr())
		r.requireRefused(machine.Moved, r.d.Commit(r.ctx, whole(billing), r.done))
		v, err := r.output(done)
		require.NoError(t, err)
		require.Equal(t, machine.Moved, v)
		require.Equal(t, []record.Offset{0, 0, 0}, r.committed())

		r.done = ""
		done = r.take(2, 0).Done
		require.NoError(t, r.d.ResolveOutput(&done))
		require.NoError(t, r.change(record.Consumer{Topic: "orders:1", Name: billing.Name}, dispatch.Change{Op: entry.Rewind}))
		require.Equal(t, machine.Moved, r.appendPart(record.Part{Topic: "out", Count: 1, Records: []byte{0}, Done: &done}), "it was in flight")
		require.Equal(t, []record.Offset{0, 0, 0}, r.committed())
	})
}

func TestATopicTokenPassesNoFutureRecord(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		r.growTo(2)
		r.add(0, 1)
		forged := r.take(0, 0).Done
		forged.Whole.Position += 5
		r.requireRefused(machine.Moved, r.d.Commit(r.ctx, whole(billing), forged.Token()))
	})
}

// D7
func TestABatchOfSeveralPartitionsGetsOneOutput(t *testing.T) {
	withAllReader(t, func(t *testing.T, r *allReader) {
		r.growTo(3)
		for _, partition := range []int{1, 2, 0, 2} {
			r.add(partition, 1)
		}
		look := func(count int) record.Mark {
			r.done = ""
			return r.take(count, 0).Done
		}
		requireOutput := func(want machine.Verdict, done record.Mark, committed ...record.Offset) {
			t.Helper()
			v, err := r.output(done)
			require.NoError(t, err)
			require.Equal(t, want, v)
			require.Equal(t, committed, r.committed())
		}
		one, three := look(1), look(3)
		requireOutput(machine.Accepted, one, 0, 1, 0)
		requireOutput(machine.Moved, three, 0, 1, 0)
		two, all := look(2), look(3)
		requireOutput(machine.Accepted, all, 1, 1, 2)
		requireOutput(machine.AlreadyDone, two, 1, 1, 2)
		requireOutput(machine.AlreadyDone, all, 1, 1, 2)
	})
}

func TestAnOutputThatNeedsTheBucketKeepsLaterOnesOut(t *testing.T) {
	withWindowTopic(t, 2, func(t *testing.T, w *windowTopic) {
		for i := range 6 {
			w.put(i%2, 10, fmt.Sprint(i))
		}
		first, second := w.take(2, 0).Done, w.take(2, 0).Done
		w.elect() // so the first is not committed
		w.evict()
		_, err := w.output(first)
		require.NotNil(t, pack.InBucket(err))
		advance(time.Second)
		_, err = w.output(second)
		require.NotNil(t, pack.InBucket(err), "the first input would get no output")
		for _, done := range []record.Mark{first, second} {
			v, err := pack.Await(w.ctx, pack.MaxWait, func() (machine.Verdict, error) { return w.output(done) })
			require.NoError(t, err)
			require.Equal(t, machine.Accepted, v)
		}
		require.Equal(t, []record.Offset{2, 2}, w.committed())
	})
}

func TestEachRecordDeletedUnreadIsCountedOnce(t *testing.T) {
	for _, count := range []int{1, 2, 100} {
		withWindowTopic(t, 3, func(t *testing.T, w *windowTopic) {
			for i := range 30 {
				w.put(i%3, 10, "") // these trims look up no keys, so they would make each doubtful
			}
			w.read()
			w.trim(1, 7)
			w.trim(2, 3)
			read, skipped := 1, uint64(0)
			for range 40 {
				s, err := w.d.Next(w.ctx, alice, dispatch.CursorAsk{CursorScope: whole(billing), Done: w.done, MaxRecords: count})
				require.NoError(t, err)
				read += len(s.Records)
				skipped += s.Skipped
				w.done = s.Done.Token()
				advance(60 * time.Millisecond)
			}
			require.Equal(t, []uint64{20, 10}, []uint64{uint64(read), skipped})
			require.Equal(t, []record.Offset{10, 10, 10}, w.committed())
		})
	}
}

// A stream sends no response without a record.
func TestTheLastRecordReportsTheLossOfLaterOnes(t *testing.T) {
	withWindowTopic(t, 2, func(t *testing.T, w *windowTopic) {
		w.read()
		w.put(0, 10, "")
		w.put(1, 10, "", "")
		change := entry.TopicChange{Op: entry.Trim, Name: "orders:1", First: 2, Floor: w.m.Next}
		require.Equal(t, machine.Accepted, w.apply(entry.ChangeTopic(change)).Change)
		s := w.take(0, 0)
		require.Equal(t, []any{[]string{"orders@0"}, uint64(2)}, []any{recordsOf(s), s.Skipped})
		require.Zero(t, w.take(0, time.Second).Skipped)
		require.Equal(t, []record.Offset{1, 2}, w.committed())
	})
}

func TestACursorPassesAPartitionThatIsDeletedToItsEnd(t *testing.T) {
	withWindowTopic(t, 2, func(t *testing.T, w *windowTopic) {
		w.put(0, 10, "a")
		w.read()
		w.put(1, 10, "b", "c")
		change := entry.TopicChange{Op: entry.Trim, Name: "orders:1", First: 2, Floor: w.m.Next}
		require.Equal(t, machine.Accepted, w.apply(entry.ChangeTopic(change)).Change)
		require.EqualValues(t, 2, w.take(5, 0).Skipped)
		require.Zero(t, w.take(5, time.Second).Skipped)
		require.Equal(t, []record.Offset{1, 2}, w.committed())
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
				_, err = d.TakeOver(ctx, alice, only(billing), "", 0)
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
