package kafka_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/client"
)

// TestDifferential sends the same random calls to logd and to Apache Kafka, and fails at a difference that diffAccepted lacks.
//
//	LOGD_TEST_KAFKA        the address of a throw-away broker
//	LOGD_TEST_KAFKA_SEED   the first seed
//	LOGD_TEST_KAFKA_SEEDS  the number of seeds
//	LOGD_TEST_KAFKA_CALLS  the number of calls for each seed
//
// The broker needs node.id=1, log.retention.ms=-1 and group.initial.rebalance.delay.ms=0. It also needs a long
// offsets.retention.check.interval.ms, since that check deletes empty groups, and a short log.cleaner.backoff.ms and
// transaction.abort.timed.out.transaction.cleanup.interval.ms.
func TestDifferential(t *testing.T) {
	suite.Join(t, "kafka-differential")
	broker := os.Getenv("LOGD_TEST_KAFKA")
	if broker == "" {
		t.Skip("LOGD_TEST_KAFKA names no broker; see make test-kafka")
	}
	first := diffVariable(t, "LOGD_TEST_KAFKA_SEED", rand.IntN(1e9))
	calls := diffVariable(t, "LOGD_TEST_KAFKA_CALLS", 2000)
	// A follower may serve a Fetch from an older state, so more nodes would make the responses depend on timing.
	c := start(t, oneNode)
	proxies := []string{c.broker, c.addProxy().broker}
	accepted := make(map[string]int)
	for i := range diffVariable(t, "LOGD_TEST_KAFKA_SEEDS", 5) {
		t.Run(strconv.Itoa(first+i), func(t *testing.T) {
			d := &differ{
				Rand: rand.New(rand.NewPCG(uint64(first+i), 0)), t: t, seed: first + i, prefix: fmt.Sprintf("diff-%08x-", rand.Uint32()),
				kafka: newDiffSide(t, broker), logd: newDiffSide(t, proxies...), native: c.log, accepted: accepted,
				sent: make(map[int16]bool), topics: make(map[string][]diffPartition), rebalances: make(map[string]*diffRebalance),
			}
			d.run(calls)
		})
	}
	for _, rule := range diffAccepted {
		for _, pattern := range rule.lines {
			t.Logf("%6d  %s: %s", accepted[pattern.String()], rule.reason, pattern)
		}
	}
}

func diffVariable(t *testing.T, name string, fallback int) int {
	if os.Getenv(name) == "" {
		return fallback
	}
	n, err := strconv.Atoi(os.Getenv(name))
	require.NoError(t, err, name)
	return n
}

// differ runs one seed. It knows only enough of the state to choose likely calls, and takes that from Kafka's responses.
type differ struct {
	*rand.Rand
	t           *testing.T
	seed        int
	prefix      string // of all its topics and groups
	kafka, logd *diffSide
	native      *client.Client // for logd's counterparts of Kafka's tools and background work
	served      []kmsg.ApiVersionsResponseApiKey

	history  []string
	sent     map[int16]bool
	accepted map[string]int // by pattern

	topics     map[string][]diffPartition
	firstTime  int64                     // of the records
	rebalances map[string]*diffRebalance // by group
}

func (d *differ) run(calls int) {
	d.served = d.logd.ask(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse).ApiKeys
	d.firstTime = oneOf[int64](d, 0, 1_700_000_000_000)
	defer d.cleanUp()
	d.prepare()
	var all []func()
	for _, step := range []struct {
		weight int
		run    func()
	}{
		{24, d.produce}, {2, d.produceOddly}, {14, d.fetch}, {8, d.listOffsets}, {3, d.deleteRecords}, {1, d.initProducerID},
		{3, d.metadata}, {3, d.createTopics}, {1, d.createPartitions}, {1, d.deleteTopics}, {1, d.describeLogDirs},
		{3, d.describeConfigs}, {1, d.alterConfigs}, {3, d.incrementalAlterConfigs}, {1, d.describeBroker}, {2, d.reassign},
		{10, d.inGroup(d.join)}, {8, d.inGroup(d.sync)}, {4, d.inGroup(d.heartbeat)}, {5, d.inGroup(d.leave)}, {9, d.inGroup(d.commit)},
		{6, d.offsetFetch}, {2, d.offsetDelete}, {2, d.deleteGroups}, {2, d.listGroups}, {1, d.findCoordinator},
		{3, d.inGroup(d.reset)},
		{0, d.consumerGroup}, // once, since Kafka takes a second for each assignment
		// These have their own topics and groups.
		{0, d.smallSizeLimits}, {0, d.largeSizeLimits}, {0, d.decompressedLimits}, {0, d.timestampBounds}, {0, d.appendTimes},
		{0, d.compaction}, {0, d.recreatedTopic}, {0, d.offsetsTopic}, {0, d.abandonedCommit}, {0, d.abandonedJoin},
		{0, d.transaction}, {0, d.openEnds}, {0, d.timedOutTransaction}, {0, d.repeatAfterAbort}, {0, d.rareDifferences},
	} {
		step.run()
		all = append(all, slices.Repeat([]func(){step.run}, step.weight)...)
	}
	for len(d.history) < calls*2/3 {
		oneOf(d, all...)()
	}
	d.whileOpen(all, calls/3)
	for _, api := range d.served {
		require.True(d.t, d.sent[api.ApiKey], "no step sends %s", kmsg.NameForKey(api.ApiKey))
	}
}

