package monitoring_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/tools/monitoring"
)

// program returns the path of a Prometheus binary. It looks in the folder where .ci/run unpacks tools, then in PATH.
func program(t *testing.T, name string) string {
	t.Helper()
	if tools := os.Getenv("LOGD_TEST_TOOLS"); tools != "" {
		if path, err := exec.LookPath(filepath.Join(tools, name)); err == nil {
			return path
		}
	}
	path, err := exec.LookPath(name)
	if err != nil {
		t.Skipf("%s is not here: it is in Debian's package prometheus", name)
	}
	return path
}

func TestSystemPromtoolAcceptsTheRules(t *testing.T) {
	suite.Join(t, "system")
	promtool := program(t, "promtool")
	folder, err := filepath.Abs(filepath.Join(repo, "deploy/prometheus"))
	require.NoError(t, err)
	tests, err := filepath.Glob(filepath.Join(folder, "tests/*.yaml"))
	require.NoError(t, err)
	require.NotEmpty(t, tests)
	for _, args := range [][]string{
		{"check", "config", filepath.Join(folder, "prometheus.yml")},
		{"check", "rules", filepath.Join(folder, "rules.yaml")},
		append([]string{"test", "rules"}, tests...),
	} {
		testutil.CombinedOutput(t, exec.CommandContext(t.Context(), promtool, args...))
	}
}

// mayBeEmpty maps the selectors and metrics that may have no data in this test to the reason.
var mayBeEmpty = map[string]string{
	`logproxy_requests_total{code="PermissionDenied"}`: "the series begins with the first denied call",
	`up{job=~"(.*/)?logd-mirror"}`:                     "this test has no mirror",
	"logd_mirror_ready":                                "this test has no mirror",
	"logd_mirror_stopped_topics":                       "this test has no mirror",

	"logproxy_deliver_jobs_total":     "this test has no handler",
	"logproxy_deliver_seconds_bucket": "this test has no handler",
	"logproxy_deliver_handler_up":     "this test has no handler",
	"logproxy_deliver_running":        "this test has no handler",
	"logproxy_enrolments_total":       "this test enrols no sidecar",

	"logd_kafka_group_lag_records":                   "this test has no Kafka client",
	"logd_kafka_group_held_records":                  "this test has no Kafka client",
	"logd_kafka_group_members":                       "this test has no Kafka client",
	"logd_kafka_group_generation":                    "this test has no Kafka client",
	"logd_kafka_group_rebalancing":                   "this test has no Kafka client",
	"logproxy_kafka_request_duration_seconds_bucket": "this test has no Kafka client",
	"logproxy_jwt_fetch_failing":                     "this test has no issuer",
	"logproxy_jwt_keys":                              "this test has no issuer",
	"logproxy_token_expiry_timestamp_seconds":        "this test has no tokens",

	`logproxy_requests_total{method=~".*Stream",code=~"DataLoss|Internal|Unavailable|Unknown"}`: "no stream fails in this test, and a code has no series until it occurs",
}

// afterAFailure are the metrics that have no series until a node has failed.
var afterAFailure = []string{"logproxy_watch_failures_total"}

// timeout bounds every wait. The test does not check timing.
const timeout = 80 * time.Second

