package dispatch_test

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// wholeLeader uses the queue mail by its topic's bare name.
type wholeLeader struct{ *leader }

func withWholeQueue(t *testing.T, partitions uint32, test func(*testing.T, wholeLeader)) {
	withLeader(t, func(t *testing.T, plain *leader) {
		l := wholeLeader{plain}
		l.allow(9999, 9999)
		require.Equal(t, machine.Accepted, l.growTo(partitions))
		test(t, l)
	})
}

// allow sets how many topics the cluster may have, and how many queues alice.
func (l wholeLeader) allow(topics, queues uint32) {
	share := entry.Counts{Topics: 9999, Cursors: 9999, Queues: queues}
	l.apply(entry.SetFormat(entry.NewestFormat, entry.Limits{Max: topics, PerMinute: 9, Cursors: 9999, Queues: 9999, Share: share, Jobs: limits.Jobs}))
}

func (l wholeLeader) growTo(partitions uint32) machine.Verdict {
	config := record.TopicConfig{Partitions: record.PartitionsField(partitions)}
	return l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: config, Fields: record.SetsPartitions})).Change
}

// addTo appends a job with the key k to each of the partitions.
func (l wholeLeader) addTo(partitions ...int) {
	for _, partition := range partitions {
		l.addDue(partition, 0)
	}
}

func (l wholeLeader) addDue(partition int, due record.Millis) {
	p := record.Part{Topic: record.RowName("orders", partition), NamesPartition: true, Count: 1, Records: record.AppendToBatch(nil, keyed("k"))}
	if due != 0 {
		p.Schedule(due)
	}
	require.Equal(l.t, machine.Accepted, l.appendPart(p))
}

func mailIn(partition int) record.Consumer {
	return record.Consumer{Topic: record.RowName("orders", partition), Name: mail.Name, Queue: true}
}

// placesOf returns partition/offset for each delivery, and the receipts.
func placesOf(got []dispatch.Delivery) (_ string, receipts []string) {
	var places []string
	for _, d := range got {
		_, partition, _ := record.SplitPartition(d.Receipt.Topic)
		places = append(places, fmt.Sprintf("%d/%d", partition, d.Receipt.Offset))
		receipts = append(receipts, d.Receipt.Token())
	}
	return strings.Join(places, " "), receipts
}

// take makes one call for each wanted response.
func (l wholeLeader) take(ask dispatch.ReceiveRequest, responses ...string) (all []string) {
	l.t.Helper()
	for _, want := range responses {
		got, _, err := l.d.ReceiveAny(l.ctx, alice, mail, ask)
		require.NoError(l.t, err)
		places, receipts := placesOf(got)
		require.Equal(l.t, want, places)
		all = append(all, receipts...)
	}
	return all
}

// poll starts a long poll, which ends with its places or its error.
func (l wholeLeader) poll(name record.Consumer) <-chan string {
	return start(func() string {
		got, _, err := l.d.ReceiveAny(l.ctx, alice, name, dispatch.ReceiveRequest{Wait: dispatch.MaxWait})
		if err != nil {
			return err.Error()
		}
		places, _ := placesOf(got)
		return places
	})
}

func (l wholeLeader) report(action dispatch.Action, receipts ...string) []machine.Verdict {
	verdicts, _, err := l.d.AckAny(l.ctx, mail, dispatch.Ack{Action: action, Receipts: receipts})
	require.NoError(l.t, err)
	return verdicts
}

func (l wholeLeader) ackAndTake(want string, receipts ...string) []string {
	l.t.Helper()
	f := dispatch.Finish{Queue: mail, IsBare: true, Receipts: receipts, Next: 1, Worker: "w"}
	l.d.Finish(l.ctx, alice.Principal, &f)
	require.NoError(l.t, f.Err)
	places, next := placesOf(f.Deliveries)
	require.Equal(l.t, want, places)
	return next
}

func (l wholeLeader) changeAll(c dispatch.Change) error {
	_, err := l.d.ChangeAll(l.ctx, alice, mail, c)
	return err
}

func (l wholeLeader) setAll(fields record.QueueFields, c record.QueueConfig) {
	require.NoError(l.t, l.changeAll(dispatch.Change{Op: entry.Ensure, Fields: fields, QueueConfig: c}))
}

