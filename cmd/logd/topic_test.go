package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/exporttest"
)

// shell runs command lines in an environment.
type shell struct {
	t       *testing.T
	environ []string
}

func (s shell) exitsWith(code int, line string, more ...string) result {
	s.t.Helper()
	got := logdIn(s.t, s.environ, "", append(strings.Fields(line), more...)...)
	require.Equal(s.t, code, got.code, "%s\n%s%s", line, got.stdout, got.stderr)
	return got
}

func (s shell) ok(line string, more ...string) string {
	s.t.Helper()
	return s.exitsWith(0, line, more...).stdout
}

// oneNode starts a cluster of one node, which no election disturbs. It also returns two shells: one connects to the
// proxy, and the other connects to the node as an administrator.
func oneNode(t *testing.T) (c *devcluster.Cluster, user, admin shell) {
	t.Parallel()
	c = clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Configure = 1, ownPorts(t) })
	return c, shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}, adminShell(t, c, c.Nodes()[0])
}

// otherNode returns a node of the cluster other than n.
func otherNode(c *devcluster.Cluster, n *devcluster.Node) *devcluster.Node {
	if first := c.Nodes()[0]; first != n {
		return first
	}
	return c.Nodes()[1]
}

// ownPorts returns a function that gives a node ports which no other test takes while the node is down.
func ownPorts(t *testing.T) func(*config.Node) {
	return func(n *config.Node) { n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t) }
}

func adminShell(t *testing.T, c *devcluster.Cluster, n *devcluster.Node) shell {
	f := c.Files(tlsconf.RoleAdmin)
	return shell{t, []string{"LOGD_ADDR=" + n.Addr(), "LOGD_CACERT=" + f.CA, "LOGD_CERT=" + f.Cert, "LOGD_KEY=" + f.Key}}
}

func TestTopicCommands(t *testing.T) {
	c, user, admin := oneNode(t)
	user.ok("produce -topic orders placed")
	user.ok("produce plain")
	require.Contains(t, user.ok("produce -topic orders -expected-offset 1 paid sent"), "first offset 1  last offset 2")
	require.Contains(t, user.exitsWith(1, "produce -topic orders -expected-offset 0 late").stderr, "is 3, not 0")
	big := strings.Repeat("x", 600<<10)
	require.Contains(t, user.exitsWith(1, "produce -topic orders -expected-offset 3", big, big).stderr, "record 2 does not fit")
	require.Equal(t, "placed\npaid\nsent\n", user.ok("consume -topic orders -from 1h"))
	require.Equal(t, "sent\n", user.ok("consume -topic orders -f -from -1 -n 1"))
	require.Equal(t, "paid\n", user.ok("consume -topic orders -linearizable -from 1"))
	require.Equal(t, "plain\n", user.ok("consume"))
	require.Contains(t, user.exitsWith(1, "consume -topic order").stderr, "not found")
	require.Regexp(t, `NEXT POSITION.*\n.* true +4 `, admin.ok("members"))
	require.Regexp(t, `"next_offset": 1,\s+"position": 4`, admin.ok("members -format json"))

	require.Contains(t, user.ok("topic create audit"), "Created topic audit")
	require.Contains(t, user.exitsWith(1, "topic create audit").stderr, "already exists")
	admin.ok("topic set audit -retain-age 90m")
	require.Contains(t, user.ok("topic describe audit"), "Retain: 1h30m\n")
	require.Regexp(t, `\naudit +0 +0 +0B +0B +1h30m +-\ndefault +0 +1 .*\norders +0 +3 `, user.ok("topic list"))
	require.Contains(t, admin.runOnTerminal(1, "topic delete audit", "no\n"), "Type audit to continue")
	require.Contains(t, admin.ok("topic delete audit"), "Topic orders holds the most")

	user.ok("bench produce -topic b -topics 3 -n 30")
	user.ok("bench produce -topic s1,s2 -stream -n 10")
	var listed []topicJSON
	require.NoError(t, json.Unmarshal([]byte(user.ok("topic list -prefix b- -format json")), &listed))
	require.Len(t, listed, 3)
	for _, topic := range listed {
		require.EqualValues(t, 10, topic.Next)
	}
	require.Contains(t, user.ok("bench consume -topic b-0,orders -format json"), `"records": 13,`)

	node := c.Nodes()[0]
	node.Stop()
	dir := node.Config().DataDir
	require.Regexp(t, `(?s)Positions: \[0, 44\).*\norders +2 +0 +3 `, user.ok("inspect list", dir))
	require.Regexp(t, `"next_offset": 1,\s+"position": 44`, user.ok("recover -dry-run -format json", dir))
	require.Contains(t, user.ok("inspect dump -topic orders", dir), "conflict offset - of topic orders, expected 0")
	dumped := user.ok("inspect dump -records -topic orders -offsets 2", dir)
	require.Contains(t, dumped, "sent")
	require.NotContains(t, dumped, "placed")
	require.Contains(t, user.ok("inspect dump -records -offsets 0", dir), "plain")
}