// A real Prometheus with the shipped configuration scrapes a real cluster under load. Every query of the
// dashboards has data, every rule is evaluated, and no alert fires. Then a node is killed, and the alerts
// notice.
func TestSystemPrometheusSeesTheCluster(t *testing.T) {
	suite.Join(t, "system")
	prometheus := program(t, "prometheus")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 3*time.Minute, errors.New("the test took too long"))
	t.Cleanup(cancel)
	bin := t.TempDir()
	require.NoError(t, gobuild.Programs(bin))
	began := time.Now()

	policy := filepath.Join(t.TempDir(), "policy.csv")
	require.NoError(t, os.WriteFile(policy, []byte(rules), 0o600))
	store, err := s3test.Start()
	require.NoError(t, err)
	t.Cleanup(store.Close)
	c, proxy, leader, err := harness.Up(ctx, harness.Options{
		Bin: bin, Dir: t.TempDir(), Heartbeat: time.Second, NodeConfig: fmt.Sprintf("acl {\n  policy = %q\n}\ntopics { metrics = [\"default\"] }\ntopic \"orders\" {}\n", policy) +
			fmt.Sprintf("bucket {\n  url = \"s3://logd\"\n  endpoint = %q\n  credentials_file = %q\n  restore_point_interval = \"5s\"\n}\n", store.Endpoint, store.CredentialsFile) +
			"topic \"jobs\" {\n  retain_size = \"1GiB\"\n  keep_unfinished = true\n}\n",
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	startTraffic(ctx, t, proxy)

	p := &server{t: t, ctx: ctx, base: "http://" + net.JoinHostPort(c.Host(201), "9090")}
	p.start(prometheus, c, proxy)

	// Everything is scraped.
	p.until("all targets are up", func() error {
		var targets struct {
			ActiveTargets []struct {
				ScrapeURL, Health, LastError string
				Labels                       map[string]string
			}
		}
		if err := p.get("/api/v1/targets", nil, &targets); err != nil {
			return err
		}
		if len(targets.ActiveTargets) != 4 {
			return fmt.Errorf("%d targets", len(targets.ActiveTargets))
		}
		for _, x := range targets.ActiveTargets {
			if x.Health != "up" || x.LastError != "" {
				return fmt.Errorf("%s is %s: %s", x.ScrapeURL, x.Health, x.LastError)
			}
		}
		return nil
	})

	// Every query has data.
	pending, later := map[usedExpr]bool{}, map[usedExpr]bool{}
	want := func(a usedExpr) {
		asksFor := func(which func(monitoring.Selector) bool) bool {
			return slices.ContainsFunc(monitoring.Selectors(a.expr), which)
		}
		switch {
		case asksFor(func(s monitoring.Selector) bool { return mayBeEmpty[s.String()]+mayBeEmpty[s.Metric] != "" }):
		case asksFor(func(s monitoring.Selector) bool { return slices.Contains(afterAFailure, s.Metric) }):
			later[a] = true
		default:
			pending[a] = true
		}
	}
	isAlert := map[string]bool{}
	for _, r := range alerts() {
		isAlert[r.Expr] = true
	}
	for _, a := range expressions() {
		if !isAlert[a.expr] {
			want(a)
			continue
		}
		for _, s := range monitoring.Selectors(a.expr) { // an alert itself has no value when all is well
			want(usedExpr{a.place, s.String()})
		}
	}
	require.NotEmpty(t, later)
	for excused := range mayBeEmpty {
		require.True(t, slices.ContainsFunc(expressions(), func(a usedExpr) bool { return strings.Contains(a.expr, excused) }), "no expression uses %s", excused)
	}
	total := len(pending) + len(later)
	p.until("every query has data", func() error { return p.checkForData(pending) })
	for _, d := range []monitoring.Dashboard{monitoring.Node(), monitoring.Proxy()} {
		for _, v := range d.Templating.List {
			m := labelValues.FindStringSubmatch(v.Definition)
			if m == nil {
				require.Equal(t, "datasource", v.Type)
				continue
			}
			var choices []string
			require.NoError(t, p.get("/api/v1/label/"+m[2]+"/values", url.Values{"match[]": {grafanaVars.Replace(m[1])}}, &choices))
			require.NotEmpty(t, choices, "%s: nothing to choose from for %s", d.Title, v.Name)
		}
	}
	t.Logf("%d queries had data %s after the cluster started", total-len(later), time.Since(began).Round(time.Second))

	// Every rule is evaluated, and no alert fires.
	states := func() map[string]string {
		var found struct {
			Groups []struct {
				Rules []struct{ Name, Health, LastError, State string }
			}
		}
		require.NoError(t, p.get("/api/v1/rules", nil, &found))
		all := map[string]string{}
		n := 0
		for _, g := range found.Groups {
			for _, r := range g.Rules {
				n++
				require.Equal(t, "ok", r.Health, "%s: %s", r.Name, r.LastError)
				all[r.Name] = r.State
			}
		}
		rules := 0
		for _, g := range monitoring.Rules() {
			rules += len(g.Rules)
		}
		require.Equal(t, rules, n)
		return all
	}
	p.until("every alert is inactive", func() error {
		for name, state := range states() {
			if state == "firing" {
				return harness.Permanent(fmt.Errorf("%s fires", name))
			}
			if state == "pending" && !slices.Contains(slowMachineAlerts, name) {
				return fmt.Errorf("%s is pending", name)
			}
		}
		return nil
	})

	// A node is killed. Its alerts become pending, since they fire only after a delay.
	require.NoError(t, leader.Kill())
	p.until("the dead node is seen", func() error {
		now := states()
		for _, name := range []string{"LogdNodeDown", "LogdPeerUnhealthy", "LogdGossipMembersMissing", "LogproxyUpstreamUnhealthy"} {
			if now[name] != "pending" {
				return fmt.Errorf("%s is %s", name, now[name])
			}
		}
		return p.checkForData(later)
	})
	var active struct {
		Alerts []struct{ Labels, Annotations map[string]string }
	}
	require.NoError(t, p.get("/api/v1/alerts", nil, &active))
	for _, a := range active.Alerts {
		for _, text := range a.Annotations {
			require.NotContains(t, text, "no value", a.Labels["alertname"])
			require.NotContains(t, text, "error", a.Labels["alertname"])
			require.NotContains(t, text, "{{", a.Labels["alertname"])
		}
		if a.Labels["alertname"] == "LogdNodeDown" {
			require.Contains(t, a.Annotations["summary"], leader.Admin)
		}
	}
	t.Logf("all %d queries had data, and the alerts noticed the killed node, after %s", total, time.Since(began).Round(time.Second))
}

// slowMachineAlerts are alerts that are allowed to be pending on a machine that is busy with other tests.
// LogdDiskLowSoon extrapolates the free space of a disk that those tests and the compiler's cache fill too.
var slowMachineAlerts = []string{"LogdSyncSlow", "LogdGossipUnhealthy", "LogproxyHolds", "LogdLeaderFlaps", "LogdDiskLowSoon"}

// rules is the access policy. It lets the nodes join, the proxy's clients do everything, and the harness observe.
const rules = `p, nodes, *, join
g, node1, nodes
g, node2, nodes
g, node3, nodes
p, admin, *, admin
p, proxy1, *, impersonate
p, proxy1, *, produce
p, proxy1, *, consume
`

// startTraffic starts traffic of every kind that the dashboards show.
func startTraffic(ctx context.Context, t *testing.T, proxy *harness.Proxy) {
	t.Helper()
	ctx, stop := context.WithCancel(ctx)
	conn, err := harness.Naive(proxy.Addr)
	require.NoError(t, err)
	client := logv1.NewLogClient(conn)
	load := &harness.Load{Producers: 2}
	ended := make(chan struct{}, 5)
	run := func(f func()) {
		go func() { // joined by the cleanup
			defer func() { ended <- struct{}{} }()
			f()
		}()
	}
	run(func() { load.Run(ctx, conn) })
	run(func() { _ = harness.Tail(ctx, conn, 0, func(*logv1.Record) bool { return true }) })
	run(func() { makeRareCalls(ctx, client) })
	run(func() { // a queue worker that waits for records and gets none
		for ctx.Err() == nil {
			call, cancel := context.WithTimeout(ctx, 10*time.Second)
			if _, err := logv1.NewTopicsClient(conn).Receive(call, &logv1.ReceiveRequest{Topic: "orders", Queue: "mail", WaitMs: 2000}); err != nil {
				<-call.Done()
			}
			cancel()
		}
	})
	run(func() { finishJobs(ctx, logv1.NewTopicsClient(conn)) })
	t.Cleanup(func() {
		stop()
		for range cap(ended) {
			<-ended
		}
		_ = conn.Close()
	})
}

// makeRareCalls makes the rarer calls: session reads, linearizable reads, GetOffsets, and a produce that is refused.
func makeRareCalls(ctx context.Context, client logv1.LogClient) {
	session := metadata.AppendToOutgoingContext(ctx, "logd-session", "watched")
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		_, _ = client.Consume(session, &logv1.ConsumeRequest{}, grpc.WaitForReady(true))
		_, _ = client.Consume(ctx, &logv1.ConsumeRequest{Linearizable: true})
		_, _ = client.GetOffsets(ctx, &logv1.GetOffsetsRequest{})
		_, _ = client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 1<<20)}}) // a little too large
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// server is a Prometheus.
type server struct {
	t    *testing.T
	ctx  context.Context // the test's context; the server lives as long as the test
	base string
}

