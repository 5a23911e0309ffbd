package server_test

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const mirrorPeer = "0a0c6a3e-3b7e-4d46-9f0c-2a4f5b1f7a10"

// auditedCall is a call that deletes, moves or repeats something. In request and line, $ stands for the name of a topic that
// auditRig.prepare has filled.
type auditedCall struct {
	method  string
	request string // in protobuf's text format
	line    string // what its audit line says after the principal
	// isFaked: the rig has no other members and no gossip, so the call may fail after it was admitted.
	isFaked bool
}

// mirrorRequest returns the text of a request that carries a change of a mirror. In its names, tXX stands for $.
func mirrorRequest(c entry.MirrorChange) string {
	c.Peer = mirrorPeer
	var change strings.Builder
	for _, b := range entry.ChangeMirror(c) {
		fmt.Fprintf(&change, `\x%02x`, b)
	}
	// The encoding has the lengths of names, so the placeholder in it is as long as the names that replace it.
	return fmt.Sprintf(`cluster_id: %q change: "%s"`, cluster, strings.ReplaceAll(change.String(), `\x74\x58\x58`, "$"))
}

var auditedCalls = map[string]auditedCall{
	"delete a topic":    {method: "/log.v1.Topics/DeleteTopic", request: `topic: "$"`, line: "topic=$"},
	"trim":              {method: "/log.v1.Topics/TrimTopic", request: `topic: "$" before: 1`, line: "topic=$ before=1"},
	"shorten retention": {method: "/log.v1.Topics/SetTopic", request: `topic: "$" retain_seconds: 60`, line: "topic=$ retain_age=1m0s"},
	"create a topic":    {method: "/log.v1.Topics/CreateTopic", request: `topic: "new-$" retain_seconds: 60`, line: "topic=new-$ retain_age=1m0s"},
	"erase":             {method: "/log.v1.Topics/Erase", request: `topic: "$" ranges {first: 0 next: 1}`, line: `topic=$ ranges=1 offsets="[0, 1)"`},
	"erase a key":       {method: "/log.v1.Topics/Erase", request: `topic: "keys-$" keys: "k"`, line: "topic=keys-$ by_key=true"},
	"compact":           {method: "/log.v1.Topics/Erase", request: `topic: "keys-$"`, line: "topic=keys-$ ranges=0"},

	"rewind a cursor": {method: "/log.v1.Topics/RewindCursor", request: `topic: "$" cursor: "c" offset: 0`, line: "topic=$ cursor=c offset=0"},
	"delete a cursor": {method: "/log.v1.Topics/DeleteCursor", request: `topic: "$" cursor: "c"`, line: "topic=$ cursor=c"},
	"set a queue": {
		method: "/log.v1.Topics/SetQueue", request: `topic: "$" queue: "q" settings {max_attempts: 1}`, line: "topic=$ queue=q create=false settings=max_attempts:1",
	},
	"delete a queue":    {method: "/log.v1.Topics/DeleteQueue", request: `topic: "$" queue: "q"`, line: "topic=$ queue=q"},
	"rewind a queue":    {method: "/log.v1.Jobs/Rewind", request: `topic: "$" queue: "q" offset: 1`, line: "topic=$ queue=q offset=1"},
	"purge":             {method: "/log.v1.Jobs/Purge", request: `topic: "$" queue: "q"`, line: "topic=$ queue=q"},
	"purge to offset":   {method: "/log.v1.Jobs/Purge", request: `topic: "$" queue: "q" before: 1`, line: "topic=$ queue=q before=1"},
	"cancel":            {method: "/log.v1.Jobs/Cancel", request: `topic: "$" queue: "q" offsets: 1`, line: "topic=$ queue=q offsets=[1]"},
	"move":              {method: "/log.v1.Jobs/Move", request: `topic: "$" queue: "q" offsets: 1 delay_ms: 1000`, line: "topic=$ queue=q offsets=[1]"},
	"redrive":           {method: "/log.v1.Jobs/Redrive", request: `topic: "$" queue: "q" offsets: 1`, line: "topic=$ queue=q offsets=[1]"},
	"redrive dead jobs": {method: "/log.v1.Jobs/Redrive", request: `topic: "$" queue: "q" all_dead: true`, line: "topic=$ queue=q all_dead=true"},

	"reset a group": {method: "/log.v1.Groups/Reset", request: `group: "g-$" before_end: 0`, line: "topic=$ cursor=g-$ offset=2 from=1"},

	"abort a transaction": {method: "/log.v1.Transactions/Abort", request: `transactional_id: "$"`, line: "transactional_id=$ partitions=0"},

	"Kafka: delete a topic": {method: "/node.v1.Kafka/ChangeTopics", request: `topic: "$" delete {}`, line: "change=delete topic=$"},
	"Kafka: trim":           {method: "/node.v1.Kafka/ChangeTopics", request: `topic: "$" trim {before: 1}`, line: "change=trim topic=$ before=1"},
	"Kafka: configure": {
		method: "/node.v1.Kafka/ChangeTopics", request: `topic: "$" configure {edits {name: "retention.ms" value: "60000"}}`, line: "change=set topic=$ ",
	},
	"Kafka: rewind": {
		method:  "/node.v1.Kafka/CommitOffsets",
		request: `group: "g-$" generation: -1 offsets {topic: "$" offset: 2} offsets {topic: "wide-$" partition: 2 offset: 0}`,
		line:    "topic=wide-$:2 cursor=g-$ offset=0 from=1",
	},
	"Kafka: delete offsets": {
		method: "/node.v1.Kafka/DeleteOffsets", request: `group: "g-$" partitions {topic: "$"} partitions {topic: "wide-$" partition: 2}`,
		line: "topic=wide-$ cursor=g-$ partitions=1 partition_numbers=[2]",
	},
	"Kafka: delete a group, first topic": {method: "/node.v1.Kafka/DeleteGroups", request: `group: "g-$"`, line: "topic=$ cursor=g-$ partitions=1"},
	"Kafka: delete a group, last topic":  {method: "/node.v1.Kafka/DeleteGroups", request: `group: "g-$"`, line: "topic=wide-$ cursor=g-$ partitions=1"},

	"start a topic": {method: "/node.v1.Mirror/StartTopic", request: `topic: "new-$" offset: 7`, line: "topic=new-$ offset=7"},
	"mirror: follow": {
		method: "/node.v1.Mirror/ChangeLink", request: mirrorRequest(entry.MirrorChange{Op: entry.Follow, Patterns: entry.Patterns{"new-tXX"}}),
		line: `change="follow cluster ` + mirrorPeer + `: topics [new-$]"`,
	},
	"mirror: promote": {
		method: "/node.v1.Mirror/ChangeLink", request: mirrorRequest(entry.MirrorChange{Op: entry.Promote, Patterns: entry.Patterns{"copy-*"}}),
		line: `change="take over from cluster ` + mirrorPeer + `: topics [copy-*]"`,
	},
	"mirror: skip records": {
		method:  "/node.v1.Mirror/ChangeCopies",
		request: mirrorRequest(entry.MirrorChange{Op: entry.SkipGap, Bindings: []entry.Binding{{Name: "copy-tXX", SourceID: 1, First: 9}}}),
		line:    "topic=copy-$ skip_to=9",
	},
	"mirror: shorten retention": {
		method: "/node.v1.Mirror/ChangeCopies",
		request: mirrorRequest(entry.MirrorChange{
			Op: entry.Bind, Bindings: []entry.Binding{{Name: "copy-tXX", SourceID: 1, Config: record.TopicConfig{RetainAge: time.Minute}}},
		}),
		line: "change=set topic=copy-$ retain_age=1m0s",
	},
	"mirror: delete a cursor": {
		method: "/node.v1.Mirror/ChangeCopies",
		request: mirrorRequest(entry.MirrorChange{Op: entry.Bind, Consumers: []entry.CopiedConsumer{
			{SourceID: 1, Remove: true, Progress: entry.Progress{Consumer: record.Consumer{Topic: "copy-tXX", Name: "c"}}},
		}}),
		line: "topic=copy-$ cursor=c change=delete",
	},

	"remove a member":     {method: "/node.v1.Node/RemovePeer", request: `id: "$" force: true`, line: "node=$ force=true", isFaked: true},
	"transfer leadership": {method: "/node.v1.Node/TransferLeadership", request: `target_id: "$"`, line: "node=$", isFaked: true},
	"force a vote":        {method: "/node.v1.Node/ForceVote", isFaked: true},
	"switch the format":   {method: "/node.v1.Node/Upgrade", isFaked: true},
	"use a gossip key":    {method: "/node.v1.Node/UseKey", request: `id: "$"`, line: "key=$", isFaked: true},
	"remove a gossip key": {method: "/node.v1.Node/RemoveKey", request: `id: "$"`, line: "key=$", isFaked: true},
}

