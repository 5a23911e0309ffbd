package server_test

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/wire/aclrule"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// namedCall is a way to use or change the cursor, queue or group named billing.
type namedCall struct {
	method string
	// request is JSON with variables, which namesRig.prepare lists.
	request string
	// needs are the actions that suffice, besides consume.group on the name. They are on the topic, or on the transactional id.
	needs string
	forms []topicForm
}

// topicForm is a way to name a topic in a request.
type topicForm struct {
	partitions int
	suffix     string
}

var (
	singleTopic  = []topicForm{{1, ""}}
	wholeTopic   = []topicForm{{2, ""}}
	onePartition = []topicForm{{1, ""}, {2, ":1"}}
	anyForm      = slices.Concat(onePartition, wholeTopic)
)

const (
	ofCursor = `"topic":"$topic","cursor":"billing"`
	ofQueue  = `"topic":"$topic","queue":"billing"`
	ofGroup  = `"group":"$group"`
	ofJob    = ofQueue + `,"receipts":["$receipt"]`
	offsets  = `[{"topic":"$topicBytes","offset":1}]`

	asReader = "consume.read consume.commit"
)

// namedCalls has every call that uses or changes a cursor, a queue, a job or a group.
var namedCalls = slices.Concat([]namedCall{
	{"Topics/Consume", ofCursor, asReader, anyForm},
	{"Topics/ConsumeStream", ofCursor + `,"with_holes":true`, asReader, onePartition},
	{"Topics/ConsumeStream", ofCursor + `,"with_holes":true,"exclusive":true,"take_over":true`, asReader, onePartition},
	{"Node/HoldCursor", ofCursor, asReader, onePartition},
	{"Topics/Commit", ofCursor + `,"done":"$done"`, "consume.commit", anyForm},
	{"Topics/RewindCursor", ofCursor + `,"time":1`, "consume.manage", wholeTopic},
	{"Topics/RewindCursor", ofCursor + `,"offset":1`, "consume.manage", onePartition},
	{"Topics/DeleteCursor", ofCursor, "consume.manage", anyForm},

	{"Topics/Receive", ofQueue, "consume.receive", anyForm},
	{"Topics/Receive", `"topic":"$topic.dead","queue":"billing"`, "consume.receive", anyForm}, // it would create the queue
	{"Topics/Ack", ofJob, "consume.ack", anyForm},
	{"Topics/Ack", ofJob + `,"action":"ACK_ACTION_GIVE_UP"`, "consume.ack", anyForm},
	{"Topics/AckStream", ofJob, "consume.ack", anyForm},
	{"Node/Finish", `"acks":["$ack"]`, "consume.ack", anyForm},
	{"Topics/SetQueue", ofQueue + `,"settings":{"paused":true}`, "consume.manage", anyForm},
	{"Topics/SetQueue", ofQueue + `,"settings":{"cron":"0 0 1 1 *"}`, "consume.manage produce", singleTopic},
	{"Topics/DeleteQueue", ofQueue, "consume.manage", anyForm},
	{"Jobs/Retry", ofJob, "consume.ack", anyForm},
	{"Jobs/Release", ofJob, "consume.ack", anyForm},
	{"Jobs/Get", ofQueue, "consume.receive", onePartition},
	{"Jobs/List", ofQueue, "consume.receive", anyForm},
	{"Jobs/Find", ofQueue + `,"key":"aw=="`, "consume.receive", onePartition},
	{"Jobs/Move", ofQueue + `,"offsets":[0],"delay_ms":0`, "consume.manage", onePartition},
	{"Jobs/Cancel", ofQueue + `,"offsets":[0]`, "consume.manage", onePartition},
	{"Jobs/Redrive", ofQueue + `,"offsets":[0]`, "consume.manage", onePartition},
	{"Jobs/Redrive", ofQueue + `,"all_dead":true`, "consume.manage", anyForm},
	{"Jobs/Purge", ofQueue, "consume.manage", anyForm},
	{"Jobs/Purge", ofQueue + `,"before":1`, "consume.manage", onePartition},
	{"Jobs/Rewind", ofQueue, "consume.manage", anyForm},

	{"Groups/Describe", `"group":"billing"`, "", anyForm},
	{"Groups/Reset", `"group":"billing","topic":"$topic","offset":0`, "consume.manage", anyForm},
	{"Kafka/JoinGroup", ofGroup, "", anyForm},
	{"Kafka/SyncGroup", ofGroup, "", anyForm},
	{"Kafka/Heartbeat", ofGroup, "", anyForm},
	{"Kafka/ConsumerHeartbeat", ofGroup + `,"topics":{"names":["$bare"]}`, "consume.read", anyForm},
	{"Kafka/LeaveGroup", ofGroup, "", anyForm},
	{"Kafka/DescribeGroups", `"groups":["$group"]`, "", anyForm},
	{"Kafka/CommitOffsets", ofGroup + `,"generation":-1,"offsets":` + offsets, "consume.commit", anyForm},
	{"Kafka/FetchOffsets", ofGroup + `,"partitions":` + offsets, "consume.read", anyForm},
	{"Kafka/DeleteOffsets", ofGroup + `,"partitions":` + offsets, "consume.manage", anyForm},
	{"Kafka/DeleteGroups", ofGroup, "consume.manage", anyForm},
	{"Kafka/Transact", `"call":"CALL_ADD_PARTITIONS","transactional_id":"dHg=","offsets":{` + ofGroup + `}`, "produce.transaction", anyForm},
	{"Kafka/Transact", `"call":"CALL_ADD_OFFSETS","transactional_id":"dHg=","offsets":{` + ofGroup + `,"offsets":` + offsets + `}`, "produce.transaction consume.commit", anyForm},
}, producesWith("$done", "consume.commit"), producesWith("$receipt", "consume.ack"))

