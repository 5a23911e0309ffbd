package interop_test

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

const kafkaGuide = "../../../docs/guides/kafka.md"

// franzGap is why one of franz-go's tests passes on Apache Kafka, but not on logd.
type franzGap struct {
	feature string // as the guide names it
	result  string // FAIL or SKIP
	symptom string // in the test's output
}

var (
	lacksShareGroups  = franzGap{"share groups", "SKIP", "does not support share groups"}
	lacksOffsetsTopic = franzGap{"`__consumer_offsets`", "FAIL", "__consumer_offsets is not in metadata"}
)

var franzGaps = map[string]franzGap{
	"TestPooling":                        {"compressed fetches", "FAIL", "did not put decompress"},
	"TestConsumeMaxDecompressBatchBytes": {"size before compression", "FAIL", "_TOO_LARGE"},
	"TestConsumeRegex":                   lacksOffsetsTopic,
	"Test848RegexBrokerResolves":         lacksOffsetsTopic,
	"TestConsumeRegexShareSkipsInternal": lacksShareGroups,
	"TestShareGroup":                     lacksShareGroups,
	"TestShareGroupAckOnClose":           lacksShareGroups,
	"TestShareGroupETL":                  lacksShareGroups,
	"TestShareGroupOffsetsAdmin":         lacksShareGroups,
}

func checkGuideListsFranzGaps(t *testing.T) {
	guide := strings.ToLower(testutil.ReadFile(t, kafkaGuide))
	for name, gap := range franzGaps {
		require.True(t, strings.Contains(guide, strings.ToLower(gap.feature)), "%s needs %s", name, gap.feature)
	}
}

// Each of franz-go's integration tests has the same results on logd as on Apache Kafka, unless franzGaps says why not.
func TestFranzGoSuite(t *testing.T) {
	suite.Join(t, "kafka-franz")
	kafka := apacheKafka(t, "test-kafka-franz")
	names := franzIntegrationTests(t)
	for name := range franzGaps {
		require.Contains(t, names, name)
	}
	t.Run("guide", checkGuideListsFranzGaps)
	w := start(t)
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			want := franzResults(t, startFranzTest(t, name, "Apache Kafka", kafka))
			if slices.Contains(want, "FAIL: "+name) {
				t.Errorf("it fails on Apache Kafka: %v", want)
			}
			onLogd := startFranzTest(t, name, "logd", w.sidecars[0])
			gap, hasGap := franzGaps[name]
			if !hasGap {
				require.Equal(t, want, franzResults(t, onLogd))
				return
			}
			require.Contains(t, franzResults(t, onLogd), gap.result+": "+name)
			require.True(t, strings.Contains(testutil.ReadFile(t, onLogd.Log), gap.symptom), "the output lacks %q", gap.symptom)
		})
	}
}

// franzIntegrationTests returns the tests that use the broker in KGO_SEEDS. The others need none, or one with SCRAM or OAuth,
// and some dial a fixed port.
func franzIntegrationTests(t *testing.T) (names []string) {
	t.Helper()
	dir := strings.TrimSpace(run(t, "", "go", "list", "-f", "{{.Dir}}", "github.com/twmb/franz-go/pkg/kgo"))
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	require.NoError(t, err)
	function := regexp.MustCompile(`(?ms)^func (Test\w+)\(.*?^}`)
	usesSeeds := regexp.MustCompile(`\b(newTestClient|testClientOpts|getSeedBrokers|adm|tmp\w+)\(`)
	for _, file := range files {
		for _, match := range function.FindAllStringSubmatch(testutil.ReadFile(t, file), -1) {
			if usesSeeds.MatchString(match[0]) {
				names = append(names, match[1])
			}
		}
	}
	return names
}

// startFranzTest gives the test a process of its own, so that one which hangs or panics hides no other.
func startFranzTest(t *testing.T, name, side, broker string) *harness.Process {
	t.Helper()
	// TestGroupSimple skips its KIP-848 half unless an earlier test has asked for the broker's versions. This one is not parallel.
	const opener = "^TestClient_ProduceLargeMessages$/Client"
	records := cmp.Or(os.Getenv("KGO_TEST_RECORDS"), "20000")
	p := &harness.Process{
		Name: name + " on " + side,
		Path: tools + "kgo.test",
		Args: []string{"-test.v", "-test.timeout=10m", "-test.run=^" + name + "$|" + opener},
		Env:  []string{"KGO_SEEDS=" + broker, "KGO_TEST_RF=1", "KGO_TEST_RECORDS=" + records},
	}
	startUntilCleanup(t, p)
	return p
}

// franzResults returns sorted lines like "PASS: TestGroupETL/range".
func franzResults(t *testing.T, p *harness.Process) []string {
	t.Helper()
	code, err := p.Wait(t.Context())
	require.NoError(t, err)
	require.Contains(t, []int{0, 1}, code, "%s has panicked or timed out", p.Name)
	results := regexp.MustCompile(`(PASS|FAIL|SKIP): Test\S+`).FindAllString(testutil.ReadFile(t, p.Log), -1)
	require.NotEmpty(t, results, p.Name)
	slices.Sort(results)
	t.Log(p.Name, results)
	return results
}
