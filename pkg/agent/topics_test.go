package agent_test

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/agent"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// operatedNode is a node as its operator sees it.
type operatedNode struct {
	*node
	ctx           context.Context
	cfg           config.Node
	saved         atomic.Pointer[config.Node] // what a reload reads
	log           testutil.Log
	clockSkew     atomic.Int64 // how far its clock is ahead
	admin, client logv1.TopicsClient
}

func (w *world) operate(c config.Node) *operatedNode {
	c.Retain.TrustClock = true // clockSkew stands for time that has passed
	o := &operatedNode{cfg: c, ctx: testutil.Context(w.t, timeout)}
	a, err := agent.Open(c, agent.Deps{
		Logger: hclog.New(&hclog.LoggerOptions{Output: &o.log}),
		Load:   func() (config.Node, error) { return *o.saved.Load(), nil },
		Clock:  func() time.Time { return time.Now().Add(time.Duration(o.clockSkew.Load())) },
	})
	require.NoError(w.t, err)
	o.node = w.run(a)
	o.admin = logv1.NewTopicsClient(w.dial(o.node, tlsconf.RoleAdmin))
	o.client = logv1.NewTopicsClient(w.dial(o.node, tlsconf.RoleClient))
	return o
}

// reload applies cfg as logd reload does, and returns the warnings.
func (o *operatedNode) reload() []string {
	o.saved.Store(new(o.cfg))
	admin, err := (&cli.AdminConnect{Address: o.AdminAddr(), Program: "logd"}).Open()
	require.NoError(o.t, err)
	response, err := admin.Reload(o.ctx)
	require.NoError(o.t, err)
	return response.Warnings
}

func (o *operatedNode) write(topic string, records, size int) {
	o.t.Helper()
	for range records {
		_, err := o.client.Produce(o.ctx, &logv1.TopicProduceRequest{Topic: topic, Record: &logv1.Record{Value: make([]byte, size)}})
		require.NoError(o.t, err)
	}
}

// awaitTopics waits until the topics equal want, each as "name lowest-next age".
func (o *operatedNode) awaitTopics(want ...string) {
	o.t.Helper()
	testutil.Eventually(o.t, timeout, func() error {
		resp, err := o.admin.ListTopics(o.ctx, &logv1.ListTopicsRequest{})
		var got []string
		for _, t := range resp.GetTopics() {
			got = append(got, fmt.Sprintf("%s %d-%d %dh", t.Name, t.Lowest, t.Next, t.RetainSeconds/3600))
		}
		if err == nil && fmt.Sprint(got) != fmt.Sprint(want) {
			err = fmt.Errorf("the topics are %q, not %q", got, want)
		}
		return err
	})
}

func (o *operatedNode) get(path string) string {
	return testutil.Get(o.ctx, o.t, "http://"+o.AdminAddr()+path).Body
}

// awaitPage waits until the admin server's response matches all patterns.
func (o *operatedNode) awaitPage(path string, patterns ...string) {
	o.t.Helper()
	testutil.Eventually(o.t, timeout/2, func() error {
		body := o.get(path)
		for _, p := range patterns {
			if !regexp.MustCompile(p).MatchString(body) {
				return fmt.Errorf("%s lacks %s:\n%.6000s", path, p, body)
			}
		}
		return nil
	})
}

func TestTheLeaderAppliesTopicBlocks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.Topics.Create = false
	c.Declared = []config.Topic{{Name: "audit", RetainAge: 24 * time.Hour}, {Name: "orders"}}
	o := w.operate(c)
	o.awaitTopics("audit 0-0 24h", "default 0-0 0h", "orders 0-0 0h")
	_, err := o.client.Produce(o.ctx, &logv1.TopicProduceRequest{Topic: "ordres", Record: &logv1.Record{}})
	require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(err), err)

	_, err = o.admin.DeleteTopic(o.ctx, &logv1.DeleteTopicRequest{Topic: "orders"})
	require.ErrorContains(t, err, "would undo this: remove it")
	_, err = o.admin.SetTopic(o.ctx, &logv1.SetTopicRequest{Topic: "audit", RetainSeconds: new(uint64(9 * 3600))})
	require.ErrorContains(t, err, "would undo this: change retain_age")
	_, err = o.admin.SetTopic(o.ctx, &logv1.SetTopicRequest{Topic: "orders", RetainSeconds: new(uint64(9 * 3600))})
	require.NoError(t, err, "the topic block of orders sets no age")
	o.awaitTopics("audit 0-0 24h", "default 0-0 0h", "orders 0-0 9h")

	const warning = "this change of retain_age deletes records"
	o.write("orders", 4, 1)
	o.write("audit", 3, 1)
	o.clockSkew.Store(int64(2 * time.Hour))
	o.write("audit", 2, 1)
	o.cfg.Declared = []config.Topic{{Name: "audit", RetainAge: 3 * time.Hour}}
	o.reload()
	o.awaitTopics("audit 0-5 3h", "default 0-0 0h", "orders 0-4 9h")
	require.Empty(t, o.log.With(warning))

	o.cfg.Declared = []config.Topic{{Name: "audit", RetainAge: time.Hour}}
	o.reload()
	o.awaitTopics("audit 3-5 1h", "default 0-0 0h", "orders 0-4 9h")
	require.Len(t, o.log.With(warning), 1)
	require.Contains(t, o.log.With(warning)[0], "topic=audit records=3 lowest=0 lowest_after=3 left=2")
	o.awaitPage("/", "a change of retain_age deletes 3 records")
}