// prepare awaits Kafka's coordinator and its producer ids, which it sets up at their first use.
func (d *differ) prepare() {
	d.await("Kafka's coordinator", func() bool {
		d.kafka.ask(&kmsg.FindCoordinatorRequest{CoordinatorKey: d.prefix})
		return d.kafka.ask(&kmsg.OffsetFetchRequest{Version: 7, Group: d.prefix}).(*kmsg.OffsetFetchResponse).ErrorCode == 0 &&
			d.kafka.ask(&kmsg.InitProducerIDRequest{}).(*kmsg.InitProducerIDResponse).ErrorCode == 0
	})
	d.call(&kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: diffTimeout, Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: d.scratchTopic(), NumPartitions: 1, ReplicationFactor: 1}, {Topic: d.prefix + "t0", NumPartitions: 2, ReplicationFactor: 1},
	}})
	d.settle()
}

// cleanUp deletes Kafka's topics. Its groups expire.
func (d *differ) cleanUp() {
	d.kafka.ask(&kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: diffTimeout, TopicNames: append(d.topicNames(), d.scratchTopic())})
}

func oneOf[T any](d *differ, choices ...T) T { return choices[d.IntN(len(choices))] }

// mostly returns usual, and sometimes one of the others.
func mostly[T any](d *differ, usual T, others ...T) T {
	if d.oneIn(12) {
		return oneOf(d, others...)
	}
	return usual
}

func (d *differ) oneIn(n int) bool { return d.IntN(n) == 0 }

// version returns a random one of those that logd serves.
func (d *differ) version(key kmsg.Key) int16 {
	api := d.served[slices.IndexFunc(d.served, func(a kmsg.ApiVersionsResponseApiKey) bool { return a.ApiKey == key.Int16() })]
	return api.MinVersion + int16(d.IntN(int(api.MaxVersion-api.MinVersion)+1))
}

func (d *differ) await(what string, isDone func() bool) {
	for deadline := time.Now().Add(testTimeout); !isDone(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			d.fail("timed out awaiting " + what)
		}
	}
}

// diffCall is a request that both sides have been sent.
type diffCall struct {
	req         kmsg.Request
	title       string
	kafka, logd *diffReply
}

// begin sends a request. The notes say what is special about it, so that a rule can accept a difference only there.
func (d *differ) begin(req kmsg.Request, notes ...string) diffCall {
	d.sent[req.Key()] = true
	return diffCall{req, d.title(req, notes...), d.kafka.send(req), d.logd.send(req)}
}

func (d *differ) title(req kmsg.Request, notes ...string) string {
	return fmt.Sprintf("%s v%d (%s)", kmsg.NameForKey(req.Key()), req.GetVersion(), strings.Join(notes, "; "))
}

// finish compares the responses, and returns Kafka's.
func (d *differ) finish(c diffCall) kmsg.Response {
	want, got := c.kafka.wait(), c.logd.wait()
	d.history = append(d.history, fmt.Sprintf("%s %s\n    Kafka: %s", c.title, diffText(c.req), diffText(want)))
	var unknown []string
	for _, difference := range diffCompare(d.kafka.flatten(d.prefix, c.req, want), d.logd.flatten(d.prefix, c.req, got)) {
		line := c.title + " " + difference
		if pattern := diffPatternOf(line); pattern != "" {
			d.accepted[pattern]++
		} else {
			unknown = append(unknown, line)
		}
	}
	if len(unknown) > 0 {
		d.fail(fmt.Sprintf("    logd:  %s\n%s", diffText(got), strings.Join(unknown, "\n")))
	}
	return want
}

func (d *differ) call(req kmsg.Request, notes ...string) kmsg.Response {
	return d.finish(d.begin(req, notes...))
}

func (d *differ) fail(message string) {
	recent := strings.Join(d.history[max(0, len(d.history)-30):], "\n")
	d.t.Fatalf("LOGD_TEST_KAFKA_SEED=%d fails at call %d. The recent calls:\n%s",
		d.seed, len(d.history), strings.ReplaceAll(recent+"\n"+message, d.prefix, ""))
}

var diffNoise = strings.NewReplacer(`,"UnknownTags":{}`, "", `"TopicID":[0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0],`, "", `"`, "")

func diffText(message any) string {
	text, err := json.Marshal(message)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%.800s", diffNoise.Replace(string(text)))
}
