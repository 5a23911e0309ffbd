package browser_test

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

func fixJobs(t *testing.T, p person) {
	stateOf := func(offset int) any {
		return p.field(t, fmt.Sprint("topics/emails/queues/send/jobs/", offset), "state")
	}

	// By keyboard alone: one job from its own page, and one from the list.
	p.tabTo("Queues", kb.Enter)
	p.tabTo("12", kb.Enter)
	p.seesRows(span(120, 131)...)
	p.tabTo("120", kb.Enter)
	p.sees("User unknown in virtual mailbox table", "Attempts 1 of")
	p.tabTo("Redrive", kb.Enter)
	p.sees("Redrove 1 job.", "It waits for a worker.")
	p.tabTo("send", kb.Enter)
	p.tabTo("Dead 11", kb.Enter)
	p.tabTo("Select job 121", " ")
	p.tabTo("Redrive", kb.Enter)
	p.seesRows(span(122, 131)...)
	require.Equal(t, []any{"ready", "ready", "dead"}, []any{stateOf(120), stateOf(121), stateOf(122)})

	p.click("Delayed 5", "Select job 133", "Run now")
	p.seesRows(132, 134, 135, 136)
	require.Equal(t, "ready", stateOf(133))

	p.click("Scheduled 6", "Select job 160", "Select job 162")
	states := func() any { return []any{stateOf(160), stateOf(161), stateOf(162)} }
	p.confirm(func() { p.click("Cancel…") }, states, "Cancel 2 jobs", "160, 162 will not run")
	p.seesRows(161, 163, 164, 165)
	require.Equal(t, []any{"finished", "scheduled", "finished"}, states())

	// A purge counts the jobs of every state but dead.
	p.click("Purge…")
	p.click("Purge 34 jobs")
	p.sees("Cancelled 34 jobs.", "Dead 10")
}

func manageAQueue(t *testing.T, p person) {
	const queue = "topics/chores/queues/do"
	p.produce(t, "chores", 8)
	p.failJob(t, queue, "broken")
	lag := func() any { return p.field(t, queue, "lag") }
	p.goTo(queue)
	p.click("Pause")
	p.sees("The queue is paused")
	require.Equal(t, true, p.field(t, queue, "paused"))
	p.click("Resume")
	p.waitFor("Pause")
	require.Empty(t, p.field(t, queue, "paused"))

	p.click("Settings…")
	p.enter("Lease", "2m")
	p.sees("Saved the settings")
	require.EqualValues(t, 120_000, p.field(t, queue, "lease_ms"))

	p.confirm(func() { p.click("Purge…") }, lag, "Purge 7 jobs", "all unfinished jobs")
	p.seesRows(0)
	require.EqualValues(t, 0, lag())
	p.confirm(func() { p.click("Redrive all dead…") }, lag, "Redrive all", "1 job will run again")
	require.Equal(t, "ready", p.field(t, queue+"/jobs/0", "state"))

	p.confirm(func() { p.click("Rewind…"); p.enter("Continue at", "3") }, lag, "Rewind", "run 5 finished jobs again", "drops 1 unfinished job")
	p.seesRows(span(3, 7)...)
	require.EqualValues(t, 5, lag())

	// A purge spares the jobs that arrive while its dialog is open.
	p.click("Purge…")
	p.waitFor("Purge 5 jobs")
	p.produce(t, "chores", 2)
	p.click("Purge 5 jobs")
	p.seesRows(8, 9)
	require.EqualValues(t, 2, lag())
}

func rewindACursor(t *testing.T, p person) {
	next := func() any { return p.field(t, "topics/orders/cursors/analytics", "next_offset") }
	p.click("Cursors", "analytics")
	p.sees("Lag 150")
	p.confirm(func() { p.click("Rewind…"); p.enter("Continue at", "3000") }, next, "Rewind", "get 850 records again")
	p.sees("Lag 1,000")
	require.EqualValues(t, 3000, next())

	p.click("Rewind…")
	p.enter("Continue at", "4001")
	p.sees("its next record gets 4000")
	p.forgive("status of 416")
	p.enter("Continue at", "latest")
	p.sees("skip 1,000 records")
	p.click("Rewind")
	p.sees("Lag 0")
	require.EqualValues(t, 4000, next())
}

func manageATopic(t *testing.T, p person) {
	listed := func() []any { return p.field(t, "topics?prefix=notes", "topics").([]any) }
	setting := func(name string) func() any { return func() any { return listed()[0].(map[string]any)[name] } }
	period, lowest := setting("retain_seconds"), setting("lowest_offset")
	p.click("Create topic")
	p.enter("Name", "my notes")
	p.sees("A name has letters")
	p.fill("Name", "notes")
	p.fill("Retention period", "2d")
	p.fill("Retention size", "1GiB")
	p.click("Create")
	p.sees("The topic has no records")
	require.EqualValues(t, 2*86400, period())

	p.goTo("topics/notes/produce?value=a&key=b&headers=c:d&delay=1h")
	require.Equal(t, make([]string, 5), eval[[]string](p.tab, `[...document.querySelectorAll('input, textarea')].map((e) => e.value)`))
	p.fill("Value", " two\nlines ")
	p.fill("Key", "Zoë")
	p.fill("Headers", "by: ann\n\nlink=a:b")
	p.click("Produce")
	p.sees("Record 0")
	got := p.records(t, "notes")
	require.Equal(t, []record{{Key: "Zoë", Value: " two\nlines ", Time: got[0].Time, Headers: map[string]string{"by": "ann", "link": "a:b"}}}, got)

	p.produce(t, "notes", 9)
	p.call(t, "POST", "topics/notes/cursors/reader/rewind?to=2")
	p.click("notes", "Settings")
	p.fill("Retention period", "12h")
	p.confirm(func() { p.click("Save") }, period, "Change settings", "older than 12h will be deleted: now 0 records")
	require.EqualValues(t, 12*3600, period())
	require.EqualValues(t, 1<<30, setting("retain_bytes")())

	p.fill("Delete the records before", "4")
	p.confirm(func() { p.click("Trim…") }, lowest, "Delete 4 records", "before offset 4", "cursor reader")
	require.EqualValues(t, 4, lowest())

	const confirmation = "Type the topic’s name to confirm"
	p.click("Delete topic…")
	p.enter(confirmation, "note")
	p.sees("The topic’s name is notes")
	p.click("Back")
	p.requireNoProblems()
	p.confirm(func() { p.click("Delete topic…"); p.fill(confirmation, "notes") }, lowest, "Delete topic", "deletes 6 records", "1 cursor")
	require.Empty(t, listed())
	p.waitFor("orders")
	p.forgive("status of 404") // a poll can come between the deletion and its response
}
