package agent_test

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
)

// A minute where a month was meant deletes records at once and for good. The log and the page report how
// many. They do not report a change that deletes nothing.
func TestAChangeOfRetainSaysWhatItDeletes(t *testing.T) {
	w := newWorld(t)
	c := w.config("n1", 1)
	log := new(testutil.Log)
	a, err := agent.Open(c, agent.Deps{Version: "test", Logger: hclog.New(&hclog.LoggerOptions{Output: log})})
	require.NoError(t, err)
	n := w.run(a)
	n.until("ready", isReady)
	for i := range 10 {
		w.produce(fmt.Sprint(i), n)
	}
	const told = "this change of retain deletes records"
	reload := func(keep config.Retain) {
		_, err := a.Reload(func() (config.Node, error) {
			next := c
			next.Retain = keep
			return next, nil
		})
		require.NoError(t, err)
	}
	reload(config.Retain{Age: 30 * 24 * time.Hour, Size: 1 << 40})
	require.Empty(t, log.With(told))

	reload(config.Retain{Age: time.Nanosecond}) // on a fast machine, the tenth record may be less than a millisecond old
	warned := log.With(told)
	require.Len(t, warned, 1)
	for _, part := range []string{"[WARN]", "records=10", "bytes=", "lowest=0", "lowest_after=10", "left=0", "age=1ns"} {
		require.Contains(t, warned[0], part)
	}
	testutil.Eventually(t, patience, func() error {
		if found := log.With("lowest offset moved"); len(found) == 0 {
			return fmt.Errorf("it has not come to that")
		}
		return nil
	})
	reload(config.Retain{Age: 2 * time.Nanosecond})
	require.Len(t, log.With(told), 1, "nothing is left to go")

	req, err := http.NewRequestWithContext(testutil.Context(t, patience), http.MethodGet, "http://"+a.AdminAddr()+"/api/events", nil)
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	events := bufio.NewScanner(resp.Body)
	for events.Scan() && !strings.Contains(events.Text(), "a change of retain deletes 10 records") {
	}
	require.NoError(t, events.Err())
	require.Contains(t, events.Text(), "the lowest offset goes from 0 to 10, and 0 are left")
	http.DefaultClient.CloseIdleConnections()
}