var anyJob dispatch.ReceiveRequest

func TestAWholeQueueServesPartitionsInTurn(t *testing.T) {
	withWholeQueue(t, 4, func(t *testing.T, l wholeLeader) {
		l.addTo(0, 0, 0, 0, 1, 3, 3, 3)
		receipts := l.take(anyJob, "0/0", "1/0", "3/0", "0/1")
		l.addDue(3, record.Priority(1).Stored())
		l.addDue(2, record.Priority(5).Stored())
		l.take(anyJob, "3/3", "2/0")
		l.ackAndTake("3/1", receipts...)
		l.take(dispatch.ReceiveRequest{Max: 9}, "0/2 0/3", "3/2", "")
		require.False(t, record.IsSameConsumer(l.state(mailIn(0)).Epoch, l.state(mailIn(1)).Epoch), "released workers would merge equal offsets")
	})
}

// KF10
func TestAWholeQueueWakesForAnyPartition(t *testing.T) {
	withWholeQueue(t, 1, func(t *testing.T, l wholeLeader) {
		began := time.Now()
		for _, last := range []int{1, 999} {
			waiting := l.poll(mail)
			require.Equal(t, machine.Accepted, l.growTo(uint32(last+1)))
			advance(time.Second)
			require.Equal(t, 1, l.d.Activity(l.state(mail)).Waiting)
			l.addTo(last)
			require.Equal(t, fmt.Sprint(last, "/0"), <-waiting)
		}
		require.Equal(t, 2*time.Second, time.Since(began))
		l.take(anyJob, "")
		require.Less(t, testing.AllocsPerRun(9, func() { l.take(anyJob, "") }), 20.0, "an idle partition needs no round")

		l.addDue(500, record.DueAt(began.Add(10*time.Second)))
		require.Equal(t, "500/0", <-l.poll(mail))
		require.Equal(t, 10*time.Second, time.Since(began))
		require.Equal(t, "1/0", <-l.poll(mail), "its lease has expired")
		require.Equal(t, 31*time.Second, time.Since(began))

		waiting := l.poll(mail)
		require.NoError(t, l.changeAll(dispatch.Change{Op: entry.Remove}))
		require.Contains(t, <-waiting, machine.Moved.String())
		require.Empty(t, l.topics.Consumers.List())

		require.Equal(t, machine.Accepted, l.changeTopic(entry.Delete, "orders"))
		l.changeTopic(entry.Create, "orders")
		l.growTo(2)
		l.addTo(1)
		l.take(anyJob, "1/0", "")
	})
}

func TestAWholeQueueTakesReceiptsOfAllPartitions(t *testing.T) {
	withWholeQueue(t, 1, func(t *testing.T, l wholeLeader) {
		l.addTo(0)
		old := l.take(anyJob, "0/0")[0]
		l.growTo(3)
		l.addTo(1, 2, 1)
		r := l.take(anyJob, "1/0", "2/0", "1/1")
		l.elect()
		const ok, done, stale = machine.Accepted, machine.AlreadyDone, machine.Stale
		require.Equal(t, []machine.Verdict{ok, ok}, l.report(dispatch.Done, r[2], old))
		require.Equal(t, []machine.Verdict{ok}, l.report(dispatch.Release, r[1]))
		require.Equal(t, []machine.Verdict{ok, stale, done, done}, l.report(dispatch.Extend, r[0], r[1], old, r[2]))

		for _, foreign := range []string{"x" + r[1], strings.Replace(r[1], "~", ".dead~", 1), strings.Replace(r[1], "mail", "post", 1), ":"} {
			_, _, err := l.d.AckAny(l.ctx, mail, dispatch.Ack{Receipts: []string{r[0], foreign}})
			require.IsType(t, new(record.InvalidError), err, foreign)
		}
		_, _, err := l.d.Ack(l.ctx, mailIn(0), dispatch.Ack{Receipts: r[:1]})
		require.IsType(t, new(record.InvalidError), err, "the name orders:0 takes only its own")

		l.fail(errFull, nil)
		f := dispatch.Finish{Queue: mail, IsBare: true, Receipts: r[:1], Next: 1}
		l.d.Finish(l.ctx, alice.Principal, &f)
		require.ErrorIs(t, f.Err, errFull)
		l.fail(nil, nil)
		require.Equal(t, []machine.Verdict{ok}, l.report(dispatch.Retry, r[0]))
		l.take(anyJob, "1/0", "2/0", "")
	})
}

