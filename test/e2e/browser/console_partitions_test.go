package browser_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func choosePartitions(t *testing.T, p person) {
	p.goTo("new-topic")
	p.fill("Name", "-views")
	p.fill("Partitions", "3")
	p.click("Create")
	p.sees("The topic has no records", "3 partitions")
	p.call(t, "POST", "topics/-views:2/records", `{"null_value":true,"empty_key":true,"headers":{"trace":{"null_value":true}}}`)
	p.click("Newest", "2")
	p.seesRows(0)
	p.sees("Offsets 0 to 0")
	p.choose("Partition", "Partition 0")
	eval[bool](p.tab, `person.control('Partition').dispatchEvent(new Event('change'))`)
	p.sees("-views:0", "Next offset 0")
	p.goTo("topics/-views:2/records/0")
	p.sees("empty", "trace: null")

	p.call(t, "POST", "topics/-views:2/cursors/eu:20billing/rewind?to=earliest")
	p.goTo("topics/-views/consumers")
	p.click("eu:20billing")
	p.sees("Age of the oldest")

	p.goTo("topics/-views:2/settings")
	p.fill("Partitions", "4")
	count := func() any {
		return p.field(t, "topics?prefix=-views", "topics").([]any)[0].(map[string]any)["partitions"]
	}
	p.confirm(func() { p.click("Save") }, count, "Change settings", "Partitions cannot be removed")
}

// KF10. In these tables, seesRows gets the partitions.
func readAllPartitions(t *testing.T, p person) {
	p.call(t, "PUT", "topics/clicks?partitions=12&keys=history")
	p.call(t, "POST", "topics/clicks:10/records", `{"key":"ann","value":"older"}`)
	p.call(t, "POST", "topics/clicks:2/records", `{"key":"ann","value":"newer"}`)
	p.goTo("topics/clicks")
	p.seesRows(2, 10)
	p.click("Follow live")
	p.waitFor("Stop following")
	p.produce(t, "clicks:7", 1)
	p.seesRows(7, 2, 10)
	p.enter("Key", "ann")
	p.seesRows(2, 10)
	p.call(t, "POST", "topics/clicks:1/records", `{"key":"bob","value":"other"}`)
	p.call(t, "POST", "topics/clicks:11/records", `{"key":"ann","value":"newest"}`)
	p.seesRows(11, 2, 10)
	p.click("ann")
	p.sees("Key history")
	p.seesRows(11, 2, 10)
	p.click("0")
	p.sees("Record 11:0", "clicks:11", "newest")

	p.produce(t, "clicks:0", 49)
	p.goTo("topics/clicks")
	p.click("← Older")
	p.seesRows(1, 7, 2, 10)
	p.enter("Offset or time", "1h")
	p.seesRows(append([]int{10, 2, 7, 1, 11}, make([]int, 45)...)...)
	p.click("Newer →")
	p.seesRows(0, 0, 0, 0)
	p.enter("Text", "older")
	p.seesRows(10)
	p.click("By partition")
	p.until("numeric order", `/clicks:0 0 49 .*clicks:9 .*clicks:10 0 1 /.test(person.text())`)

	p.call(t, "POST", "topics/clicks:0/cursors/report/rewind?to=earliest")
	p.click("Consumers", "report")
	p.sees("Lag 49", "All 12 partitions")
	lag := func() any { return p.field(t, "topics/clicks/cursors/report", "lag") }
	p.confirm(func() {
		p.click("Rewind…")
		p.enter("Continue at", "latest")
	}, lag, "Rewind", "in all 12 partitions")
	require.Zero(t, lag())
	p.goTo("topics?q=clicks")
	p.click("1 cursor")
	p.sees("report 12 partitions 0")

	p.goTo("topics/clicks/produce")
	p.fill("Value", "by hand")
	p.click("Produce")
	p.sees("Appended to clicks:", "Show in list", "by hand")
}

func fixJobsOfAllPartitions(t *testing.T, p person) {
	const queue = "topics/letters/queues/print"
	p.call(t, "PUT", "topics/letters?partitions=3")
	p.call(t, "PUT", queue)
	for _, partition := range []string{"letters:0", "letters:1", "letters:2"} {
		p.produce(t, partition, 18)
		p.failJob(t, "topics/"+partition+"/queues/print", "no paper")
	}
	p.goTo(queue + "?state=dead")
	p.click("Select job 0:0", "Select job 2:0", "Redrive")
	p.sees("Redrove 2 jobs", "Dead 1")
	require.Equal(t, "dead", p.field(t, "topics/letters:1/queues/print/jobs/0", "state"))
	p.click("All", "Next →")
	p.seesRows(14, 15, 16, 17)
	p.click("Pause")
	p.waitFor("Resume")

	for _, action := range []string{"Redrive all dead…", "Purge…", "Delete…"} {
		p.click(action)
		p.sees("in all 3 partitions of letters")
		p.click("Back")
	}
	p.click("Purge…")
	p.waitFor("Purge 53 jobs")
	p.produce(t, "letters:1", 1)
	p.click("Purge 53 jobs")
	p.sees("Cancelled 53 jobs")
	require.EqualValues(t, 1, p.field(t, queue, "lag"), "the job that the dialog has not counted")
}

func downloadAllPartitions(t *testing.T, d downloader) {
	d.call(t, "PUT", "topics/scans?partitions=3")
	d.produce(t, "scans:0", 5000)
	d.produce(t, "scans:2", 1)
	d.goTo("topics/scans")
	rows := parseCSV(t, d.download("All records", "CSV", "scans.csv"), ',')
	require.Len(t, rows, 5002)
	require.Equal(t, [][]string{{"partition", "offset"}, {"0", "0"}, {"2", "0"}}, [][]string{rows[0][:2], rows[1][:2], rows[5001][:2]})
}
