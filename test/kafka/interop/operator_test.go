package interop_test

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
)

// scriptClasses has the class that each of Kafka's scripts starts.
var scriptClasses = map[string]string{
	"kafka-topics":             "TopicCommand",
	"kafka-configs":            "ConfigCommand",
	"kafka-consumer-groups":    "consumer.group.ConsumerGroupCommand",
	"kafka-get-offsets":        "GetOffsetShell",
	"kafka-delete-records":     "DeleteRecordsCommand",
	"kafka-producer-perf-test": "ProducerPerformance",
	"kafka-consumer-perf-test": "ConsumerPerformance",
	"kafka-console-producer":   "ConsoleProducer",
	"kafka-console-consumer":   "consumer.ConsoleConsumer",
}

// operator runs Kafka's scripts against a broker. In commands and patterns, @ stands for the name of the test's topic.
type operator struct {
	t      *testing.T
	broker string
	input  string
}

// try returns the lines of both outputs, with single spaces between their words.
func (o operator) try(command string) (string, error) {
	words := strings.Fields(o.expand(command))
	args := slices.Concat(jvmArgs("admin", "org.apache.kafka.tools."+scriptClasses[words[0]]), []string{"--bootstrap-server", o.broker}, words[1:])
	cmd := exec.CommandContext(testutil.Context(o.t, timeout), "java", args...)
	cmd.Stdin = strings.NewReader(o.input)
	printed, err := cmd.CombinedOutput()
	var output strings.Builder
	for text := range strings.Lines(string(printed)) {
		if fields := strings.Fields(text); len(fields) > 0 {
			fmt.Fprintln(&output, strings.Join(fields, " "))
		}
	}
	return output.String(), err
}

// run requires success, and a whole line for each pattern. Some scripts exit with 0 after an error.
func (o operator) run(command string, patterns ...string) (output string) {
	o.t.Helper()
	output, err := o.try(command)
	require.NoError(o.t, err, "%s:\n%s", command, output)
	require.NotRegexp(o.t, `Exception|Error|ERROR`, output, command)
	for _, pattern := range patterns {
		require.Regexp(o.t, "(?m)^"+o.expand(pattern)+"$", output, command)
	}
	return output
}

func (o operator) requireRefusal(command, pattern string) {
	o.t.Helper()
	output, err := o.try(command)
	require.Regexp(o.t, o.expand(pattern), output, "%s ended with %v", command, err)
}

func (o operator) expand(text string) string { return strings.ReplaceAll(text, "@", topic(o.t)) }

func (o operator) deleteRecordsCommand(name string, partition, before int) string {
	plan := fmt.Sprintf(`{"version":1,"partitions":[{"topic":%q,"partition":%d,"offset":%d}]}`, o.expand(name), partition, before)
	return "kafka-delete-records --offset-json-file " + writeFile(o.t, plan)
}

// connect returns a client for what the scripts cannot do.
func (o operator) connect(options ...kgo.Opt) *kgo.Client {
	o.t.Helper()
	c, err := kgo.NewClient(append(options, kgo.SeedBrokers(o.broker), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	require.NoError(o.t, err)
	o.t.Cleanup(c.Close)
	return c
}

// apacheKafka returns the address of the broker that with-kafka.sh has started.
func apacheKafka(t *testing.T, target string) string {
	t.Helper()
	broker := os.Getenv("LOGD_TEST_KAFKA")
	if broker == "" || testing.Short() {
		t.Skip("needs Apache Kafka: run make " + target)
	}
	return broker
}
