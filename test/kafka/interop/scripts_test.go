package interop_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Each check reads the output of Kafka's scripts, and their effects over HTTP.
func TestScripts(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a JVM for each command")
	}
	w := start(t)
	for _, check := range []struct {
		name string
		run  func(*testing.T, operator)
	}{
		{"topics", w.checkTopicsScript},
		{"configs", w.checkConfigsScript},
		{"get-offsets", w.checkGetOffsetsScript},
		{"delete-records", w.checkDeleteRecordsScript},
		{"perf-tests", w.checkPerfScripts},
		{"console", w.checkConsoleScripts},
		{"groups-classic", func(t *testing.T, o operator) { w.checkGroupsScript(t, o, "Classic", "cooperative-sticky") }},
		{"groups-consumer", func(t *testing.T, o operator) { w.checkGroupsScript(t, o, "Consumer", "uniform") }},
	} {
		t.Run(check.name, func(t *testing.T) { check.run(t, operator{t: t, broker: w.sidecars[0]}) })
	}
}

// requireField requires a value in the row that a list of topics has for a partition of the test's topic.
func (w *world) requireField(t *testing.T, partition int, name string, want any) {
	t.Helper()
	var list struct{ Topics []map[string]any }
	page := run(t, "", "curl", "-fsS", w.Proxy[0].Addr+"/v1/topics?each_partition=true&prefix="+topic(t))
	require.NoError(t, json.Unmarshal([]byte(page), &list))
	require.Greater(t, len(list.Topics), partition, page)
	require.EqualValues(t, want, list.Topics[partition][name], "%s in %s", name, page)
}

// fillTwoPartitions creates the test's topic with 10 and 6 records, which are a millisecond apart.
func (w *world) fillTwoPartitions(t *testing.T) {
	t.Helper()
	w.createTopic(t, 2)
	w.post(t, numbered(0, 10, 10))
	w.post(t, placed(numbered(0, 6, 10), 1, 0))
}

func (w *world) checkTopicsScript(t *testing.T, o operator) {
	o.run("kafka-topics --create --topic @ --partitions 2 --replication-factor 2 --config retention.ms=3600000", "Created topic @.")
	w.post(t, numbered(0, 3, 10))
	o.requireRefusal("kafka-topics --create --topic @", "TopicExistsException")
	o.run("kafka-topics --create --topic @ --if-not-exists")
	o.run("kafka-topics --alter --topic @ --partitions 3")
	o.requireRefusal("kafka-topics --alter --topic @ --partitions 2", "InvalidPartitionsException")
	w.requireField(t, 2, "next_offset", 0)
	w.requireField(t, 0, "next_offset", 3)

	described := o.run("kafka-topics --describe --topic @",
		`Topic: @ TopicId: \S+ PartitionCount: 3 ReplicationFactor: 2 Configs: retention.ms=3600000`,
		"Topic: @ Partition: 2 Leader: 1 Replicas: 1,1 Isr: 1,1 .*")
	id := regexp.MustCompile(`TopicId: (\S+)`).FindStringSubmatch(described)[1]
	require.Equal(t, described, o.run("kafka-topics --describe --topic-id="+id))
	o.run("kafka-topics --describe --topics-with-overrides", "Topic: @ .* Configs: retention.ms=3600000")
	for _, trouble := range []string{"under-replicated", "unavailable", "under-min-isr"} {
		require.Empty(t, o.run("kafka-topics --describe --"+trouble+"-partitions"))
	}
	require.NotContains(t, o.run("kafka-topics --list", "@"), ":")

	o.run("kafka-topics --delete --topic @")
	o.requireRefusal("kafka-topics --describe --topic @", "Topic '@' does not exist")
	o.run("kafka-topics --create --topic @", "Created topic @.")
	w.requireField(t, 0, "next_offset", 0)
}