func TestTopicUsageAndVersionErrors(t *testing.T) {
	old := shell{t, []string{"LOGD_ADDR=" + serve(t, func(*grpc.Server) {})}}
	for _, line := range []string{
		"produce -topic= x", "produce -expected-offset 0 x", "consume -topic a/b", "topic create", "topic delete a b",
		"topic describe ..", "topic set a", "bench produce -topics 2", "bench consume -topic a,",
	} {
		old.exitsWith(2, line)
	}
	for _, line := range []string{"produce -topic a x", "topic list", "backup -topic a"} {
		require.Contains(t, old.exitsWith(1, line).stderr, "the server is too old")
	}
}

// fakeLister serves ListTopics with its errors in turn, and then with a topic and an invalid name.
type fakeLister struct {
	logv1.UnimplementedTopicsServer
	errs  []error
	calls atomic.Int32
}

func (l *fakeLister) ListTopics(context.Context, *logv1.ListTopicsRequest) (*logv1.ListTopicsResponse, error) {
	if i := int(l.calls.Add(1)) - 1; i < len(l.errs) {
		return nil, l.errs[i]
	}
	return &logv1.ListTopicsResponse{Topics: []*logv1.Topic{{Name: "orders"}, {Name: "or;else"}}}, nil
}

func (*fakeLister) ListCursors(_ context.Context, req *logv1.ListConsumersRequest) (*logv1.ListCursorsResponse, error) {
	return &logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{Name: "cursor-of-" + req.GetTopic()}}}, nil
}

func (*fakeLister) ListQueues(_ context.Context, req *logv1.ListConsumersRequest) (*logv1.ListQueuesResponse, error) {
	return &logv1.ListQueuesResponse{Queues: []*logv1.Queue{{Name: "queue-of-" + req.GetTopic()}}}, nil
}

func serveLister(t *testing.T, errs ...error) string {
	return serve(t, func(srv *grpc.Server) { logv1.RegisterTopicsServer(srv, &fakeLister{errs: errs}) })
}

func TestTopicCommandsFindTheLeader(t *testing.T) {
	follower := serveLister(t, apierr.NotLeader{}, apierr.NotLeader{Leader: "dead", Address: testutil.UnusedAddr(t)},
		apierr.NotLeader{Leader: "n2", Address: serveLister(t)}, apierr.Corrupt{})
	require.Contains(t, shell{t: t}.ok("topic list -address", follower), "orders")
}

func TestTopicNamesAreCompleted(t *testing.T) {
	address := serveLister(t)
	defer func(original *os.File) { os.Stdout = original }(os.Stdout) // the completion library writes to os.Stdout
	completions := func(line string, environ ...string) string {
		var err error
		os.Stdout, err = os.Create(filepath.Join(t.TempDir(), "out"))
		require.NoError(t, err)
		t.Setenv("COMP_LINE", line)
		logdIn(t, environ, "")
		require.NoError(t, os.Stdout.Close())
		return testutil.ReadFile(t, os.Stdout.Name())
	}
	require.Equal(t, "orders\n", completions("logd consume -address "+address+" -topic o", "LOGD_ADDR="+testutil.UnusedAddr(t)))
	require.Equal(t, "orders\n", completions("logd topic delete o", "LOGD_ADDR="+address))
	require.Equal(t, "cursor-of-t\n", completions("logd consume -topic t -cursor c", "LOGD_ADDR="+address))
	require.Equal(t, "cursor-of-t\n", completions("logd cursor rewind -topic t c", "LOGD_ADDR="+address))
	require.Equal(t, "queue-of-t\n", completions("logd work -topic t -queue q", "LOGD_ADDR="+address))
	require.Equal(t, "queue-of-t\n", completions("logd queue pause -topic t q", "LOGD_ADDR="+address))
	require.Empty(t, completions("logd topic delete o", "LOGD_ADDR="+testutil.UnusedAddr(t)))
}

// backupInterrupter forwards the calls of a backup to a node, and ends each stream after one message.
type backupInterrupter struct {
	nodev1.UnimplementedNodeServer
	node         nodev1.NodeClient
	afterMessage func()
}

func (r *backupInterrupter) PlanBackupPages(req *nodev1.PlanBackupRequest, out nodev1.Node_PlanBackupPagesServer) error {
	in, err := r.node.PlanBackupPages(out.Context(), req)
	if err != nil {
		return err
	}
	plan, err := pages.Join(in.Recv, func(whole, page *nodev1.BackupPlan) { proto.Merge(whole, page) })
	if err != nil {
		return err
	}
	return out.Send(plan)
}

