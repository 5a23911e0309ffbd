package browser_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/testutil/txntest"
)

// The pages of cursors, queues, groups and transactions, in topics with partitions.
func TestSystemConsoleConsumers(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := startShop(t)
	for name, task := range map[string]func(*testing.T, person){
		"a group without commits": func(t *testing.T, p person) { watchANewGroup(t, p, c.Kafka()) },
		"a paused partition":      pauseOnePartition,
		"the next records":        seeTheNextRecordsOfACursor,
		"held in two topics":      func(t *testing.T, p person) { findWhatHoldsAQueue(t, p, c.Kafka()) },
		"double clicks":           clickTwice,
		"no futile deletion":      seeNoFutileDeletion,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := visit(t, b, homeOf(c), "")
			task(t, p)
			p.requireNoProblems()
		})
	}
}

func watchANewGroup(t *testing.T, p person, brokers []string) {
	p.call(t, "PUT", "topics/visits?partitions=3")
	p.produce(t, "visits:0", 200)
	p.produce(t, "visits:2", 97)
	member, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup("newcomer"), kgo.ConsumeTopics("visits"), kgo.DisableAutoCommit())
	require.NoError(t, err)
	defer member.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	require.NotEmpty(t, member.PollRecords(ctx, 1).Records())

	p.goTo("groups")
	p.sees("newcomer Stable classic 1 297")
	p.click("newcomer")
	p.sees("Lag 297", "visits 0–2 297", "visits:2 – 97 97")
}

func pauseOnePartition(t *testing.T, p person) {
	const queue = "topics/faxes/queues/send"
	p.call(t, "PUT", "topics/faxes?partitions=3")
	p.call(t, "PUT", queue)
	p.call(t, "PATCH", "topics/faxes:1/queues/send?paused=true")
	p.goTo("topics/faxes/consumers")
	p.sees("send 1 of 3 paused")
	p.click("send")
	p.sees("paused only in faxes:1. Its other partitions deliver jobs.")
	p.click("Pause")
	p.sees("It delivers no jobs")
	require.Equal(t, true, p.field(t, "topics/faxes:2/queues/send", "paused"))
	p.click("Resume")
	p.waitFor("Pause")
	require.Equal(t, false, p.field(t, "topics/faxes:1/queues/send", "paused"))
}

func seeTheNextRecordsOfACursor(t *testing.T, p person) {
	p.call(t, "PUT", "topics/tickets?partitions=3")
	p.call(t, "POST", "topics/tickets:2/records", `{"value":"handled"}`, `{"value":"the oldest"}`, `{"value":"the next"}`)
	p.call(t, "POST", "topics/tickets:0/records", `{"value":"the newest"}`)
	p.call(t, "POST", "topics/tickets/cursors/desk/rewind?to=earliest")
	p.call(t, "POST", "topics/tickets/cursors/desk2/rewind?to=earliest")
	p.call(t, "POST", "topics/tickets:2/cursors/desk/rewind?to=1")
	p.goTo("topics/tickets/cursors/desk")
	p.sees("Lag 3", "Next offset in tickets:2 1", "Next records in tickets:2", "the oldest")
	p.seesRows(1, 2)
}

func findWhatHoldsAQueue(t *testing.T, p person, brokers []string) {
	p.call(t, "PUT", "topics/debits?partitions=2")
	p.call(t, "PUT", "topics/credits")
	p.call(t, "PUT", "topics/debits/queues/book")
	p.call(t, "POST", "groups/auditors/reset?topic=debits:1&to=earliest")
	txntest.New(t, brokers, "transfer").Write(&kgo.Record{Topic: "debits"}, &kgo.Record{Topic: "credits"})
	p.produce(t, "debits:0", 1)
	for _, reader := range []string{"groups/auditors", "topics/debits/queues/book"} {
		p.goTo(reader)
		p.sees("Lag 0", "2 further records are held by the open Kafka transaction transfer")
	}
	p.sees("Ready 0")
	require.NotContains(t, eval[string](p.tab, `person.text()`), "No unfinished or dead jobs")

	p.click("the open Kafka transaction transfer", "Abort")
	p.sees("its records in 2 partitions: credits:0, debits:0.")
	p.click("Abort transaction")
	p.sees("No open transactions")
	p.goTo("topics/debits/queues/book")
	p.sees("Lag 1", "Ready 1")
	p.forgive("status of 503") // the list of jobs behind the open record
}

// doubleClick clicks a control, waits until a condition shows the effect, and clicks the same point again. The browser counts
// that as a double click however long the wait was.
func (p person) doubleClick(label, effect string) {
	p.t.Helper()
	p.click(label)
	p.until("the effect of "+label, effect)
	at := eval[[]float64](p.tab, `[person.lastClick.x, person.lastClick.y]`)
	p.run(chromedp.MouseClickXY(at[0], at[1], chromedp.ClickCount(2)))
}

func clickTwice(t *testing.T, p person) {
	const queue = "topics/invoices/queues/post"
	p.produce(t, "invoices", 2)
	p.failJob(t, queue, "no stamp")
	p.goTo(queue)
	// The page calls fetch within a click's handler, so the count is complete once the click has returned.
	eval[bool](p.tab, `
		window.changes = 0;
		const send = fetch;
		fetch = (url, options) => {
			if (options.method !== 'GET') changes++;
			return window.isStuck && options.method !== 'GET' ? new Promise(() => {}) : send(url, options);
		};
		true`)
	requireChanges := func(want int) {
		t.Helper()
		require.Equal(t, want, eval[int](p.tab, `changes`))
	}
	p.doubleClick("Pause", `Boolean(person.control('Resume'))`)
	requireChanges(1)
	require.Equal(t, true, p.field(t, queue, "paused"))

	// Two taps or key presses have no count, so only their times tell.
	p.until("the end of that double click", `!person.wouldDoubleClick(person.lastClick.x, person.lastClick.y)`)
	const pressTwice = `(([first, second]) => { const b = person.control(%q); b.dispatchEvent(first); return b.dispatchEvent(second); })(
		[0, 1].map(() => new PointerEvent('click', {bubbles: true, cancelable: true})))`
	require.False(t, eval[bool](p.tab, fmt.Sprintf(pressTwice, "Resume")), "the second press is cancelled")
	p.waitFor("Pause")
	requireChanges(2)

	p.click("Select job 0")
	eval[bool](p.tab, `window.isStuck = true`)
	p.click("Redrive", "Redrive")
	requireChanges(3)
}

func seeNoFutileDeletion(t *testing.T, p person) {
	p.call(t, "PUT", "topics/labels?partitions=2")
	p.call(t, "PUT", "topics/labels/queues/print")
	p.call(t, "POST", "topics/labels/cursors/count/rewind?to=earliest")
	for _, consumer := range []string{"queues/print", "cursors/count"} {
		p.goTo("topics/labels:1/" + consumer)
		p.waitFor("Rewind…")
		require.False(t, p.has("Delete…"), consumer)
		p.click("All partitions", "Delete…")
		p.sees("in all 2 partitions of labels")
	}
	p.goTo("topics/default/settings")
	p.waitFor("Save")
	require.False(t, p.has("Delete topic…"))
}