// producesWith returns the produces that take a done token.
func producesWith(token, action string) (calls []namedCall) {
	const (
		one      = `"topic":"$topic","record":{"key":"aw=="}`
		part     = `"topic":"$topic","records":[{"key":"aw=="}]`
		producer = `"producer_id":"$producer","count":1,"parts":[{"topic":"$topic","count":1,"records":"$records",`
	)
	done := fmt.Sprintf(`"done":%q`, token)
	for _, c := range [][2]string{
		{"Topics/Produce", one + "," + done},
		{"Topics/ProduceStream", one + "," + done},
		{"Topics/ProduceBatch", `"parts":[{` + part + `}],` + done},
		{"Jobs/Schedule", `"delay_ms":1,"parts":[{` + part + `}],` + done},
		{"Jobs/Add", `"jobs":[{` + one + `}],` + done},
		{"Keys/Append", `"parts":[{` + part + `}],` + done},
		{"Node/Append", producer + done + `}]`},
	} {
		calls = append(calls, namedCall{c[0], c[1], "produce " + action, anyForm})
	}
	return calls
}

// namesNoConsumer are the methods that need no rule for a name. A new method belongs here or in namedCalls.
var namesNoConsumer = strings.Fields(`
	Log/Produce Log/ProduceStream Log/Consume Log/ConsumeStream Log/GetOffsets Log/GetServers
	Topics/ProduceBatchStream Topics/GetOffsets Topics/ListTopics Jobs/GetOffsets
	Keys/Get Keys/Read Keys/GetMany Keys/ReadRange Keys/Delete
	Node/FetchKey Node/FetchKeys Node/FetchKeyRange Node/GatherKeys Node/FetchTopic
	Node/FetchTopicStream Node/TopicOffsets Kafka/FetchPartitions Kafka/ListOffsets Kafka/DescribeTopics
	Transactions/List Transactions/Abort Kafka/DescribeTransactions

	Topics/ListCursors Topics/ListQueues Groups/List Kafka/ListGroups
	Node/PlanBackupPages Node/FetchBackupPages

	Topics/CreateTopic Topics/SetTopic Topics/TrimTopic Topics/DeleteTopic Topics/Erase Topics/GetErasure Kafka/ChangeTopics
	Mirror/ReadPages Mirror/DescribePages Mirror/Copy Mirror/ChangeLink Mirror/ChangeCopies Mirror/StartTopic

	Node/ReadIndex Node/WatchCluster Node/Stats Node/Join Node/Promise Node/TransferLeadership Node/Upgrade Node/RemovePeer Node/ForceVote
	Node/FetchEntries Node/StreamCheckpoint Node/CompareHash Node/ListKeys Node/InstallKey Node/UseKey Node/RemoveKey Node/Tunnel

	Node/AppendKafka`)

