package kafka_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

// startTeams starts a node that enforces names. The first proxy's clients own the names billing*, and the returned proxy's
// clients own risk*. Both may do everything on all topics.
func startTeams(t *testing.T) (c *cluster, risk *sidecar) {
	enforce := func(o *devcluster.Options) {
		o.Configure = func(n *config.Node) { n.ACL.ConsumerNames = "enforce" }
	}
	c = start(t, oneNode, enforce, withRules(t,
		"p, proxy1, billing*, consume.group", "p, risk, *, produce", "p, risk, *, consume", "p, risk, risk*, consume.group"))
	_, err := logv1.NewTopicsClient(c.log.Conn()).CreateTopic(t.Context(), &logv1.CreateTopicRequest{Topic: "orders", Keys: logv1.KeyMode_KEY_MODE_HISTORY})
	require.NoError(t, err)
	for range 3 {
		_, err := logv1.NewTopicsClient(c.log.Conn()).Produce(t.Context(), &logv1.TopicProduceRequest{Topic: "orders", Record: &logv1.Record{Key: []byte("k")}})
		require.NoError(t, err)
	}
	return c, c.addProxy(func(p *config.Proxy) { p.Principal = "risk" })
}

// request returns the status and the body of a response of the HTTP API.
func (s *sidecar) request(t *testing.T, method, path, body string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.Addr()+path, strings.NewReader(body))
	require.NoError(t, err)
	if strings.HasPrefix(body, "{") {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := testutil.OneShot().Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp.StatusCode, string(text)
}

func TestAReaderCannotMoveTheGroupOfAnotherTeam(t *testing.T) {
	t.Parallel()
	c, risk := startTeams(t)
	owner := newCommitter(t, c.broker, "billing", "orders")
	owner.are(nil, owner.commit(1, "", 0))

	status, text := risk.request(t, "POST", "/v1/topics/orders/cursors/billing/next", "")
	require.Equal(t, http.StatusForbidden, status)
	require.Contains(t, text, "add p, risk, billing, consume.group")
	other := newCommitter(t, risk.broker, "billing", "orders")
	other.are(kerr.GroupAuthorizationFailed, other.commit(3, "", 0))
	other.are(kerr.GroupAuthorizationFailed, other.deleteOffset(0))
	other.are(kerr.GroupAuthorizationFailed, other.deleteGroup())
	require.Equal(t, []string{"0=1"}, owner.fetch())

	status, text = risk.request(t, "POST", "/v1/topics/orders/cursors/risk/next", "")
	require.Equal(t, http.StatusOK, status, text)
	other.group = "risk/eu"
	other.are(nil, other.commit(3, "", 0))
}

// doneParameter finds the parameter done in the description of a route, where it may be a reference.
var doneParameter = regexp.MustCompile(`"name":\s*"done"|/parameters/finishes"`)

