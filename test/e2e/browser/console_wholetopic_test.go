package browser_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// A person does the same things in a topic with one partition and in one with several, and gets the same.
func TestSystemConsoleWholeTopics(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := startShop(t)
	run := func(name string, task func(*testing.T, person)) {
		t.Run(name, func(t *testing.T) {
			p := visit(t, b, homeOf(c), "")
			task(t, p)
			p.requireNoProblems()
		})
	}
	for _, partitions := range []int{1, 6} {
		for name, task := range map[string]func(t *testing.T, p person, topic string){
			"jump":      jumpAndTurnPages,
			"search":    searchAndHighlight,
			"follow":    followThroughATrim,
			"recreate":  openALinkOfADeletedTopic,
			"find-jobs": findJobsOfAKey,
		} {
			topic := fmt.Sprint(name, "-", partitions)
			run(topic, func(t *testing.T, p person) {
				p.call(t, "PUT", fmt.Sprintf("topics/%s?keys=history&partitions=%d", topic, partitions))
				task(t, p, topic)
			})
		}
	}
	run("growth", keepReadingThroughAGrowth)
	run("explain jobs", explainJobs)
}

// seesValues waits until the table has exactly these values, in this order.
func (p person) seesValues(values ...string) {
	p.t.Helper()
	want, err := json.Marshal(values)
	require.NoError(p.t, err)
	p.until(fmt.Sprint("the values ", values),
		fmt.Sprintf(`person.isReady() && JSON.stringify([...document.querySelectorAll('tbody .data.line')].map((e) => e.textContent)) === %q`, want))
}

func (a api) values(t *testing.T, topic string) (all []string) {
	for _, r := range a.records(t, topic) {
		all = append(all, r.Value)
	}
	return all
}

func reversed(values []string) []string {
	values = slices.Clone(values)
	slices.Reverse(values)
	return values
}

func orderTime(i int) time.Time {
	return time.Date(2024, 3, 1, 0, 0, 0, 0, time.UTC).Add(time.Duration(i) * 30 * time.Second)
}

// importOrders appends one batch. Its records are stored partition by partition, so not in the order of their own times.
func (a api) importOrders(t *testing.T, topic string, n int) {
	var lines []string
	for i := range n {
		lines = append(lines, fmt.Sprintf(`{"key":"customer-%d","value":"order %d","time":%q}`, i%37, i, orderTime(i).Format(time.RFC3339)))
	}
	a.call(t, "POST", "topics/"+topic+"/records", lines...)
}

func jumpAndTurnPages(t *testing.T, p person, topic string) {
	p.importOrders(t, topic, 620)
	all := p.values(t, topic)
	pageFrom := func(i int) []string { return all[i:min(i+50, len(all))] }
	p.goTo("topics/" + topic)
	p.seesValues(reversed(all[570:])...)
	require.False(t, p.has("Newer →"))
	p.click("← Older")
	p.seesValues(reversed(all[520:570])...)
	p.click("Newer →")
	p.seesValues(reversed(all[570:])...)
	require.False(t, p.has("Newer →"))

	for _, order := range []int{300, 301, 302, 455} {
		p.enter("Offset or time", orderTime(order).Format(time.DateTime))
		at := slices.Index(all, fmt.Sprint("order ", order))
		p.seesValues(pageFrom(at)...)
		p.click("← Older")
		p.seesValues(all[max(at-50, 0):at]...)
		p.click("Newer →")
		p.seesValues(pageFrom(at)...)
	}

	p.enter("Offset or time", "earliest")
	p.seesValues(pageFrom(0)...)
	require.False(t, p.has("← Older"))
	var last record
	require.NoError(t, json.Unmarshal(p.call(t, "GET", "topics/"+topic+"/records?from=-5&n=1"), &last))
	p.enter("Offset or time", "-5")
	p.seesValues(pageFrom(slices.Index(all, last.Value))...)
	p.enter("Offset or time", "0:7")
	p.seesValues(pageFrom(slices.Index(all, p.values(t, topic+":0")[7]))...)
}

func searchAndHighlight(t *testing.T, p person, topic string) {
	p.importOrders(t, topic, 120)
	p.call(t, "POST", "topics/"+topic+"/records",
		fmt.Sprintf(`{"key":"far","value":"%s Needle"}`, strings.Repeat("hay ", 1000)), `{"key":"escaped","value":"{\"city\":\"K\\u00f6ln\"}"}`)
	p.goTo("topics/" + topic)
	p.enter("Text", "order")
	p.sees("50 found on this page. There are older matches too.")
	p.click("← Older", "← Older")
	p.sees("20 found from here to the oldest record.")
	for search, mark := range map[string]string{"needle": "Needle", "KÖLN": `K\u00f6ln`} {
		p.enter("Text", search)
		p.sees("1 found in all of " + topic)
		p.until("the mark "+mark, fmt.Sprintf(`document.querySelector('mark')?.textContent === %q`, mark))
	}
}

func followThroughATrim(t *testing.T, p person, topic string) {
	p.goTo("topics/" + topic + "?follow=1&text=wanted")
	p.sees("Waiting for a match")
	p.call(t, "POST", "topics/"+topic+":0/records", `{"key":"a","value":"wanted 1"}`, `{"key":"b","value":"wanted 2"}`, `{"key":"c","value":"other"}`)
	p.seesValues("wanted 2", "wanted 1")
	p.call(t, "POST", "topics/"+topic+":0/trim?before=1")
	p.seesValues("wanted 2")
	p.click("Stop following")
	p.waitFor("Follow live")
	p.seesValues("wanted 2")

	p.enter("Offset or time", "0")
	p.sees("The records before offset 1 are deleted")
	p.seesValues("wanted 2")
	p.forgiveRefusals()
}