// methodsByShortName has the methods of allowedRoles under names like Topics/Ack.
func methodsByShortName(t *testing.T) map[string]protoreflect.MethodDescriptor {
	all := make(map[string]protoreflect.MethodDescriptor)
	for method := range allowedRoles {
		found := call(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))).ok(t)
		all[path.Ext(path.Dir(method))[1:]+"/"+path.Base(method)] = found.(protoreflect.MethodDescriptor)
	}
	return all
}

// hasConsumerField reports whether a message has, at any depth, a field whose name suggests a cursor, a queue or a group.
func hasConsumerField(m protoreflect.MessageDescriptor) bool {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		isConsumer := slices.Contains([]string{"cursor", "queue", "group", "done", "receipt", "consumer"}, strings.TrimSuffix(string(f.Name()), "s"))
		if isConsumer || f.Message() != nil && hasConsumerField(f.Message()) {
			return true
		}
	}
	return false
}

func TestEveryMethodIsTestedForConsumerNamesOrNeedsNone(t *testing.T) {
	// A backup only reads. A mirror that copies done tokens needs admin on *, and a Kafka batch may have none.
	isHarmless := []string{"Node/FetchBackupPages", "Mirror/Copy", "Node/AppendKafka"}
	for short, method := range methodsByShortName(t) {
		if strings.HasPrefix(string(method.FullName()), "grpc.") {
			continue
		}
		isTested := slices.ContainsFunc(namedCalls, func(c namedCall) bool { return c.method == short })
		require.NotEqual(t, isTested, slices.Contains(namesNoConsumer, short), "%s must be in either namedCalls or namesNoConsumer", short)
		if !isTested && !slices.Contains(isHarmless, short) {
			require.False(t, hasConsumerField(method.Input()), "the request of %s seems to name a consumer: add it to namedCalls", short)
		}
	}
}

// namesRig is a server on which root owns the consumers named billing, and alice tries to use them.
type namesRig struct {
	*topicRig
	methods         map[string]protoreflect.MethodDescriptor
	direct, proxied *grpc.ClientConn
	topics          int
}

func startNames(t *testing.T) *namesRig {
	r := &namesRig{topicRig: startTopics(t, ""), methods: methodsByShortName(t)}
	r.direct = r.dial(tlsconf.RoleClient, "alice")
	r.proxied = r.dial(tlsconf.RoleProxy, "p1")
	return r
}

// set puts alice's rules, each like "orders, consume", and a value of consumer_names in force.
func (r *namesRig) set(names authz.ConsumerNames, rules ...string) {
	r.t.Helper()
	policy := basePolicy
	for _, rule := range rules {
		policy += "p, alice, " + rule + "\n"
	}
	require.NoError(r.t, os.WriteFile(r.file, []byte(policy), 0o600))
	call(r.authz.PrepareWith(names)).ok(r.t)()
}

func forAlice(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, record.MetadataPrincipal, "alice", record.MetadataLocations, "true")
}

// commit creates a Kafka group with an offset in orders.
func (r *namesRig) commit(group string) {
	r.set(authz.NamesOff, "*, consume")
	req := &nodev1.CommitOffsetsRequest{Group: []byte(group), Generation: -1, Offsets: []*nodev1.GroupOffset{{Topic: []byte("orders")}}}
	require.Empty(r.t, call(nodev1.NewKafkaClient(r.proxied).CommitOffsets(forAlice(r.ctx), req)).ok(r.t).String())
}