// harmlessMethods destroy nothing, or belong to the data path: they append records, or report a consumer's progress.
var harmlessMethods = strings.Fields(`
	Produce ProduceStream ProduceBatch ProduceBatchStream Append AppendKafka Schedule Add Delete Copy
	Commit Receive Ack AckStream Retry Release Finish HoldCursor JoinGroup SyncGroup Heartbeat ConsumerHeartbeat LeaveGroup Transact
	Consume ConsumeStream Get GetMany Read ReadRange ReadPages List Find Describe DescribePages GetOffsets GetServers GetErasure
	ListTopics ListCursors ListQueues ListOffsets ListGroups ListKeys DescribeTopics DescribeGroups DescribeTransactions TopicOffsets
	FetchTopic FetchTopicStream FetchKey FetchKeys FetchKeyRange GatherKeys FetchPartitions FetchOffsets
	PlanBackupPages FetchBackupPages FetchEntries StreamCheckpoint CompareHash ReadIndex
	WatchCluster Stats Tunnel Join Promise InstallKey`)

func TestEveryMethodIsAuditedOrHarmless(t *testing.T) {
	isAudited := make(map[string]bool)
	for _, c := range auditedCalls {
		isAudited[c.method] = true
	}
	for method := range allowedRoles {
		isHarmless := slices.Contains(harmlessMethods, path.Base(method))
		assert.NotEqual(t, isHarmless, isAudited[method], "%s belongs in either auditedCalls or harmlessMethods", method)
	}
}