// start runs Prometheus with the shipped configuration, but with other addresses and shorter intervals.
func (p *server) start(path string, c *harness.Cluster, proxy *harness.Proxy) {
	p.t.Helper()
	dir := p.t.TempDir()
	var config map[string]any
	require.NoError(p.t, yaml.Unmarshal([]byte(read(p.t, "deploy/prometheus/prometheus.yml")), &config))
	config["global"] = map[string]any{"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"}
	admins := map[string][]string{"logproxy": {proxy.Admin}, "logd-mirror": {}}
	for _, n := range c.Nodes {
		admins["logd"] = append(admins["logd"], n.Admin)
	}
	for _, job := range config["scrape_configs"].([]any) {
		job := job.(map[string]any)
		targets := job["static_configs"].([]any)[0].(map[string]any)
		require.Contains(p.t, admins, job["job_name"])
		targets["targets"] = admins[job["job_name"].(string)]
	}
	text, err := yaml.Marshal(config)
	require.NoError(p.t, err)
	file := filepath.Join(dir, "prometheus.yml")
	require.NoError(p.t, os.WriteFile(file, text, 0o600))
	for _, name := range config["rule_files"].([]any) {
		rules := read(p.t, filepath.Join("deploy/prometheus", name.(string)))
		require.NoError(p.t, os.WriteFile(filepath.Join(dir, name.(string)), []byte(rules), 0o600))
	}
	process := &harness.Process{Name: "prometheus", Path: path, Log: filepath.Join(dir, "prometheus.log"), Args: []string{
		"--config.file=" + file, "--storage.tsdb.path=" + filepath.Join(dir, "data"),
		"--web.listen-address=" + strings.TrimPrefix(p.base, "http://"), "--log.level=warn",
	}}
	require.NoError(p.t, process.Start())
	p.t.Cleanup(func() {
		if process.IsRunning() {
			require.NoError(p.t, process.Kill())
		}
		if p.t.Failed() {
			p.t.Logf("the end of Prometheus' log:\n%s", process.Tail(40))
		}
	})
	p.until("Prometheus is ready", func() error {
		if !process.IsRunning() {
			return harness.Permanent(errors.New("the Prometheus process has ended: " + process.Tail(20)))
		}
		_, err := harness.Get(p.ctx, p.base+"/-/ready")
		return err
	})
}