func (w *world) checkConfigsScript(t *testing.T, o operator) {
	const completed = "Completed updating config for topic @."
	w.createTopic(t, 2)
	o.run("kafka-configs --alter --topic @ --add-config retention.ms=7200000,cleanup.policy=[compact,delete],segment.ms=60000", completed)
	o.requireRefusal("kafka-configs --alter --topic @ --add-config retention.ms=1000,retention.days=1", `"retention.days" is no topic setting`)
	o.requireRefusal("kafka-configs --alter --topic @ --add-config retention.ms=1h", "must be a whole number")
	w.requireField(t, 1, "keys", "newest")
	w.requireField(t, 1, "retain_seconds", 7200)
	o.run("kafka-configs --describe --topic @", "retention.ms=7200000 .*", "cleanup.policy=compact,delete .*", "segment.ms=60000 .*")

	o.run("kafka-configs --alter --entity-type topics --entity-name @ --delete-config retention.ms,segment.ms", completed)
	w.requireField(t, 1, "retain_seconds", 0)
	o.run("kafka-configs --describe --topic @ --all", "retention.ms=-1 .*", "segment.ms=604800000 .*")
	o.run("kafka-configs --describe --entity-type topics", "Dynamic configs for topic @ are:\ncleanup.policy=compact,delete .*")

	o.run("kafka-configs --describe --entity-type brokers --all", "All configs for broker 1 are:", "num.partitions=1 .*")
	o.requireRefusal("kafka-configs --alter --broker 1 --add-config log.retention.ms=1000", "change the nodes' configuration")
}

func (w *world) checkGetOffsetsScript(t *testing.T, o operator) {
	w.fillTwoPartitions(t)
	o.run(o.deleteRecordsCommand("@", 0, 2))
	for options, want := range map[string]string{
		"--topic @":                                  "@:0:10\n@:1:6\n",
		"--topic-partitions @:1":                     "@:1:6\n",
		"--topic @ --time earliest":                  "@:0:2\n@:1:0\n",
		"--topic @ --time max-timestamp":             "@:0:9\n@:1:5\n",
		fmt.Sprint("--topic @ --time ", firstTime+7): "@:0:7\n",
		"--topic @ --time earliest-local":            "@:0:2\n@:1:0\n",
		"--topic @ --time latest-tiered":             "",
		"--topic @ --time earliest-pending-upload":   "",
	} {
		require.Equal(t, o.expand(want), o.run("kafka-get-offsets "+options), options)
	}
}

func (w *world) checkDeleteRecordsScript(t *testing.T, o operator) {
	w.fillTwoPartitions(t)
	o.run(o.deleteRecordsCommand("@", 0, 4), "partition: @-0 low_watermark: 4")
	o.run(o.deleteRecordsCommand("@", 0, 1), "partition: @-0 low_watermark: 4")
	o.requireRefusal(o.deleteRecordsCommand("@", 0, 11), "OffsetOutOfRangeException")
	w.requireField(t, 1, "lowest_offset", 0)
	o.run(o.deleteRecordsCommand("@", 1, -1), "partition: @-1 low_watermark: 6")
	o.run("kafka-configs --alter --topic @ --add-config cleanup.policy=compact")
	o.requireRefusal(o.deleteRecordsCommand("@", 0, 8), "PolicyViolationException")
	w.requireField(t, 0, "lowest_offset", 4)
	w.requireField(t, 1, "lowest_offset", 6)
}

func (w *world) checkPerfScripts(t *testing.T, o operator) {
	w.createTopic(t, 2)
	o.run("kafka-producer-perf-test --topic @ --num-records 20000 --record-size 100 --throughput -1", "20000 records sent, .* 99.9th.*")
	require.Equal(t, 20000, w.nextOffset(t, ":0")+w.nextOffset(t, ":1"))
	o.run("kafka-consumer-perf-test --topic @ --group @ --num-records 20000 --timeout 120000", `.*, 1.9073, \S+, 20000, .*`)
	w.requireCommits(t, w.nextOffset(t, ":0"), w.nextOffset(t, ":1"))
}

func (w *world) checkConsoleScripts(t *testing.T, o operator) {
	o.input = "a\nb\nc\n"
	o.run("kafka-console-producer --topic @")
	require.Equal(t, "c", string(w.call(t, http.MethodGet, "/records/2", nil)))
	o.run("kafka-console-consumer --topic @ --group @ --from-beginning --max-messages 2", "a\nb")
	o.run("kafka-console-consumer --topic @ --group @ --max-messages 1", "c")
}