// auditRig is a server whose disk can hang, so that no proposal commits.
type auditRig struct {
	*topicRig
	isHanging faultfs.Switch
	hang      *faultfs.Hang
	admin     *grpc.ClientConn // root
	operator  *grpc.ClientConn // ops
	proxy     *grpc.ClientConn
}

func startAuditRig(t *testing.T) *auditRig {
	r := &auditRig{hang: faultfs.NewHang()}
	policy := "p, ops, *, admin\np, p1, *, manage\np, alice, *, manage\np, alice, *, consume\np, p1, *, produce\np, alice, *, produce\n"
	r.topicRig = startReplicaRig(t, policy, func(c *replica.Config) {
		c.FS = faultfs.Wrap(c.FS, faultfs.When(faultfs.All(faultfs.Is(faultfs.Sync), r.isHanging.On), r.hang.Act))
	})
	t.Cleanup(func() { r.hang.Release(nil) })
	r.admin = r.dial(tlsconf.RoleAdmin, "root")
	r.operator = r.dial(tlsconf.RoleAdmin, "ops")
	r.proxy = r.dial(tlsconf.RoleProxy, "p1")
	return r
}

// invokeText makes a call whose request is in protobuf's text format, and returns an error also for a refusal inside the response.
func invokeText(ctx context.Context, conn *grpc.ClientConn, method, request string) error {
	name := protoreflect.FullName(strings.ReplaceAll(method[1:], "/", "."))
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		return err
	}
	types := found.(protoreflect.MethodDescriptor)
	req := dynamicpb.NewMessage(types.Input())
	if err := prototext.Unmarshal([]byte(request), req); err != nil {
		return err
	}
	var resp proto.Message = dynamicpb.NewMessage(types.Output())
	if err := conn.Invoke(ctx, method, req, resp); err != nil {
		return err
	}
	if text := prototext.Format(resp); strings.Contains(text, "error:") || strings.Contains(text, "refusal") {
		return fmt.Errorf("refused: %s", text)
	}
	return nil
}