func TestAWholeQueueRepeatsALostResponse(t *testing.T) {
	withWholeQueue(t, 3, func(t *testing.T, l wholeLeader) {
		l.addTo(1, 2)
		named := dispatch.ReceiveRequest{Worker: "w"}
		l.take(named, "1/0", "1/0")
		l.addTo(0)
		l.elect()
		receipts := l.take(named, "1/0")
		l.ackAndTake("2/0", receipts...)
		l.ackAndTake("2/0", receipts...)
	})
}

// Q9
func TestAWholeQueueSharesMaxInFlight(t *testing.T) {
	withWholeQueue(t, 3, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 2})
		l.addTo(1, 2)
		r := l.take(anyJob, "1/0", "2/0")
		l.addTo(0, 0, 1)
		l.elect()
		_, _, err := l.d.ReceiveAny(l.ctx, alice, mail, anyJob)
		require.ErrorContains(t, err, `"orders" has 2 records in flight`)
		l.ackAndTake("0/0", r[0])
		began := time.Now()
		waiting := l.poll(mail)
		l.report(dispatch.Done, r[1])
		require.Equal(t, "1/1", <-waiting)
		require.Zero(t, time.Since(began))
	})
}

// Q9
func TestAWholeQueueRunsEachJobOnceAmongManyWorkers(t *testing.T) {
	withWholeQueue(t, 7, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 5})
		d := dispatch.New(slowRaft(l), l.topics)
		d.Lead(l.term)
		defer d.Lead(0)
		var running, finished atomic.Int32
		var workers sync.WaitGroup
		for i := range 12 {
			workers.Go(func() {
				var got []dispatch.Delivery
				for finished.Load() < 210 {
					if len(got) == 0 {
						got, _, _ = d.ReceiveAny(l.ctx, alice, mail, dispatch.ReceiveRequest{Worker: fmt.Sprint(i), Max: 2, Wait: time.Minute})
						continue
					}
					n := int32(len(got))
					assert.EqualValues(t, 1, got[0].Receipt.Attempt)
					assert.LessOrEqual(t, running.Add(n), int32(5))
					<-time.After(time.Duration(i) * time.Millisecond)
					running.Add(-n)
					_, receipts := placesOf(got)
					f := dispatch.Finish{Queue: mail, IsBare: true, Receipts: receipts, Next: i % 3, Worker: fmt.Sprint(i)}
					d.Finish(l.ctx, alice.Principal, &f)
					assert.Equal(t, make([]machine.Verdict, n), f.Verdicts)
					finished.Add(n)
					got = f.Deliveries
				}
			})
		}
		for i := range 210 {
			l.addTo(i * i % 7)
		}
		workers.Wait()
		require.EqualValues(t, 210, finished.Load())
	})
}

func TestAWholeQueueGivesAProcessOneSuspect(t *testing.T) {
	withWholeQueue(t, 2, func(t *testing.T, l wholeLeader) {
		l.addTo(0, 1)
		for range 2 {
			l.take(anyJob, "0/0", "1/0")
			advance(time.Minute)
		}
		l.take(anyJob, "") // the backoff begins
		advance(time.Minute)
		l.take(dispatch.ReceiveRequest{Process: "a"}, "0/0", "")
		l.take(dispatch.ReceiveRequest{Process: "b"}, "1/0")
	})
}

func TestAWholeQueueKeepsAKeysOrder(t *testing.T) {
	withWholeQueue(t, 2, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.addTo(1, 1)
		l.ackAndTake("1/1", l.take(anyJob, "1/0", "")...)
	})
}

