package dispatch_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

const lease = 30 * time.Second

var (
	all      = dispatch.ReceiveRequest{Max: 500}
	longWait = dispatch.ReceiveRequest{Wait: dispatch.MaxWait}
)

// receive requires that the queue "mail" makes the wanted deliveries, written as "offset/attempt ...". It returns their
// receipts.
func (l *leader) receive(ask dispatch.ReceiveRequest, want string) (receipts []string) {
	l.t.Helper()
	deliveries, _, err := l.d.Receive(l.ctx, alice, mail, ask)
	require.NoError(l.t, err)
	var got []string
	for _, d := range deliveries {
		got, receipts = append(got, fmt.Sprintf("%d/%d", d.Receipt.Offset, d.Receipt.Attempt)), append(receipts, d.Receipt.Token())
	}
	require.Equal(l.t, want, strings.Join(got, " "))
	return receipts
}

// receiveAfter is like receive for a single record, which must arrive after exactly d.
func (l *leader) receiveAfter(d time.Duration, want string) string {
	l.t.Helper()
	began := time.Now()
	receipts := l.receive(longWait, want)
	require.Equal(l.t, d, time.Since(began))
	return receipts[0]
}

func (l *leader) ack(action dispatch.Action, receipt string, want machine.Verdict) {
	l.t.Helper()
	got, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: action, Receipts: []string{receipt}, Reason: "no stamp"})
	require.NoError(l.t, err)
	require.Equal(l.t, want.String(), got[0].String())
}

func (l *leader) set(sets record.QueueFields, s record.QueueConfig) {
	require.NoError(l.t, l.change(mail, dispatch.Change{Op: entry.Ensure, QueueConfig: s, Fields: sets}))
}

// deadLetters returns the key and the headers of each dead letter.
func (l *leader) deadLetters() (list []string) {
	for done := ""; ; {
		s, err := l.d.Next(l.ctx, alice, ask(record.Consumer{Topic: "orders.dead", Name: "test"}, done, 0))
		require.NoError(l.t, err)
		if len(s.Records) == 0 {
			return list
		}
		require.NoError(l.t, record.Check(s.Records[0].Data))
		words := []string{string(record.KeyField(s.Records[0].Data))}
		for _, key := range []string{"queue", "offset", "attempts", "cause", "reason"} {
			words = append(words, string(record.Header(s.Records[0].Data, "logd-dead-"+key)))
		}
		done, list = s.Done.Token(), append(list, strings.Join(words, ","))
	}
}

func TestDeadLettersSayWhy(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsMaxAttempts, record.QueueConfig{MaxAttempts: 2})
		l.write(keyed("a"), keyed("b"), record.AppendHeader(keyed("c"), record.HeaderDeadReason, "of an earlier death"))
		r := l.receive(all, "0/1 1/1 2/1")
		l.ack(dispatch.GiveUp, r[0], machine.Accepted)
		l.ack(dispatch.GiveUp, r[0], machine.AlreadyDone)
		l.ack(dispatch.Retry, r[1], machine.Accepted)
		l.ack(dispatch.Retry, l.receiveAfter(0, "1/2"), machine.Accepted)
		l.receiveAfter(lease, "2/2")
		l.receive(longWait, "")
		require.Equal(t, []string{"a,mail,0,1,given-up,no stamp", "b,mail,1,2,failed,no stamp", "c,mail,2,2,lease-ended,"}, l.deadLetters())
		require.EqualValues(t, 3, l.state(mail).Dead)

		require.Equal(t, machine.InUse, l.changeTopic(entry.Delete, "orders.dead"))
		require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Remove}))
		require.Equal(t, machine.Accepted, l.changeTopic(entry.Delete, "orders.dead"))
		l.set(0, record.QueueConfig{})
		l.receive(all, "0/1 1/1 2/1")
		_, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Receipts: r})
		l.requireRefused(machine.Moved, err)
	})
}

func TestADeadLetterWaitsForFreeSpaceAndStopsNoOtherRecord(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsMaxAttempts, record.QueueConfig{MaxAttempts: 1})
		l.fill(2)
		l.fail(nil, errFull)
		_, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(longWait, "0/1")})
		require.ErrorIs(t, err, errFull)
		advance(lease)
		l.ack(dispatch.Done, l.receive(all, "1/1")[0], machine.Accepted)
		l.receive(longWait, "")
		l.fail(nil, nil)
		l.receive(longWait, "")
		require.Len(t, l.deadLetters(), 1)
	})
}

func TestAWorkerGetsItsRecordsAgain(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		w := dispatch.ReceiveRequest{Worker: "w", Wait: time.Minute}
		lost := start(func() []string { return l.receive(w, "") })
		newer := start(func() []string { return l.receive(w, "0/1") })
		require.Len(t, lost, 1)
		l.fill(3)
		advance(lease - time.Second)
		require.Equal(t, <-newer, l.receive(w, "0/1"))
		other, _, err := l.d.Receive(l.ctx, dispatch.Caller{Principal: "bob"}, mail, w)
		require.NoError(t, err)
		require.EqualValues(t, 1, other[0].Receipt.Offset)
		advance(time.Second)
		l.ack(dispatch.Done, l.receive(w, "0/2")[0], machine.Accepted)
		l.receive(w, "2/1")
	})
}