// prepare creates the topics, consumers, copies and transactions that auditedCalls change.
func (r *auditRig) prepare(name string) {
	r.fill(name, "a", "b")
	for _, step := range [][2]string{
		{logv1.Topics_CreateTopic_FullMethodName, `topic: "keys-$" keys: KEY_MODE_NEWEST`},
		{logv1.Topics_CreateTopic_FullMethodName, `topic: "wide-$" partitions: 3`},
		{logv1.Topics_Produce_FullMethodName, `topic: "wide-$:2" record {value: "a"}`},
		{logv1.Topics_RewindCursor_FullMethodName, `topic: "$" cursor: "c" offset: 1`},
		{logv1.Topics_SetQueue_FullMethodName, `topic: "$" queue: "q" create: true`},
		{nodev1.Kafka_CommitOffsets_FullMethodName, `group: "g-$" generation: -1 offsets {topic: "$" offset: 1} offsets {topic: "wide-$" partition: 2 offset: 1}`},
		// The first search for a topic's start commits an entry, which a reset would wait for before it decides anything.
		{logv1.Groups_Reset_FullMethodName, `group: "g-$" before_end: 0 dry_run: true`},
		{nodev1.Mirror_ChangeLink_FullMethodName, mirrorRequest(entry.MirrorChange{Op: entry.Follow, Patterns: entry.Patterns{"copy-*"}})},
		{nodev1.Mirror_ChangeCopies_FullMethodName, mirrorRequest(entry.MirrorChange{Op: entry.Bind, Bindings: []entry.Binding{{Name: "copy-tXX", SourceID: 1}}})},
	} {
		require.NoError(r.t, invokeText(r.ctx, r.admin, step[0], strings.ReplaceAll(step[1], "$", name)), step[0])
	}
	r.openTransaction(name)
}

// openTransaction opens a transaction without records, whose id and topic have the name.
func (r *auditRig) openTransaction(name string) {
	kafka := nodev1.NewKafkaClient(r.admin)
	producer, err := kafka.Transact(r.ctx, &nodev1.TransactRequest{
		Call: nodev1.TransactRequest_CALL_INIT_PRODUCER, TransactionalId: []byte(name), ProducerId: -1, Epoch: -1, TimeoutMs: 600_000,
	})
	require.NoError(r.t, err)
	require.Nil(r.t, producer.GetError())
	added, err := kafka.Transact(r.ctx, &nodev1.TransactRequest{
		Call: nodev1.TransactRequest_CALL_ADD_PARTITIONS, TransactionalId: []byte(name), ProducerId: producer.GetProducerId(), Epoch: producer.GetEpoch(),
		Ticket: producer.GetTicket(), Partitions: []*nodev1.GroupOffset{{Topic: []byte(name)}},
	})
	require.NoError(r.t, err)
	require.Nil(r.t, added.GetError())
}