// Q10
func TestAWholeChangeCoversAllPartitionsOrNone(t *testing.T) {
	withWholeQueue(t, 3, func(t *testing.T, l wholeLeader) {
		create := dispatch.Change{Op: entry.Ensure}
		l.allow(9, 2)
		l.requireRefused(machine.QueueShareFull, l.changeAll(create))
		l.allow(5, 9)
		l.requireRefused(machine.TooMany, l.changeAll(create))
		l.allow(6, 3)
		atOffset := dispatch.Change{Op: entry.Ensure, Offset: new(record.Offset(0))}
		require.IsType(t, new(catalog.PartitionedError), l.changeAll(atOffset))
		l.requireRefused(machine.NoConsumer, l.changeAll(dispatch.Change{Op: entry.Rewind}))
		require.Equal(t, entry.Counts{Topics: 3}, l.m.Summary().Counts)

		l.addTo(0, 2, 2)
		advance(time.Hour)
		noon := time.Now().UnixNano()
		l.addTo(1, 2)
		require.NoError(t, l.changeAll(dispatch.Change{Op: entry.Ensure, Time: new(int64(math.MaxInt64))}))
		require.NoError(t, l.changeAll(atOffset), "an existing queue ignores the offset")
		l.take(anyJob, "")
		require.NoError(t, l.changeAll(dispatch.Change{Op: entry.Rewind, Time: &noon}))
		l.take(anyJob, "1/0", "2/2", "")
		require.NoError(t, l.changeAll(dispatch.Change{Op: entry.Rewind}))
		require.Equal(t, 3, l.count(l.d.PurgeAll(l.ctx, alice, mail, &noon)))
		l.setAll(record.SetsPaused, record.QueueConfig{Paused: true})
		l.take(anyJob, "")
		l.setAll(record.SetsPaused, record.QueueConfig{})
		l.report(dispatch.GiveUp, l.take(anyJob, "1/0", "2/2", "")...)
		require.Equal(t, 2, l.count(l.d.RedriveAllDead(l.ctx, mail)))
		require.Equal(t, 2, l.count(l.d.PurgeAll(l.ctx, alice, mail, nil)))
	})
}

// Q10
func TestAWholeQueueGrowsWithItsTopic(t *testing.T) {
	withWholeQueue(t, 2, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsMaxAttempts, record.QueueConfig{MaxAttempts: 1})
		require.NoError(t, l.change(record.Consumer{Topic: "orders", Name: "local", Queue: true}, dispatch.Change{Op: entry.Ensure}))
		_, err := l.d.ChangeAll(l.ctx, alice, billing, dispatch.Change{Op: entry.Rewind})
		require.NoError(t, err)
		letters := l.poll(record.Consumer{Topic: "orders.dead", Name: "alarm", Queue: true})
		before := l.m.Summary().Counts
		require.Equal(t, entry.Counts{Topics: 6, Cursors: 2, Queues: 5}, before)

		l.allow(9, 6)
		require.Equal(t, machine.QueueShareFull, l.growTo(3))
		l.allow(8, 7)
		require.Equal(t, machine.TooMany, l.growTo(3))
		require.Equal(t, before, l.m.Summary().Counts)
		l.allow(9, 7)
		l.d.AllowImplicitQueues(false)
		require.Equal(t, machine.Accepted, l.growTo(3))
		require.Equal(t, entry.Counts{Topics: 9, Cursors: 3, Queues: 7}, l.m.Summary().Counts)
		l.addTo(2)
		l.report(dispatch.Retry, l.take(anyJob, "2/0")...)
		require.Equal(t, "2/0", <-letters)
		l.elect()
	})
}

// KF10
func TestAWholeQueueLeavesNoPartitionOut(t *testing.T) {
	withWholeQueue(t, 3, func(t *testing.T, l wholeLeader) {
		require.NoError(t, l.change(mailIn(2), dispatch.Change{Op: entry.Ensure, Fields: record.SetsMaxAttempts, QueueConfig: record.QueueConfig{MaxAttempts: 1}}))
		letters := l.poll(record.Consumer{Topic: "orders.dead", Name: "alarm", Queue: true}) // orders:1.dead is missing
		l.addTo(1)
		l.d.AllowImplicitQueues(false)
		require.Contains(t, <-l.poll(mail), `of topic "orders:0": `+machine.NoConsumer.String())
		l.setAll(0, record.QueueConfig{})
		l.report(dispatch.Retry, l.take(anyJob, "1/0")...)
		require.Equal(t, "1/0", <-letters)

		l.d.AllowImplicitQueues(true)
		require.NoError(t, l.changeAll(dispatch.Change{Op: entry.Remove}))
		require.NoError(t, l.change(mailIn(0), dispatch.Change{Op: entry.Ensure}))
		require.Contains(t, <-l.poll(mail), `of topic "orders:1": `+machine.NoConsumer.String(), "there it stays deleted")

		crm := record.Consumer{Topic: "orders", Name: "crm", Queue: true}
		require.NoError(t, l.change(crm, dispatch.Change{Op: entry.Ensure}))
		require.Equal(t, "1/0", <-l.poll(crm))
	})
}

