package e2e_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/promises"
)

// unprovoked matches the metrics of the libraries that TestLibraryMetricsMove does not wait for.
var unprovoked = regexp.MustCompile(strings.Join([]string{
	`_raft_fsm_apply_duration_`,                 // Raft applies entries to our state machine in groups
	`_raft_install_handle_`,                     // the replica handles InstallSnapshot in place of Raft
	`_serf_\w+_queue_`,                          // sampled every 30 seconds
	`_serf_(events|flaps)_`,                     // logd sends no events, and no member returns after gossip has declared it failed
	`_serf_queries_`,                            // only members of v0.5.0 get queries
	`_gossip_(health|degraded|udp_silent|join)`, // need a bad network
}, "|"))

// Raft, serf and memberlist report to global sinks, under keys that are plain strings. Another version of a library can
// therefore leave a metric at zero although everything compiles.
func TestLibraryMetricsMove(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	still, library := map[string]bool{}, regexp.MustCompile(`^logd_(raft|serf|gossip)_|^logproxy_(serf_joins|gossip_udp)_`)
	for _, line := range promises.Released(t, "metrics") {
		if name := strings.Fields(line)[1]; library.MatchString(name) && !unprovoked.MatchString(name) {
			still[name] = true
		}
	}
	require.NotEmpty(t, still)
	w := prepare(t, nil, func(o *harness.Options) {
		o.NodeConfig = "log { segment_size = \"1MiB\" }\nretain { size = \"4MiB\" }\n"
	})
	scrape := func(admin string) {
		for series, value := range w.metrics(admin) {
			if name, labels, _ := strings.Cut(series, "{"); value > 0 {
				require.NotContains(t, labels, `peer=""`, name)
				delete(still, strings.TrimSuffix(name, "_count"))
			}
		}
	}
	w.up()
	w.nextOffset("client") // the leader verifies that it leads
	scrape(w.proxy.Admin)

	// A follower falls behind the log's start, and gets a checkpoint.
	behind := w.follower()
	scrape(behind.Admin)
	w.kill(behind)
	conn := w.naive()
	w.until("retention moves the log's start", func() error { // once it has passed a checkpoint
		_, err := harness.Produce(w.ctx, conn, 1_000_000, func(sent int) bool { return sent < 2 })
		require.NoError(t, err)
		for _, n := range w.RunningNodes() {
			if !hasFile(n, "log/start") {
				return fmt.Errorf("not on %s", n.Name)
			}
		}
		return nil
	})
	w.up()

	// A member leaves, and the leader loses its majority.
	require.NoError(t, w.proxy.Stop(w.ctx))
	leader := w.leader()
	for _, n := range w.others(leader) {
		scrape(n.Admin)
		w.kill(n)
	}
	w.until("all metrics have moved", func() error {
		scrape(leader.Admin)
		if len(still) > 0 {
			return fmt.Errorf("still zero: %v", slices.Sorted(maps.Keys(still)))
		}
		return nil
	})
}