func (r *backupInterrupter) FetchBackupPages(out nodev1.Node_FetchBackupPagesServer) error {
	req, err := receiveBackupRequest(out)
	if err != nil {
		return err
	}
	in, err := r.node.FetchBackupPages(out.Context())
	if err != nil {
		return err
	}
	_, _ = in.Send(req), in.CloseSend() // Recv returns the cause of a failure
	resp, err := in.Recv()
	if err != nil {
		return err
	}
	r.afterMessage()
	return cmp.Or[error](out.Send(resp), apierr.Draining{})
}

func TestBackupOfTopicsSurvivesARestartAndIsRestored(t *testing.T) {
	c, user, admin := oneNode(t)
	file := func(name string) string { return filepath.Join(t.TempDir(), name) }
	user.ok("produce only default")
	require.EqualValues(t, 1, admin.ok("backup")[8], "the version of the file")
	admin.ok("topic create -retain-age 1h empty")
	for _, topic := range []string{"a", "gone", "default", "a"} {
		user.ok("produce -topic", topic, strings.Repeat("x", 150<<10))
	}
	admin.ok("topic delete gone")
	require.Contains(t, admin.exitsWith(1, "backup -from 1").stderr, "name one with -topic")
	require.Contains(t, admin.exitsWith(0, "backup -topic a -from 1").stderr, "the records [1, 2) in topic a")

	node, f := c.Nodes()[0], c.Files(tlsconf.RoleAdmin)
	conn, err := (&cli.Connect{Certs: cli.Certs{CACert: f.CA, Cert: f.Cert, Key: f.Key}, Address: node.Addr()}).Dial()
	require.NoError(t, err)
	defer conn.Close()
	var messages atomic.Int32
	via := &backupInterrupter{node: nodev1.NewNodeClient(conn.Conn()), afterMessage: func() {
		if messages.Add(1) == 1 {
			_, err := conn.Topic("a").Produce(t.Context(), &logv1.Record{Value: []byte("too late")})
			assert.NoError(t, errors.Join(err, node.Kill(), node.Revive()))
		}
	}}
	saved := file("backup")
	user.ok("backup -timeout 2m -o", saved, "-address", serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, via) }))
	require.Greater(t, messages.Load(), int32(1))
	require.Regexp(t, `5 records in 3 topics.*\n.*\na +0 +2 +-\ndefault +0 +3 +-\nempty +0 +0 +1h\n`, user.ok("inspect verify", saved))

	_, err = c.WaitLeader(t.Context())
	require.NoError(t, err)
	want := admin.ok("consume -format json") + admin.ok("consume -format json -topic a -n 2")
	node.Stop()
	dir, exported := node.Config().DataDir, file("export")
	user.ok("inspect export -o", exported, dir)
	_, online := exporttest.ReadFile(t, saved)
	_, offline := exporttest.ReadFile(t, exported)
	require.Equal(t, offline[:len(offline)-1], online)

	require.NoError(t, os.RemoveAll(dir))
	user.ok("inspect import -no-gap -name node1 -i", saved, dir)
	user.ok("inspect verify", dir)
	require.NoError(t, node.Revive())
	_, err = c.WaitLeader(t.Context())
	require.NoError(t, err)
	admin = adminShell(t, c, node) // the revived node has another port
	require.Contains(t, admin.ok("topic describe empty"), "Retain: 1h\n")
	require.Equal(t, want, admin.ok("consume -format json")+admin.ok("consume -format json -topic a"))
	admin.ok("produce -topic a -expected-offset 2 next")
}

func TestBackupOfAnyNodeUnderLoadHasWholeBatches(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t)
	log, r := clustertest.Dial(t, c), &logv1.Record{Value: []byte("x")}
	ctx, stop := context.WithCancel(t.Context())
	var acked atomic.Uint64
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for range 4 {
		writers.Go(func() {
			for ctx.Err() == nil {
				if _, err := log.ProduceBatch(ctx, "", log.Topic("a").Part(r), log.Topic("default").Part(r, r)); err == nil {
					acked.Add(1)
				}
			}
		})
	}
	for _, node := range c.Nodes() {
		before := acked.Load()
		require.Eventually(t, func() bool { return acked.Load() > before+10 }, 2*time.Minute, time.Millisecond)
		before = acked.Load()
		file := filepath.Join(t.TempDir(), "backup")
		adminShell(t, c, node).ok("backup -timeout 2m -o", file)
		h, _ := exporttest.ReadFile(t, file)
		require.GreaterOrEqual(t, uint64(h.Topics[0].Next), before)
		require.Equal(t, 2*h.Topics[0].Next, h.Topics[1].Next)
	}
}