// Q11
func TestAWholeConsumerCannotLoseOnePartition(t *testing.T) {
	withWholeQueue(t, 2, func(t *testing.T, l wholeLeader) {
		create, remove := dispatch.Change{Op: entry.Ensure}, dispatch.Change{Op: entry.Remove}
		for _, name := range []record.Consumer{mail, billing} {
			require.NoError(t, l.change(name, create))
			require.NoError(t, l.change(name, remove), "only one partition has it")
			_, err := l.d.ChangeAll(l.ctx, alice, name, create)
			require.NoError(t, err)
			for partition := range 2 {
				name.Topic = record.RowName("orders", partition)
				require.ErrorContains(t, l.change(name, remove), `delete it from all with the topic name "orders"`)
			}
		}
		l.requireRefused(machine.NotFound, l.change(mailIn(2), remove))
		require.Len(t, l.topics.Consumers.List(), 4)
	})
}

// Q11
func TestAWholeRewindOrPurgeCoversPartitionsWithoutTheQueue(t *testing.T) {
	purge := func(l wholeLeader, before *int64) error {
		_, err := l.d.PurgeAll(l.ctx, alice, mail, before)
		return err
	}
	for _, c := range []struct {
		skip func(l wholeLeader, noon *int64) error
		left string
	}{
		{func(l wholeLeader, noon *int64) error {
			return l.changeAll(dispatch.Change{Op: entry.Rewind, Time: noon})
		}, "2/2"},
		{purge, "2/2"},
		{func(l wholeLeader, _ *int64) error { return purge(l, nil) }, ""},
	} {
		withWholeQueue(t, 3, func(t *testing.T, l wholeLeader) {
			l.d.AllowImplicitQueues(false)
			l.addTo(0, 1, 2)
			l.addDue(2, record.DueAt(time.Now().Add(2*time.Hour)))
			advance(time.Hour)
			noon := new(time.Now().UnixNano())
			l.addTo(2)
			l.requireRefused(machine.NoConsumer, c.skip(l, noon))
			require.NoError(t, l.change(mailIn(1), dispatch.Change{Op: entry.Ensure, Fields: record.SetsMaxAttempts, QueueConfig: record.QueueConfig{MaxAttempts: 1}}))
			l.allow(9, 2)
			l.requireRefused(machine.QueueShareFull, c.skip(l, noon))
			require.Zero(t, l.state(mailIn(1)).Next)
			l.allow(9, 3)
			require.NoError(t, c.skip(l, noon))
			require.EqualValues(t, 1, l.state(mailIn(2)).MaxAttempts)
			require.Equal(t, 3, l.topics.Partitions("orders.dead"))
			advance(2 * time.Hour)
			l.take(anyJob, c.left, "")
		})
	}
}

func TestAWholeQueueListsItsJobsInPages(t *testing.T) {
	withWholeQueue(t, 12, func(t *testing.T, l wholeLeader) {
		_, _, err := l.d.JobsOfAll(l.ctx, mail, nil, 0, 9)
		l.requireRefused(machine.NoConsumer, err)
		l.setAll(0, record.QueueConfig{})
		l.addTo(0, 2, 2, 2, 10, 10)
		var pages string
		var partition *uint32
		var from record.Offset
		for more := true; more; pages += "|" {
			var page []dispatch.Job
			page, more, err = l.d.JobsOfAll(l.ctx, mail, partition, from, 2)
			require.NoError(t, err)
			for _, j := range page {
				pages += fmt.Sprintf(" %d/%d ", *j.Partition, j.Offset)
				partition, from = j.Partition, j.Offset+1
			}
		}
		require.Equal(t, " 0/0  2/0 | 2/1  2/2 | 10/0  10/1 |", pages)
		_, _, err = l.d.JobsOfAll(l.ctx, mail, nil, 1, 9)
		require.IsType(t, new(catalog.PartitionedError), err, "an older client's second page")
	})
}