// One reload shortens retain.age and gives a topic a longer age of its own. The topic must lose no record
// before that age takes effect, also while a member is down.
func TestRetainWaitsForADeclaredAge(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	var all []*operatedNode
	for i := range 3 {
		all = append(all, w.operate(w.config(fmt.Sprint("n", i), 3)))
	}
	for _, o := range all {
		o.waitUntil("ready", isReady)
	}
	all[2].drain()
	w.produce("keep me", all[0].node, all[1].node)
	for _, o := range all {
		o.cfg.Retain.Age = time.Nanosecond
		o.cfg.Declared = []config.Topic{{Name: "default", RetainAge: time.Hour}, {Name: "brief"}}
	}
	all[0].reload()
	all[1].reload()
	asked := 0
	testutil.Eventually(t, timeout, func() error {
		asked++
		o := all[asked%2]
		_, _ = o.client.Produce(o.ctx, &logv1.TopicProduceRequest{Topic: "brief", Record: &logv1.Record{}}) // only the leader takes it
		if resp, err := o.client.GetOffsets(o.ctx, &logv1.TopicOffsetsRequest{Topic: "brief"}); resp.GetLowest() == 0 {
			return errors.Join(errors.New("retain is not in force"), err)
		}
		return nil
	})
	w.requireReads(all[asked%2].node, 0, "keep me")
}

func TestTheOperatorSeesTopicsAndTheirLimits(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.Topics.Max, c.Topics.Metrics = 5, []string{"orders", "missing"}
	o := w.operate(c)
	o.waitUntil("ready", isReady)
	o.awaitPage("/metrics", `\nlogd_topics_enabled 1\n`, `\nlogd_topics 0\n`, `\nlogd_topics_limit 5\n`)

	_, err := o.admin.CreateTopic(o.ctx, &logv1.CreateTopicRequest{Topic: "audit", RetainSeconds: 3600})
	require.NoError(t, err)
	for _, topic := range []string{"audit", "default", "a", "b"} {
		o.write(topic, 1, 10)
	}
	o.write("orders", 28, 1000)
	o.awaitPage("/api/status", `"next_offset": ?1,`, `"position": ?32,`, `"holds_most": ?"orders"`)
	o.awaitPage("/", `(?s)data-key="orders".*>28<.*>2\d\.\d KiB<.*data-key="b".*data-key="default".*data-key="audit"`, `up to position 32 \(exclusive\)`,
		`class="why">4 of at most 5 topics exist`, `Warning.*4 of at most 5`)
	o.awaitPage("/metrics", `\nlogd_topics 4\n`, `\nlogd_topic_records_total{topic="orders"} 28\n`, `\nlogd_topics_pinned_bytes 0\n`)
	require.NotRegexp(t, `topic="(audit|missing)"`, o.get("/metrics"))

	o.cfg.Topics.Max, o.cfg.Topics.Metrics = 100, []string{"audit"}
	o.reload()
	o.awaitPage("/", "well within their limits", "well below topics.max again")
	o.awaitPage("/metrics", `\nlogd_topics_limit 100\n`, `topic="audit"`)
	require.NotContains(t, o.get("/metrics"), `topic="orders"`)
	require.Len(t, o.log.With("4 of at most 5"), 1)
}

func TestTheOperatorSeesAndRaisesAQuota(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.Queues = config.Queues{Max: 5, MaxPerPrincipal: 4}
	o := w.operate(c)
	o.waitUntil("ready", isReady)
	require.Regexp(t, `"format": ?7,`, o.get("/api/status"))
	create := func(i int) error {
		_, err := o.client.SetQueue(o.ctx, &logv1.SetQueueRequest{Topic: "default", Queue: fmt.Sprint("q", i), Create: true})
		return err
	}
	for i := range 4 {
		require.NoError(t, create(i))
	}
	require.ErrorContains(t, create(4), "queues.max_per_principal allows (4)")
	o.awaitPage("/api/status", `4 of at most 5 queues exist`, `principal \S+ has created 4 of at most 4 queues`)
	o.awaitPage("/", `(?s)data-key="queues".*>4<.*>5<.*>4<.*has created 4`)
	o.awaitPage("/metrics", `\nlogd_format 7\n`, `\nlogd_quota_used{kind="queues"} 4\n`, `\nlogd_topics_fullest_share_ratio 1\n`)

	o.cfg.Queues, o.cfg.RequestIDs.Age = config.Queues{Max: 10}, time.Hour
	o.reload()
	o.awaitPage("/metrics", `\nlogd_quota_principal_limit{kind="queues"} 8\n`, `\nlogd_topics_fullest_share_ratio 0.5\n`,
		`\nlogd_replica_request_id_window_seconds 3600\n`)
	require.NoError(t, create(4))
	o.awaitPage("/", "well within their limits")
}