// requireCommits requires the offsets of the test's group, by partition.
func (w *world) requireCommits(t *testing.T, want ...int) {
	t.Helper()
	for partition, offset := range want {
		require.Equal(t, offset, w.nextOffset(t, fmt.Sprintf(":%d/cursors/%s", partition, topic(t))), "the commit of partition %d", partition)
	}
}

func (w *world) checkGroupsScript(t *testing.T, o operator, groupType, assignor string) {
	const groups = "kafka-consumer-groups --group @ "
	protocol := "group.protocol=" + strings.ToLower(groupType)
	franz := clientNamed("franz-go")
	w.fillTwoPartitions(t)
	o.requireRefusal(groups+"--describe", "@.* (does not exist|not found)")
	o.run(groups+"--reset-offsets --topic @ --to-offset 6 --execute", "@ @ 0 6", "@ @ 1 6")

	member := franz.startConsumer(t, w.sidecars[1], 5, protocol)
	member.awaitLines(4)
	o.run("kafka-consumer-groups --list --state stable --type "+groupType, "@ "+groupType+" Stable")
	o.run(groups+"--describe", `@ @ 1 6 6 0 \S+ /127\S+ kgo`)
	o.run(groups+"--describe --state", `@ \S+ \(1\) `+assignor+" Stable 1")
	o.run(groups+"--describe --members --verbose", `@ \S+ /127\S+ kgo 2 \S+ @:0,1 .*`)
	o.requireRefusal(groups+"--reset-offsets --topic @ --to-earliest --execute", "current state is Stable")
	o.requireRefusal(groups+"--delete-offsets --topic @", "subscribed")
	o.requireRefusal(groups+"--delete", "GroupNotEmptyException")
	w.post(t, numbered(10, 1, 10))
	member.finish()
	w.requireCommits(t, 11, 6)
	o.run("kafka-consumer-groups --list --state --type", "@ "+groupType+" Empty")

	w.checkResets(t, o)
	o.run("kafka-consumer-groups --describe --all-groups", "@ @ 0 8 11 3 - - -", "@ @ 1 6 6 0 - - -")
	franz.requireReads(t, w.sidecars[1], numbered(8, 3, 10), protocol)

	o.run(groups+"--delete-offsets --topic @:1", "@ 1 Successful")
	require.NotContains(t, o.run(groups+"--describe", "@ @ 0 11 11 0 - - -"), o.expand("@ @ 1"))
	o.run(groups+"--delete", "Deletion of .*'@'.* was successful.")
	require.NotContains(t, o.run("kafka-consumer-groups --list"), topic(t))
	require.NotContains(t, string(w.call(t, http.MethodGet, ":0/cursors", nil)), "next_offset")
}

// checkResets needs an empty group at the offsets 11 and 6, which are the ends. It leaves the group at 8 and 6.
func (w *world) checkResets(t *testing.T, o operator) {
	const reset = "kafka-consumer-groups --group @ --reset-offsets "
	plan := o.run(reset+"--topic @ --to-offset 5 --dry-run --export", `"?@"?,0,5`, `"?@"?,1,5`)
	w.requireCommits(t, 11, 6)
	for _, step := range []struct {
		options string
		want    []int
	}{
		{"--all-topics --to-earliest", []int{0, 0}},
		{"--topic @ --shift-by 7", []int{7, 6}},
		{"--topic @ --shift-by -2", []int{5, 4}},
		{"--topic @ --to-current", []int{5, 4}},
		{"--topic @ --to-datetime " + time.UnixMilli(firstTime+3).UTC().Format(time.RFC3339Nano), []int{3, 3}},
		{"--topic @ --by-duration PT1H", []int{11, 6}},
		{fmt.Sprintf("--topic @ --by-duration PT%.0fH", time.Since(time.UnixMilli(firstTime)).Hours()+1), []int{0, 0}},
		{"--from-file " + writeFile(t, plan), []int{5, 5}},
		{"--topic @ --to-latest", []int{11, 6}},
		{"--topic @:0 --to-offset 8", []int{8, 6}},
	} {
		o.run(reset+step.options+" --execute", fmt.Sprint("@ @ 0 ", step.want[0]))
		w.requireCommits(t, step.want...)
	}
}
