package monitoring_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/tools/monitoring"
)

// notShown lists the metrics that are in no panel, each with the reason.
var notShown = map[string]string{
	`logd_mirror_.*`: "a mirror has its own page, and alerts",

	`grpc_(client|server)_started_total`:                                                           "finished calls and open calls are shown",
	`grpc_client_(handling_seconds|msg_received_total|msg_sent_total)`:                             "the nodes' side of the same calls is shown",
	`(logd|logproxy)_config_last_reload_success_timestamp_seconds`:                                 "a timestamp; failures are shown",
	`logd_(acl|tls)_last_reload_timestamp_seconds`:                                                 "a timestamp; failures are shown or raise an alert",
	`logd_(commitlog_entries_total|replica_(last|state_agreed)_index)`:                             "counts Raft entries; records and bytes are shown",
	`logd_raft_((proposals|append_entries)_total|(commit|dispatch|fsm_apply_batch)_entries)`:       "counts Raft entries; records and bytes are shown",
	`logd_raft_(append_handle|fsm_apply|fsm_enqueue)_duration_seconds`:                             "parts of a duration that is shown",
	`logd_raft_((became_(leader|follower)_total)|(election|vote_handle)_duration_seconds)`:         "the leader and the candidacies are shown",
	`logd_raft_(install_handle|install_rpc|checkpoint|fsm_restore)_duration_seconds`:               "rare events, whose count is shown",
	`logd_(raft_leader_checks_total|replica_read_index_calls)`:                                     "parts of linearizable reads, whose duration is shown",
	`logd_(replica_(repairs|repaired_entries)|commitlog_scrub_passes)_total`:                       "repaired entries and scrubbed bytes are shown",
	`(logd|logproxy)_gossip_(alive_messages_total|tcp_(accepts|connects)_total)`:                   "members and traffic are shown",
	`(logd|logproxy)_gossip_(probe|round|sync)_duration_seconds`:                                   "the health score and degraded probes are shown",
	`(logd|logproxy)_serf_((events|queries|joins|leaves|left|updates)_total|.*_message(s|_bytes))`: "members and their changes are shown",
	`logproxy_forward_dropped_records_total`:                                                       "the clients of these records had left",
	`logd_consumer_last_lost_job_timestamp_seconds`:                                                "for an alert; the lost jobs are shown",
	`logd_consumer_last_dead_letter_timestamp_seconds`:                                             "for an alert; the dead letters are shown",
	`logd_bucket_restore_point_timestamp_seconds`:                                                  "a timestamp; the age is shown",
	`logd_topics_fullest_share_ratio`:                                                              "for an alert; the whole state is shown",
	`logd_topics_(pinned|room)_bytes`:                                                              "the first is always 0, and the free disk space is shown",
	`logproxy_gossip_health_score`:                                                                 "always 0, because a proxy never slows its probes",
	`logproxy_route_tables_total`:                                                                  "the effects of a new table are shown",
}

// Every metric needs a panel or a reason in notShown, or operators would see it too late.
func TestEveryMetricIsShown(t *testing.T) {
	shown := map[string]bool{}
	for _, d := range []monitoring.Dashboard{monitoring.Node(), monitoring.Proxy()} {
		for _, p := range d.Panels {
			for _, target := range p.Targets {
				for _, s := range monitoring.Selectors(target.Expr) {
					name := s.Metric
					for _, suffix := range []string{"_bucket", "_sum", "_count"} {
						name = strings.TrimSuffix(name, suffix)
					}
					shown[name] = true
				}
			}
		}
	}
	excused := map[string]int{}
	for name := range metrics(t) {
		if shown[name] {
			continue
		}
		reasons := 0
		for pattern := range notShown {
			if regexp.MustCompile("^(?:" + pattern + ")$").MatchString(name) {
				excused[pattern]++
				reasons++
			}
		}
		require.Equal(t, 1, reasons, "%s is in no panel, or left out for more than one reason", name)
	}
	for pattern := range notShown {
		require.Positive(t, excused[pattern], "%s is needless in notShown: all its metrics are shown", pattern)
	}
}