// Each call is made once to its end, and then for many topics at once by callers that leave before anything commits.
func TestEveryDestructiveCallIsAuditedBeforeItCommits(t *testing.T) {
	const burst = 8 // refusals are limited to five lines a second
	for title, c := range auditedCalls {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			r := startAuditRig(t)
			var names []string
			for i := range 1 + burst {
				names = append(names, fmt.Sprintf("t%02d", i))
				r.prepare(names[i])
			}
			conn, principal := r.proxy, "alice"
			ctx := metadata.AppendToOutgoingContext(r.ctx, record.MetadataPrincipal, principal)
			if strings.HasPrefix(c.method, "/node.v1.Node/") || strings.HasPrefix(c.method, "/node.v1.Mirror/") {
				conn, principal, ctx = r.operator, "ops", r.ctx
			}
			linesOf := func(name string) []string {
				return r.log.With("[INFO]", "audit: allowed", "method="+c.method, "principal="+principal, strings.ReplaceAll(c.line, "$", name))
			}

			err := invokeText(ctx, conn, c.method, strings.ReplaceAll(c.request, "$", names[0]))
			if !c.isFaked {
				require.NoError(t, err)
			}
			require.Len(t, linesOf(names[0]), 1, "%s", r.log)

			r.isHanging.Set(true)
			ctx, leave := context.WithCancel(ctx)
			var callers sync.WaitGroup
			defer callers.Wait()
			defer leave()
			for _, name := range names[1:] {
				callers.Go(func() { _ = invokeText(ctx, conn, c.method, strings.ReplaceAll(c.request, "$", name)) })
			}
			want := len(names)
			if strings.Contains(c.line, "$") {
				want = 1
			}
			require.EventuallyWithT(t, func(t *assert.CollectT) {
				for _, name := range names {
					require.Len(t, linesOf(name), want, name)
				}
			}, testTimeout, time.Millisecond)
		})
	}
}

func TestRoutineCallsAreNotAudited(t *testing.T) {
	t.Parallel()
	r := startAuditRig(t)
	r.prepare("t00")
	before := r.log.With("audit: allowed")
	commitAhead := `group: "g-t00" generation: -1 offsets {topic: "t00" offset: 2}`
	require.NoError(t, invokeText(r.ctx, r.admin, nodev1.Kafka_CommitOffsets_FullMethodName, commitAhead))
	require.NoError(t, invokeText(r.ctx, r.admin, logv1.Groups_Reset_FullMethodName, `group: "g-t00" offset: 0 dry_run: true`))
	progress := mirrorRequest(entry.MirrorChange{Op: entry.Bind, Bindings: []entry.Binding{{Name: "copy-t00", SourceID: 1, Seen: 5}}})
	require.NoError(t, invokeText(r.ctx, r.admin, nodev1.Mirror_ChangeCopies_FullMethodName, progress))
	require.ErrorContains(t, invokeText(r.ctx, r.admin, logv1.Topics_CreateTopic_FullMethodName, `topic: "t00"`), "exists")
	require.Equal(t, before, r.log.With("audit: allowed"))
}

func TestTombstonesAreAuditedWithoutTheirKeys(t *testing.T) {
	t.Parallel()
	r := startAuditRig(t)
	r.prepare("t00")
	for range 30 {
		require.NoError(t, invokeText(r.ctx, r.admin, logv1.Keys_Delete_FullMethodName, `topic: "keys-t00" key: "ann@example.org"`))
	}
	require.Len(t, r.log.With("audit: allowed", "principal=root", "topic=keys-t00", "delete keys"), 10)
	require.Empty(t, r.log.With("ann@example.org"))
}

func TestAnAuditLineIsShort(t *testing.T) {
	t.Parallel()
	r := startAuditRig(t)
	r.fill("orders", "a")
	long := strings.Repeat("x", 100_000)
	require.Error(t, invokeText(r.ctx, r.admin, logv1.Topics_SetQueue_FullMethodName, `topic: "orders" queue: "q" create: true settings {cron: "`+long+`"}`))
	require.Error(t, invokeText(r.ctx, r.admin, nodev1.Node_RemovePeer_FullMethodName, `id: "`+long+`"`))
	lines := r.log.With("audit: allowed")
	require.Len(t, lines, 2)
	for _, line := range lines {
		require.Less(t, len(line), 4096)
	}
}