// The routes come from the API's description, so a new one is tried too.
func TestEveryHTTPRouteOfAConsumerNeedsItsName(t *testing.T) {
	t.Parallel()
	c, risk := startTeams(t)
	next, err := c.log.Topic("orders").Cursor("billing").Next(t.Context(), "", 0)
	require.NoError(t, err)
	jobs, err := logv1.NewTopicsClient(c.log.Conn()).Receive(t.Context(), &logv1.ReceiveRequest{Topic: "orders", Queue: "billing"})
	require.NoError(t, err)
	done := "done=" + url.QueryEscape(next.GetDone())
	queries := map[string]string{ // by the last segment of the path
		"rewind": "to=0", "reset": "to=0&topic=orders", "cancel": "offsets=0", "redrive": "offsets=0", "move": "offsets=0&due=1h",
		"ack": "receipts=" + url.QueryEscape(jobs.GetDeliveries()[0].GetReceipt()), "keys": "key=k&" + done,
	}
	describes := []string{"GET /v1/topics/orders/cursors/billing", "GET /v1/topics/orders/queues/billing"} // as lists do

	var api struct {
		Paths map[string]map[string]json.RawMessage
	}
	_, text := risk.request(t, "GET", "/openapi.json", "")
	require.NoError(t, json.Unmarshal([]byte(text), &api))
	variables := strings.NewReplacer("{topic}", "orders", "{name}", "billing", "{offset}", "0", "{key}", "k")
	tried := 0
	for pattern, operations := range api.Paths {
		for method, operation := range operations {
			takesDone := doneParameter.Match(operation)
			if !takesDone && !strings.Contains(pattern, "s/{name}") {
				continue
			}
			method, path := strings.ToUpper(method), variables.Replace(pattern)
			query := queries[path[strings.LastIndex(path, "/")+1:]]
			if takesDone && query == "" {
				query = done
			}
			var body string
			if path == "/v1/batches" {
				body = `{"parts":[{"topic":"orders","records":[{"value":"v"}]}]}`
			}
			if method == "PATCH" {
				query = "paused=true"
			}
			status, text := risk.request(t, method, path+"?"+query, body)
			route := fmt.Sprint(method, " ", path)
			if slices.Contains(describes, route) {
				require.Equal(t, http.StatusOK, status, "%s: %s", route, text)
				continue
			}
			tried++
			require.Equal(t, http.StatusForbidden, status, "%s: %s", route, text)
			require.Contains(t, text, "add p, risk, billing, consume.group", route)
		}
	}
	require.GreaterOrEqual(t, tried, 24)
}

// A proxy reads a cursor's records from any node, and only holds the cursor at the leader.
func TestACursorsStreamThroughAProxyEndsWhenNamesAreEnforced(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("orders", 1)
	topics := logv1.NewTopicsClient(c.log.Conn())
	_, err := topics.Produce(t.Context(), &logv1.TopicProduceRequest{Topic: "orders", Record: new(logv1.Record)})
	require.NoError(t, err)
	stream, err := topics.ConsumeStream(testutil.Context(t, testTimeout), &logv1.TopicConsumeRequest{Topic: "orders", Cursor: "billing"})
	require.NoError(t, err)
	_, err = stream.Recv()
	require.NoError(t, err)

	node := c.Nodes()[0]
	changed, err := node.Agent().Reload(func() (config.Node, error) {
		next := node.Config()
		next.ACL.ConsumerNames = "enforce"
		return next, nil
	})
	require.NoError(t, err)
	require.Equal(t, []string{"acl.consumer_names"}, changed)
	_, err = stream.Recv()
	require.ErrorContains(t, err, "add p, proxy1, billing, consume.group")
}

func TestOnlyItsTeamRedrivesAQueue(t *testing.T) {
	t.Parallel()
	c, risk := startTeams(t)
	topics := logv1.NewTopicsClient(c.log.Conn())
	jobs, err := topics.Receive(t.Context(), &logv1.ReceiveRequest{Topic: "orders", Queue: "billing"})
	require.NoError(t, err)
	giveUp := &logv1.AckRequest{Topic: "orders", Queue: "billing", Action: logv1.AckAction_ACK_ACTION_GIVE_UP, Receipts: []string{jobs.GetDeliveries()[0].GetReceipt()}}
	_, err = topics.Ack(t.Context(), giveUp)
	require.NoError(t, err)

	other, err := client.Dial(risk.Addr(), nil)
	require.NoError(t, err)
	defer other.Close()
	// The letter may be appended after the acknowledgement.
	require.Eventually(t, func() bool {
		offsets, err := topics.GetOffsets(t.Context(), &logv1.TopicOffsetsRequest{Topic: "orders.dead"})
		return err == nil && offsets.GetNext() == 1
	}, testTimeout, time.Millisecond)
	_, err = other.Topic("orders").Queue("billing").RedriveDead(t.Context(), client.RedriveOptions{})
	require.ErrorContains(t, err, "add p, risk, billing, consume.group")
	sent, err := c.log.Topic("orders").Queue("billing").RedriveDead(t.Context(), client.RedriveOptions{})
	require.NoError(t, err)
	require.EqualValues(t, 1, sent.InPlace)
}
