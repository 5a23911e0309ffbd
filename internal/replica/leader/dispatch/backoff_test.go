package dispatch_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// failAll lets the only job fail each of its attempts after the given delays, and requires that it then is dead.
func (l *leader) failAll(delays ...time.Duration) {
	l.t.Helper()
	for i, delay := range append([]time.Duration{0}, delays...) {
		polled := min(delay, dispatch.MaxWait/2)
		advance(delay - polled)
		receipt := l.receiveAfter(polled, fmt.Sprintf("0/%d", i+1))
		l.send(dispatch.Ack{Action: dispatch.Retry, UseBackoff: true, Receipts: []string{receipt}})
	}
	require.Len(l.t, l.deadLetters(), 1)
}

func TestTheDefaultBackoffOutlastsAnHour(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		l.failAll(4*time.Second, 40*time.Second, 400*time.Second, time.Hour)
	})
}

func TestTheDefaultBackoffEndsBeforeRetentionDeletesTheJob(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: record.TopicConfig{RetainAge: 244 * time.Second}, Fields: record.SetsRetainAge}))
		l.fill(1)
		l.failAll(4*time.Second, 40*time.Second, 100*time.Second, 50*time.Second)
	})
}

func TestOnlyTheFirstExpiredLeaseHasNoDefaultBackoff(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		l.receive(all, "0/1")
		l.receiveAfter(lease, "0/2")
		l.receiveAfter(lease+40*time.Second, "0/3")
	})
}