// forgiveRefusals accepts the browser's messages about responses that the console expects and handles.
func (p person) forgiveRefusals() { p.forgive("the server responded with a status of 4") }

func openALinkOfADeletedTopic(t *testing.T, p person, topic string) {
	p.call(t, "POST", "topics/"+topic+":0/records", `{"key":"k","value":"of the old topic"}`)
	p.goTo("topics/" + topic)
	p.seesValues("of the old topic")
	ofTable := eval[string](p.tab, `document.querySelector('tbody a[href*="/records/"]').hash.slice(2)`)
	p.goTo("topics/" + topic + ":0/records/0")
	p.sees("of the old topic")
	ofAddressBar := eval[string](p.tab, `location.hash.slice(2)`)

	p.goTo("nodes")
	p.call(t, "DELETE", "topics/"+topic)
	p.call(t, "PUT", "topics/"+topic)
	p.call(t, "POST", "topics/"+topic+"/records", `{"value":"of the new topic"}`)
	for _, view := range []string{ofTable, ofAddressBar} {
		p.goTo(view)
		p.sees("The topic of this record was deleted")
	}
	p.forgiveRefusals()
}

func findJobsOfAKey(t *testing.T, p person, topic string) {
	queue := "topics/" + topic + "/queues/send"
	p.call(t, "PUT", queue)
	p.importOrders(t, topic, 37)
	p.call(t, "POST", "topics/"+topic+":0/records", `{"key":"customer-3","value":"by hand"}`)
	p.goTo(queue)
	p.enter("Key", "customer-3")
	p.until("two jobs", `document.querySelectorAll('tbody tr').length === 2`)
	p.sees("order 3", "by hand")

	p.click("Move all of this key…")
	p.waitFor("Due")
	example := eval[string](p.tab, `person.text().match(/a time like (.*?),/)[1]`)
	p.enter("Due", example)
	p.sees("Moved 2 jobs")
	p.click("Cancel all of this key…", "Cancel jobs")
	p.sees("Cancelled 2 jobs", "No unfinished or dead jobs have this key")
	require.EqualValues(t, 36, p.field(t, queue, "lag"))
}

func keepReadingThroughAGrowth(t *testing.T, p person) {
	p.call(t, "PUT", "topics/growing?keys=history")
	p.call(t, "PUT", "topics/growing/queues/send")
	p.call(t, "POST", "topics/growing/records", `{"key":"bob","value":"first"}`, `{"key":"ann","value":"before"}`)
	p.goTo("topics/growing?follow=1")
	p.seesValues("before", "first")
	p.call(t, "PATCH", "topics/growing?partitions=4")
	p.call(t, "POST", "topics/growing:3/records", `{"key":"ann","value":"after"}`)
	p.seesValues("after", "before", "first")

	// These addresses were shared before the growth.
	p.goTo("topics/growing?until=1")
	p.seesValues("first")
	p.goTo("topics/growing?order=oldest&from=1")
	p.seesValues("before", "after")
	p.goTo("topics/growing/queues/send/jobs/1")
	p.sees("Job 1", "before")
	p.goTo("topics/growing/records/1")
	p.sees("Record 1", "before")
	p.click("Newer →")
	p.sees("Record 3:0", "after")

	p.goTo("topics/growing:3/records/0")
	p.click("ann")
	p.seesValues("after", "before")

	p.goTo("topics/growing?text=r")
	p.choose("Partition", "Partition 3")
	eval[bool](p.tab, `person.control('Partition').dispatchEvent(new Event('change'))`)
	p.sees("1 found in all of growing:3")
	p.forgiveRefusals()
}

func explainJobs(t *testing.T, p person) {
	const queue = "topics/chores/queues/do"
	p.call(t, "PUT", "topics/chores")
	p.call(t, "PUT", queue+"?lease=1s")
	p.goTo("topics/chores/produce")
	p.fill("Value", "sweep")
	p.enter("Delay", "10€")
	p.sees("Not accepted", "10€")
	p.forgiveRefusals()

	p.produce(t, "chores", 2)
	p.failJob(t, queue, strings.Repeat("unreachable ", 20))
	p.call(t, "POST", queue+"/receive?worker=broom")
	p.goTo(queue)
	p.sees("unreachable unreachable…", "worker broom")
	p.goTo(queue + "/jobs/1")
	p.sees("Its lease has expired", "worker broom")
}

// downloadAfterAJump saves what the page shows, and what follows it.
func downloadAfterAJump(t *testing.T, d downloader) {
	d.call(t, "PUT", "topics/imports?partitions=6")
	d.importOrders(t, "imports", 200)
	all := slices.DeleteFunc(d.values(t, "imports"), func(value string) bool { return !strings.Contains(value, "order 1") })
	d.goTo("topics/imports?text=order+1")
	d.enter("Offset or time", "0:0")
	d.seesValues(all[:50]...)
	d.click("Newer →")
	d.seesValues(all[50:100]...)
	for scope, want := range map[string][]string{"This page: 50 records": all[50:100], "All matches from this page on": all[50:], "All matches": all} {
		var got []string
		for _, row := range parseCSV(t, d.download(scope, "CSV", "imports.csv"), ',')[1:] {
			got = append(got, row[5])
		}
		require.Equal(t, want, got, scope)
	}
}