func TestReceiversAreServedInTurn(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsPaused, record.QueueConfig{Paused: true})
		var calls []<-chan string
		for range 5 {
			calls = append(calls, start(func() string {
				got, _, err := l.d.Receive(l.ctx, alice, mail, longWait)
				if err != nil {
					return err.Error()
				}
				return fmt.Sprint(got[0].Receipt.Offset)
			}))
		}
		l.fill(2)
		l.receive(dispatch.ReceiveRequest{Wait: time.Second}, "")
		require.Equal(t, dispatch.Activity{Waiting: 5}, l.d.Activity(l.state(mail)))
		l.set(record.SetsPaused, record.QueueConfig{})
		synctest.Wait()
		l.fill(1)
		synctest.Wait()
		l.elect()
		for i, want := range []string{"0", "1", "2", "deposed", "deposed"} {
			require.Equal(t, want, <-calls[i])
		}
	})
}

// A record with a new key that the new leader appended does not wait for an earlier leader's leases, even if it was
// appended before the first Receive of the term.
func TestANewKeyDoesNotWaitForAnEarlierLeader(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"))
		l.receive(all, "0/1")
		l.elect()
		l.write(keyed("a"), keyed("b"))
		l.ack(dispatch.Done, l.receive(all, "2/1")[0], machine.Accepted)
		l.receiveAfter(lease, "0/1")
	})
}

func TestRetentionOvertakesAQueue(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(4)
		l.fill(2)
		l.fill(1)
		r := l.receive(dispatch.ReceiveRequest{Max: 2}, "0/1 1/1")
		l.ack(dispatch.Done, r[1], machine.Accepted)
		l.deleteBelow(4)
		lag, err := l.topics.Consumers.Lag(l.state(mail), time.Now())
		require.NoError(t, err)
		require.EqualValues(t, 3, lag.Gone)
		receipt := l.receiveAfter(0, "4/1")
		l.deleteBelow(6)
		l.ack(dispatch.GiveUp, receipt, machine.AlreadyDone)
		l.receive(all, "6/1")
		l.ack(dispatch.GiveUp, r[0], machine.AlreadyDone)
		require.EqualValues(t, 5, l.state(mail).Skipped)
	})
}

func TestADeletedDelayedRecordBlocksNoOtherRecord(t *testing.T) {
	for sets, settings := range map[record.QueueFields]record.QueueConfig{record.SetsByKey: {ByKey: true}, record.SetsMaxOpen: {MaxOpen: 1}} {
		withLeader(t, func(t *testing.T, l *leader) {
			l.set(sets, settings)
			l.write(keyed("k"))
			l.write(keyed("k"))
			_, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: dispatch.Retry, Receipts: l.receive(all, "0/1"), Delay: time.Hour})
			require.NoError(t, err)
			l.deleteBelow(1)
			l.receiveAfter(0, "1/1")
			require.EqualValues(t, 1, l.state(mail).Skipped)
		})
	}
}

func TestAWorkerMayFinishADeletedRecordAfterADelayedOne(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(2)
		r := l.receive(all, "0/1 1/1")
		_, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: dispatch.Retry, Receipts: r[:1], Delay: time.Hour})
		require.NoError(t, err)
		l.deleteBelow(2)
		l.receive(all, "")
		l.ack(dispatch.Done, r[1], machine.Accepted)
	})
}

func TestAnExtensionDoesNotShortenALease(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.fill(1)
		receipt := l.receiveAfter(0, "0/1")
		l.set(record.SetsLease, record.QueueConfig{Lease: time.Second})
		l.ack(dispatch.Extend, receipt, machine.Accepted)
		l.receiveAfter(lease, "0/2")
	})
}

func TestAHeaderThatNamesNoQueueHidesNoRecord(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.write(record.AppendHeader(nil, record.HeaderOnlyQueue, "orders"), record.AppendHeader(nil, record.HeaderOnlyQueue, "orders/"))
		l.receive(all, "0/1 1/1")
	})
}

func TestARecordForAnotherQueueIsFinishedUndelivered(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 1})
		only := func(queue string) []byte { return record.AppendHeader(nil, record.HeaderOnlyQueue, queue) }
		l.write(only("orders/sms"), only("orders/sms"), only("copied/sms"), only("orders/mail"))
		l.ack(dispatch.Done, l.receive(all, "2/1")[0], machine.Accepted)
		got, _, err := l.d.Receive(l.ctx, alice, mail, all)
		require.NoError(t, err)
		require.Empty(t, got[0].Record, "the worker does not get the header")
		require.EqualValues(t, 3, l.state(mail).FirstOpen())
	})
}

func TestAResponseIsBoundedInBytes(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		for range 3 {
			l.write(keyed(strings.Repeat("k", 600<<10)))
		}
		l.receive(all, "0/1 1/1")
	})
}

func TestRecordsThatAProxyCannotTakeLoseNoAttempt(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.fill(1)
		refuse := func() {
			got, _, err := l.d.Receive(l.ctx, alice, mail, dispatch.ReceiveRequest{Worker: "w", SizeLimit: 1})
			require.ErrorIs(t, err, dispatch.ErrTooLarge)
			require.Empty(t, got)
		}
		for range 10 {
			advance(time.Hour)
			refuse()
		}
		l.ack(dispatch.Done, l.receiveAfter(2*time.Second, "0/1"), machine.Accepted)

		l.fill(1)
		refuse()
		advance(time.Second)
		l.receive(dispatch.ReceiveRequest{Worker: "w"}, "1/1")
		refuse() // the worker keeps what it has received
		l.receiveAfter(lease, "1/2")
	})
}
