package agent_test

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// If an operator sets retain.age to a minute instead of a month, the node deletes records at once and permanently. Its
// log and its admin page report how many. They do not report a change that deletes nothing.
func TestAChangeOfRetainReportsHowManyRecordsItDeletes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	log := new(testutil.Log)
	a, err := agent.Open(c, agent.Deps{Version: "test", Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
	require.NoError(t, err)
	n := w.run(a)
	n.waitUntil("ready", isReady)
	for i := range 10 {
		w.produce(fmt.Sprint(i), n)
	}
	const warning = "this change of retain deletes records"
	reload := func(keep config.Retain) {
		_, err := a.Reload(func() (config.Node, error) {
			next := c
			next.Retain = keep
			return next, nil
		})
		require.NoError(t, err)
	}
	reload(config.Retain{Age: 30 * 24 * time.Hour, Size: 1 << 40})
	require.Empty(t, log.With(warning))

	reload(config.Retain{Age: time.Nanosecond}) // on a fast machine, the tenth record may be less than a millisecond old
	warned := log.With(warning)
	require.Len(t, warned, 1)
	for _, part := range []string{"[WARN]", "records=10", "10 of 10 in default", "age=1ns"} {
		require.Contains(t, warned[0], part)
	}
	testutil.Eventually(t, timeout, func() error {
		if found := log.With("lowest position moved"); len(found) == 0 {
			return fmt.Errorf("the lowest offset has not moved yet")
		}
		return nil
	})
	reload(config.Retain{Age: 2 * time.Nanosecond})
	require.Len(t, log.With(warning), 1, "a change that deletes no records is not logged")

	resp, err := testutil.Open(testutil.Context(t, timeout), testutil.OneShot(), "http://"+a.AdminAddr()+"/api/events")
	require.NoError(t, err)
	defer resp.Body.Close()
	events := bufio.NewScanner(resp.Body)
	for events.Scan() && !strings.Contains(events.Text(), "a change of retain deletes 10 records") {
	}
	require.NoError(t, events.Err())
	require.Contains(t, events.Text(), "10 of 10 in default")
}

// The operator reads the warning in the output of logd reload. The warning counts only the topics to which the node's
// retain settings apply.
func TestAReloadRespondsWithTheTopicsThatLoseRecords(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.Declared = []config.Topic{{Name: "audit", RetainAge: 24 * time.Hour}}
	o := w.operate(c)
	o.awaitTopics("audit 0-0 24h", "default 0-0 0h")
	for i, topic := range []string{"a", "b", "c", "d", "e", "f", "g", "audit", "exempted", "deleted"} {
		o.write(topic, i+1, 1)
	}
	_, err := o.admin.DeleteTopic(o.ctx, &logv1.DeleteTopicRequest{Topic: "deleted"})
	require.NoError(t, err)
	o.clockSkew.Store(int64(2 * time.Hour))
	o.write("g", 2, 1)

	o.cfg.Retain.Age = time.Hour
	o.cfg.Declared = []config.Topic{{Name: "audit", RetainAge: time.Hour}, {Name: "exempted", RetainAge: 24 * time.Hour}}
	require.Equal(t, []string{
		"a change of retain deletes 28 records: 7 of 9 in g, 6 of 6 in f, 5 of 5 in e, 4 of 4 in d, 3 of 3 in c, the rest in 2 more",
		`a change of retain_age deletes 8 records of topic "audit": its lowest offset goes from 0 to 8, and 0 are left`,
	}, o.reload())
	o.awaitTopics("a 1-1 0h", "audit 8-8 1h", "b 2-2 0h", "c 3-3 0h", "d 4-4 0h", "default 0-0 0h", "e 5-5 0h", "exempted 0-9 24h", "f 6-6 0h", "g 7-9 0h")
	require.Empty(t, o.reload())
}