func (p *server) until(what string, ok func() error) {
	p.t.Helper()
	require.NoError(p.t, harness.Within(p.ctx, timeout, what, ok))
}

// get asks Prometheus' API, and decodes the data of the response.
func (p *server) get(path string, form url.Values, data any) error {
	page, err := testutil.Fetch(p.ctx, http.DefaultClient, p.base+path+"?"+form.Encode())
	if err != nil {
		return err
	}
	var response struct {
		Status, Error string
		Data          json.RawMessage
	}
	if err := json.Unmarshal([]byte(page.Body), &response); err != nil {
		return fmt.Errorf("%s: status %d: %w", path, page.Code, err)
	}
	if response.Status != "success" {
		return fmt.Errorf("%s: %s: %s", path, form, response.Error)
	}
	return json.Unmarshal(response.Data, data)
}

// grafanaVars replaces Grafana's variables as if All were chosen everywhere.
var grafanaVars = strings.NewReplacer("$__rate_interval", "10s", "$cluster", ".*", "$job", ".*", "$instance", ".*")

// values returns how many numeric values an expression has.
func (p *server) values(expr string) (n int, err error) {
	var vector struct {
		Result []struct {
			Value [2]any
		}
	}
	if err := p.get("/api/v1/query", url.Values{"query": {grafanaVars.Replace(expr)}}, &vector); err != nil {
		return 0, err
	}
	for _, r := range vector.Result {
		text, _ := r.Value[1].(string)
		if f, err := strconv.ParseFloat(text, 64); err == nil && !math.IsNaN(f) {
			n++
		}
	}
	return n, nil
}

// checkForData runs each query and removes it if it has data. It returns an error that lists the rest.
func (p *server) checkForData(queries map[usedExpr]bool) error {
	var missing []string
	for a := range queries {
		n, err := p.values(a.expr)
		if err != nil {
			return harness.Permanent(fmt.Errorf("%s: %w", a.place, err))
		}
		if n > 0 {
			delete(queries, a)
			continue
		}
		missing = append(missing, a.place+": "+a.expr)
	}
	if len(missing) > 0 {
		return fmt.Errorf("%d queries have no data:\n%s", len(missing), strings.Join(missing, "\n"))
	}
	return nil
}

// labelValues matches the query that gives a Grafana variable its choices.
var labelValues = regexp.MustCompile(`^label_values\((.+), (\w+)\)$`)

// finishJobs produces, receives and acks a job five times a second. A failed call only leaves a gap in the metrics.
func finishJobs(ctx context.Context, topics logv1.TopicsClient) {
	for wait.Sleep(ctx, 200*time.Millisecond) == nil {
		_, _ = topics.Produce(ctx, &logv1.TopicProduceRequest{Topic: "jobs", Record: &logv1.Record{Value: []byte("job")}})
		got, _ := topics.Receive(ctx, &logv1.ReceiveRequest{Topic: "jobs", Queue: "busy", MaxRecords: 10})
		for _, d := range got.GetDeliveries() {
			_, _ = topics.Ack(ctx, &logv1.AckRequest{Topic: "jobs", Queue: "busy", Receipts: []string{d.GetReceipt()}})
		}
	}
}
