package browser_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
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
		p.confirm(func() { p.click("Rewind…"); p.enter("Continue at", point) }, lag, "Rewind", "keeps its pinned jobs")
		require.EqualValues(t, 2, lag(), point)
	}

	p.goTo("topics/visits/settings")
	p.enter("Delete the records before", "30d")
	p.sees("no records before that point")
	p.enter("Delete the records before", "latest")
	p.sees("also deletes 1 pinned job")
}
