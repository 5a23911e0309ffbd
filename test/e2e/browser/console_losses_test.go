package browser_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// scheduleReminder creates a topic with the queue "send", and a job that is due in 20 days.
func (a api) scheduleReminder(t *testing.T, topic, settings string) {
	a.call(t, "PUT", "topics/"+topic+"?"+settings)
	a.call(t, "PUT", "topics/"+topic+"/queues/send")
	req, err := http.NewRequest("POST", string(a)+"v1/topics/"+topic+"/records", strings.NewReader("reminder"))
	require.NoError(t, err)
	req.Header.Set("Logd-Delay", "20d")
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Less(t, resp.StatusCode, 300)
}

func (a api) awaitField(t *testing.T, path, name string, want any) {
	require.EventuallyWithT(t, func(t *assert.CollectT) { require.EqualValues(t, want, a.field(t, path, name)) }, testTimeout, 100*time.Millisecond)
}

func shortenAPeriod(t *testing.T, p person) {
	period := func() any {
		return p.field(t, "topics?prefix=renewals", "topics").([]any)[0].(map[string]any)["retain_seconds"]
	}
	p.scheduleReminder(t, "renewals", "retain_age=30d")
	p.produce(t, "renewals", 2)
	p.awaitField(t, "topics/renewals/preview?retain_age=1s", "records", 3)
	p.goTo("topics/renewals/settings")
	p.fill("Retention period", "1s")
	p.confirm(func() { p.click("Save") }, period, "Change settings", "older than 1s will be deleted: now 3 records", "delete 1 scheduled or delayed job before")
	require.EqualValues(t, 1, period())
}

func keepPinnedJobs(t *testing.T, p person) {
	const queue = "topics/visits/queues/send"
	lag := func() any { return p.field(t, queue, "lag") }
	p.scheduleReminder(t, "visits", "retain_age=1s&retain_size=1GiB&keep_unfinished=true")
	p.awaitField(t, "topics/visits", "lowest_offset", 1)
	p.produce(t, "visits", 1)
	p.goTo(queue)
	for _, point := range []string{"earliest", "30d"} {
		p.confirm(func() { p.click("Rewind…"); p.enter("Continue at", point) }, lag, "Rewind", "keeps 1 pinned job")
		require.EqualValues(t, 2, lag(), point)
	}

	p.goTo("topics/visits/settings")
	p.enter("Delete the records before", "30d")
	p.sees("no records before that point")
	p.enter("Delete the records before", "latest")
	p.sees("also deletes 1 pinned job")
}

// Each dialog shows what the leader has counted, and does exactly that.
func TestSystemConsoleLosses(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := startShop(t)
	for name, task := range map[string]func(*testing.T, person){
		"set a size":          setASize,
		"trim all partitions": trimAllPartitions,
		"trim among holes":    trimAmongHoles,
		"skip to the end":     skipToTheEnd,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := visit(t, b, homeOf(c), "")
			task(t, p)
			p.requireNoProblems()
		})
	}
}

func setASize(t *testing.T, p person) {
	for _, count := range []int{1000, 100} {
		p.call(t, "POST", "topics/scans/records", slices.Repeat([]string{`{"value":"` + strings.Repeat("x", 990) + `"}`}, count)...)
	}
	p.goTo("topics/scans/settings")
	p.enter("Retention size", "5")
	p.sees("Give the size a unit")
	p.fill("Retention size", "1MiB")
	lowest := func() any { return p.field(t, "topics/scans", "lowest_offset") }
	p.confirm(func() { p.click("Save") }, lowest, "Change settings", "beyond 1MiB will be deleted: now 57 records")
	p.awaitField(t, "topics/scans", "lowest_offset", 57)
}

func trimAllPartitions(t *testing.T, p person) {
	p.produce(t, "drafts", 4)
	p.goTo("topics/drafts/settings")
	p.enter("Partitions", "2")
	p.sees("Partitions cannot be removed")
	require.NotContains(t, eval[string](p.tab, `document.querySelector('dialog').textContent`), "elete")
	p.click("Change settings")
	p.sees("Saved the settings")

	p.produce(t, "drafts:1", 3)
	p.goTo("topics/drafts/settings")
	p.enter("Delete the records before", "latest")
	p.waitFor("Delete 7 records")
	p.produce(t, "drafts:1", 2)
	p.click("Delete 7 records")
	p.sees("Trimmed drafts to latest in all 2 partitions.")
	require.Len(t, p.records(t, "drafts"), 2)
}

func trimAmongHoles(t *testing.T, p person) {
	p.call(t, "PUT", "topics/quotes?keys=newest")
	p.call(t, "POST", "topics/quotes/records", slices.Repeat([]string{`{"key":"gold","value":"1"}`}, 1000)...)
	p.call(t, "POST", "topics/quotes/compact")
	require.Eventually(t, func() bool { return len(p.records(t, "quotes")) == 1 }, testTimeout, 100*time.Millisecond)
	p.goTo("topics/quotes/settings")
	p.enter("Delete the records before", "900")
	p.sees("no records before that point")
	p.enter("Delete the records before", "latest")
	p.waitFor("Delete 1 record")
}

func skipToTheEnd(t *testing.T, p person) {
	p.call(t, "PUT", "topics/tolls?partitions=2")
	p.call(t, "PUT", "topics/tolls/queues/bill")
	p.call(t, "POST", "topics/tolls/cursors/count/rewind?to=earliest")
	p.call(t, "POST", "groups/audit-tolls/reset?topic=tolls&to=earliest")
	p.produce(t, "tolls:0", 5)
	for i, skip := range []struct{ path, open, action, text string }{
		{"groups/audit-tolls", "Reset…", "Reset", "skip 5 records"},
		{"topics/tolls/cursors/count", "Rewind…", "Rewind", "skip 35 records"},
		{"topics/tolls/queues/bill", "Rewind…", "Rewind", "drops 65 unfinished jobs"},
	} {
		p.goTo(skip.path)
		p.click(skip.open)
		p.enter("Continue at", "latest")
		p.sees(skip.text)
		p.produce(t, fmt.Sprint("tolls:", i%2), 30)
		p.click(skip.action)
		p.sees("Moved ")
		p.awaitField(t, skip.path, "lag", 30)
	}
}