// prepare creates a topic whose last partition has a record, and the cursor and the queue billing. The result fills in the
// variables of a request. The topic's name there has the suffix, such as ":1".
func (r *namesRig) prepare(partitions int, suffix string) (bare string, _ *strings.Replacer) {
	r.topics++
	bare = fmt.Sprint("t", r.topics)
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: bare, Partitions: uint32(partitions), Keys: logv1.KeyMode_KEY_MODE_HISTORY})).ok(r.t)
	last := record.PartitionName(bare, partitions-1)
	call(r.root.Produce(r.ctx, &logv1.TopicProduceRequest{Topic: last, Record: &logv1.Record{Key: []byte("k")}})).ok(r.t)
	done := call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: last, Cursor: "billing"})).ok(r.t).Done
	receipt := call(r.root.Receive(r.ctx, &logv1.ReceiveRequest{Topic: last, Queue: "billing"})).ok(r.t).Deliveries[0].Receipt
	ack := call(proto.Marshal(&logv1.AckRequest{Topic: bare + suffix, Queue: "billing", Receipts: []string{receipt}})).ok(r.t)
	bytes := base64.StdEncoding.EncodeToString
	return bare, strings.NewReplacer(
		"$topicBytes", bytes([]byte(bare)), "$topic", bare+suffix, "$bare", bare, "$group", bytes([]byte("billing")),
		"$done", done, "$receipt", receipt, "$ack", bytes(ack),
		"$producer", bytes(fmt.Appendf(nil, "%16d", r.topics)), "$records", bytes(batch(0, "v").Parts[0].Records),
	)
}

// send makes a call as alice. It returns the status of its first response, and a text with any refusal inside that response.
func (r *namesRig) send(t *testing.T, short, fields string) (codes.Code, string) {
	t.Helper()
	method := r.methods[short]
	req := dynamicpb.NewMessage(method.Input())
	require.NoError(t, protojson.Unmarshal([]byte("{"+fields+"}"), req))
	ctx, cancel := context.WithCancel(ctxOf(t))
	defer cancel()
	conn := r.direct
	if method.ParentFile().Package() == "node.v1" {
		conn = r.proxied
		ctx = forAlice(ctx)
	}
	stream := call(conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: method.IsStreamingClient()}, fmt.Sprintf("/%s/%s", method.Parent().FullName(), method.Name()))).ok(t)
	_ = stream.SendMsg(req) // RecvMsg has the error
	var resp emptypb.Empty
	if err := stream.RecvMsg(&resp); err != nil {
		return status.Code(err), err.Error()
	}
	return codes.OK, string(resp.ProtoReflect().GetUnknown())
}

var suggestedRule = regexp.MustCompile(`add p, alice, (\S+, \S+) to the nodes' acl policy`)

// suggestion makes a call, and returns the rule that its refusal suggests, or "". It narrows the rule as the commands do.
func (r *namesRig) suggestion(t *testing.T, short, fields, topic string) string {
	t.Helper()
	code, text := r.send(t, short, fields)
	found := suggestedRule.FindStringSubmatch(aclrule.Narrow(text, topic))
	if found == nil {
		require.NotEqual(t, codes.PermissionDenied, code, text)
		return ""
	}
	return found[1]
}

// state describes the consumers and the ends of a topic's partitions.
func (r *namesRig) state(bare string) (lines []string) {
	for _, c := range r.real.Topics().Consumers.List() {
		if strings.TrimSuffix(record.BaseTopic(c.Topic), record.DeadSuffix) == bare {
			topic := call(r.real.Topics().Find(c.Topic)).ok(r.t)
			lines = append(lines, fmt.Sprint(c.Consumer, c.Epoch, c.Next, c.QueueConfig, c.Dead, topic.Next))
		}
	}
	job := call(logv1.NewJobsClient(r.dial(tlsconf.RoleAdmin, "root")).List(r.ctx, &logv1.ListJobsRequest{Topic: bare, Queue: "billing"})).ok(r.t)
	for _, j := range job.GetJobs() {
		if j.GetState() == logv1.JobState_JOB_STATE_LEASED {
			j.Time = 0 // each list converts a lease's end from the monotonic clock, so it may differ by a millisecond
		}
	}
	return append(lines, job.String())
}

