package browser_test

import (
	_ "embed"
	"fmt"
	"slices"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/stretchr/testify/require"
)

//go:embed testdata/keys.js
var keysJS string

func tellKeysApart(t *testing.T, p person) {
	p.call(t, "PUT", "topics/ids?keys=history")
	for _, key := range []string{"AAk=", "AAo=", "ACA="} {
		p.call(t, "POST", "topics/ids/records", slices.Repeat([]string{fmt.Sprintf(`{"key":{"base64":%q},"value":"x"}`, key)}, 60)...)
	}
	p.goTo("topics/ids")
	p.click("hex 00 20")
	p.seesRows(span(179, 130)...)
	p.click("← Older")
	p.seesRows(span(129, 120)...)
	p.click("ids")
	p.enter("Key", "hex 000A")
	p.seesRows(span(119, 70)...)
	p.goTo("topics/ids/history?base64=AAk%3D")
	p.seesRows(span(59, 10)...)

	eval[bool](p.tab, keysJS+"true")
	p.until("a verdict", `'verdict' in window`)
	require.Equal(t, "ok", eval[string](p.tab, "verdict"))
}

func keepAnAuditTrail(t *testing.T, p person) {
	isAppendOnly := func() any {
		return p.field(t, "topics?prefix=ledger", "topics").([]any)[0].(map[string]any)["append_only"]
	}
	const forged = `{"value":"x","time":"2020-01-01T12:00:00Z","headers":{"logd-writer":"mallory"}}`
	p.run(command(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}))
	p.call(t, "POST", "topics/ledger/records", forged)
	p.goTo("topics/ledger/settings")
	p.confirm(func() { p.click("Switch on…") }, isAppendOnly, "Switch on", "keep its records forever")
	p.sees("append-only from offset 1", "Retention: forever", "Nobody can trim or delete")
	for _, refused := range []string{"Trim…", "Delete topic…", "Retention size", "Retention period"} {
		require.False(t, p.has(refused), refused)
	}

	p.call(t, "POST", "topics/ledger/records", forged)
	p.click("Records")
	p.sees("2020-01-01 12:00:00 UTC appended 20")
	p.click("0")
	p.sees("Writer mallory unverified", "2020-01-01 21:00:00 Asia/Tokyo", "Appended 20")
	p.click("Newer →")
	p.sees("Writer proxy1 set by the cluster")

	p.click("ledger", "Settings")
	switchOff := func() {
		p.click("Switch off…")
		p.fill("Type the topic’s name to confirm", "ledger")
	}
	p.confirm(switchOff, isAppendOnly, "Switch off", "The cluster’s retention will apply")
	p.waitFor("Delete topic…")
	require.Empty(t, isAppendOnly())
}

func paceAQueue(t *testing.T, p person) {
	const queue = "topics/digests/queues/send"
	p.scheduleReminder(t, "digests", "")
	p.goTo(queue)
	p.sees("Lag 1 Including 1 scheduled")
	require.EqualValues(t, 1, p.field(t, queue, "lag"))

	p.click("Settings…")
	p.fill("Rate limit", "100")
	p.fill("Rate period", "1m")
	p.fill("Time zone", "Asia/Tokyo")
	p.enter("Schedule", "nightly")
	p.sees("Not accepted", "nightly")
	p.forgive("status of 400")
	require.Empty(t, p.field(t, queue, "rate_limit"))
	p.fill("Burst", "7")
	p.click("Skip overlap")
	p.enter("Schedule", "30 2 1 1 *")
	p.sees("100 jobs in 1m, in bursts of up to 7", "without overlap", "-12-31 17:30:00 UTC", "-01-01 02:30:00 Asia/Tokyo")

	p.click("Settings…")
	for _, label := range []string{"Rate limit", "Rate period", "Burst", "Schedule", "Time zone"} {
		p.fill(label, " ")
	}
	p.click("Skip overlap")
	p.click("Save")
	p.until("neither setting", `!/Rate limit|Next job/.test(person.text())`)
	require.Empty(t, p.field(t, queue, "cron"))
	require.Empty(t, p.field(t, queue, "rate_limit"))
}

func changeJobsByKey(t *testing.T, p person) {
	const queue = "topics/calls/queues/dial"
	states := func() any {
		var all []any
		for offset := range 3 {
			all = append(all, p.field(t, fmt.Sprint(queue, "/jobs/", offset), "state"))
		}
		return all
	}
	p.call(t, "PUT", "topics/calls?keys=history")
	p.call(t, "PUT", queue)
	p.call(t, "POST", "topics/calls/records", `{"key":{"base64":"/wA="},"value":"x"}`, `{"key":"bob","value":"x"}`)
	p.goTo("topics/calls/produce")
	p.fill("Key", "hex ff 00")
	p.choose("Priority", "3")
	p.click("Produce")
	p.sees("Record 2", "Priority 3")
	p.goTo(queue)
	p.sees("priority 3")
	require.NotContains(t, eval[string](p.tab, `person.text()`), "1970")

	p.enter("Key", "hex ff 00")
	p.seesRows(0, 2)
	p.click("Move all of this key…")
	p.enter("Due", "2h")
	p.sees("Moved 2 jobs.")
	require.Equal(t, []any{"scheduled", "ready", "scheduled"}, states())
	p.confirm(func() { p.click("Cancel all of this key…") }, states, "Cancel jobs", "hex ff 00")
	p.sees("Cancelled 2 jobs.", "jobs have this key")

	p.click("Clear", "Select job 1", "Move…")
	p.enter("Due", "2h")
	p.sees("Moved 1 job.")
	require.Equal(t, []any{"finished", "scheduled", "finished"}, states())
}