func TestACallNeedsTheNameOfItsConsumer(t *testing.T) {
	r := startNames(t)
	r.fill("orders", "a")
	r.commit("billing")
	everythingElse := []string{"*, produce", "*, consume", "bill, consume.group", "billing2*, consume.group"}
	for _, c := range namedCalls {
		for _, form := range c.forms {
			t.Run(fmt.Sprint(c.method, form), func(t *testing.T) {
				r.t, r.ctx = t, ctxOf(t)
				bare, variables := r.prepare(form.partitions, form.suffix)
				request := variables.Replace(c.request)
				before := r.state(bare)
				r.set(authz.NamesEnforce, everythingElse...)
				require.Equal(t, "billing, consume.group", r.suggestion(t, c.method, request, bare))
				require.Equal(t, before, r.state(bare), "a refused call changes nothing")

				r.set(authz.NamesWarn, everythingElse...)
				code, text := r.send(t, c.method, request)
				require.NotRegexp(t, suggestedRule, text)
				if c.method != "Groups/Reset" { // it refuses a native cursor
					require.Equal(t, codes.OK, code, text)
				}
				require.Equal(t, []string{"p, alice, billing, consume.group"}, r.authz.MissingRules())
			})
		}
	}
}

// Alice begins without any rule, and pastes each suggestion.
func TestTheSuggestedRulesOfAConsumersCallSufficeAndAreTheLeast(t *testing.T) {
	r := startNames(t)
	for _, c := range namedCalls {
		t.Run(c.method, func(t *testing.T) {
			r.t, r.ctx = t, ctxOf(t)
			topic, variables := r.prepare(1, "")
			if c.method == "Kafka/DeleteGroups" { // it needs a permission on every topic that has a cursor billing
				c.request = strings.ReplaceAll(c.request, "$group", base64.StdEncoding.EncodeToString([]byte("billing-alone")))
				call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: topic, Cursor: "billing-alone"})).ok(t)
				r.set(authz.NamesEnforce, "billing*, consume.group", topic+", consume.read")
				require.Equal(t, topic+", consume.manage", r.suggestion(t, c.method, c.request, topic))
				return
			}
			request := variables.Replace(c.request)
			if strings.Contains(request, record.DeadSuffix) {
				topic += record.DeadSuffix
			}
			want := []string{"billing, consume.group"}
			for action := range strings.FieldsSeq(c.needs) {
				object := topic
				if action == "produce.transaction" {
					object = "tx"
				}
				want = append(want, object+", "+action)
			}
			for i := range want {
				r.set(authz.NamesEnforce, slices.Delete(slices.Clone(want), i, i+1)...)
				require.NotEmpty(t, r.suggestion(t, c.method, request, topic), "%s is not needed", want[i])
			}
			pasted := make(map[string]bool)
			for {
				r.set(authz.NamesEnforce, slices.Collect(maps.Keys(pasted))...)
				rule := r.suggestion(t, c.method, request, topic)
				if rule == "" {
					break
				}
				// DescribeGroups is for several groups, so its first refusal knows none.
				if c.method == "Kafka/DescribeGroups" {
					rule = strings.Replace(rule, "NAME", "billing", 1)
				}
				require.False(t, pasted[rule], "%s has not helped", rule)
				pasted[rule] = true
			}
			require.ElementsMatch(t, want, slices.Collect(maps.Keys(pasted)))
		})
	}
}

func TestATokenOfAnotherConsumerDoesNotPassUnderOnesOwnName(t *testing.T) {
	r := startNames(t)
	r.set(authz.NamesEnforce, "*, produce", "*, consume", "risk, consume.group")
	for _, c := range namedCalls {
		hasToken := strings.Contains(c.request, "$done") || strings.Contains(c.request, "$receipt")
		if !hasToken || !strings.Contains(c.request, `"billing"`) {
			continue
		}
		for _, suffix := range []string{"", ":1"} {
			bare, variables := r.prepare(2, suffix)
			call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: bare, Cursor: "risk"})).ok(t)
			call(r.alice.Receive(r.ctx, &logv1.ReceiveRequest{Topic: bare, Queue: "risk"})).ok(t)
			before := r.state(bare)
			code, text := r.send(t, c.method, variables.Replace(strings.ReplaceAll(c.request, `"billing"`, `"risk"`)))
			require.Equal(t, codes.InvalidArgument, code, "%s: %s", c.method, text)
			require.Equal(t, before, r.state(bare))
		}
	}
	_, variables := r.prepare(1, "")
	_, text := r.send(t, "Node/AppendKafka", variables.Replace(`"producer_id":"$producer","count":1,"parts":[{"topic":"$topic","count":1,"records":"$records","done":"$done","kafka":{}}]`))
	require.Regexp(t, "done|consume.group", text)
}

func TestWaitingCallsEndWhenTheyLoseTheirName(t *testing.T) {
	rules := []string{"*, consume", "kept, consume.group"}
	for name, begin := range map[string]func(*namesRig){
		"the rule is removed":   func(r *namesRig) { r.set(authz.NamesEnforce, append(rules, "*, consume.group")...) },
		"the setting is raised": func(r *namesRig) { r.set(authz.NamesOff, rules...) },
	} {
		t.Run(name, func(t *testing.T) {
			r := startNames(t)
			begin(r)
			call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders"})).ok(t)
			open := func(cursor string) logv1.Topics_ConsumeStreamClient {
				return call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Cursor: cursor, WithHoles: true})).ok(t)
			}
			kept := open("kept")
			lost := open("streamed")
			hold := call(r.proxy().HoldCursor(r.ctx, &nodev1.HoldCursorRequest{Topic: "orders", Cursor: "held", Exclusive: true})).ok(t)
			call(hold.Recv()).ok(t)
			ended := make(chan error, 2)
			go func() {
				ended <- call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Cursor: "polled", WaitMs: longestWaitMs})).err
			}()
			go func() {
				ended <- call(r.alice.Receive(r.ctx, &logv1.ReceiveRequest{Topic: "orders", Queue: "received", WaitMs: longestWaitMs})).err
			}()
			require.Eventually(t, func() bool { return len(r.real.Topics().Consumers.List()) == 5 }, testTimeout, time.Millisecond)

			r.set(authz.NamesEnforce, rules...)
			for _, err := range []error{call(lost.Recv()).err, call(hold.Recv()).err, <-ended, <-ended} {
				requireDenied(t, err, "consume.group")
			}
			r.fill("orders", "a")
			require.Equal(t, "a", string(call(kept.Recv()).ok(t).Record.Value))
		})
	}
}

func TestTheCursorOfARedriveBelongsToItsQueue(t *testing.T) {
	r := startNames(t)
	r.fill("orders", "a")
	for _, queue := range []string{"billing", "billing" + strings.Repeat("x", 100)} {
		call(r.root.Receive(r.ctx, &logv1.ReceiveRequest{Topic: "orders", Queue: queue})).ok(t)
		cursor := record.RedriveCursor(queue)
		native := fmt.Sprintf(`"topic":"orders.dead","cursor":%q`, cursor)
		bytes := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
		asGroup := fmt.Sprintf(`"group":%q,"generation":-1,"offsets":[{"topic":%q}]`, bytes(cursor), bytes("orders.dead"))

		r.set(authz.NamesEnforce, "*, consume", "r*, consume.group")
		require.Equal(t, queue+", consume.group", r.suggestion(t, "Topics/Consume", native, ""))
		require.Equal(t, queue+", consume.group", r.suggestion(t, "Kafka/CommitOffsets", asGroup, ""))
		r.set(authz.NamesEnforce, "*, consume", "billing*, consume.group")
		code, text := r.send(t, "Topics/Consume", native)
		require.Equal(t, codes.OK, code, text)
	}
}

func TestListsShowAllCursorsAndQueuesButOnlyOnesOwnGroups(t *testing.T) {
	r := startNames(t)
	r.fill("orders", "a")
	r.commit("billing")
	r.commit("risk/eu")
	r.set(authz.NamesEnforce, "*, consume", "risk:2f*, consume.group")
	require.Len(t, call(r.alice.ListCursors(r.ctx, &logv1.ListConsumersRequest{Topic: "orders"})).ok(t).Cursors, 2)
	require.Len(t, call(nodev1.NewKafkaClient(r.proxied).ListGroups(forAlice(r.ctx), new(nodev1.ListGroupsRequest))).ok(t).Groups, 1)
	groups := call(logv1.NewGroupsClient(r.direct).List(r.ctx, new(logv1.ListGroupsRequest))).ok(t).Groups
	require.Len(t, groups, 1)
	call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Cursor: groups[0].Name})).ok(t)
	require.Len(t, call(logv1.NewGroupsClient(r.dial(tlsconf.RoleAdmin, "root")).List(r.ctx, new(logv1.ListGroupsRequest))).ok(t).Groups, 2)
}
