package e2e_test

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/test/harness"
)

func order(value string) *kgo.Record { return &kgo.Record{Topic: "orders", Value: []byte(value)} }

// The programs of v0.4.0 know no transactions. None of them may pass on an open or aborted record.
func TestUpgradeLatestProgramsMeetTransactions(t *testing.T) {
	t.Parallel()
	w, old := prepareWithFormat4(t)
	w.up()
	w.newKafkaCaller().createTopic("orders", "cleanup.policy", "delete")
	current := w.proxy.Path
	useProxy := func(path string) {
		require.NoError(t, w.proxy.Stop(w.ctx))
		w.proxy.Path = path
		w.up()
	}
	producer := txntest.New(t, []string{w.kafkaAddress(w.proxy)}, "till")
	producer.Write(order("aborted")).Abort()
	producer.Write(order("committed")).Commit()
	producer.Write(order("open"))
	w.newKafkaCaller().append("orders", kmsg.Record{Value: []byte("behind")})
	consume := func(count string) string {
		return testutil.CombinedOutput(t, exec.CommandContext(w.ctx, filepath.Join(old, "logd"),
			"consume", "-address", w.proxy.Addr, "-topic", "orders", "-from", "earliest", "-follow", "-n", count))
	}

	t.Log("the proxy")
	useProxy(filepath.Join(old, "logproxy"))
	consumer, err := kgo.NewClient(kgo.SeedBrokers(w.kafkaAddress(w.proxy)), kgo.ConsumeTopics("orders"))
	require.NoError(t, err)
	defer consumer.Close()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	poll := func() (values []string) {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		return values
	}
	require.Equal(t, []string{"committed"}, poll())
	require.Equal(t, "committed\n", consume("1"))
	w.admin(bin, "transaction", "abort", "-yes", "till")
	require.Equal(t, []string{"behind"}, poll())
	require.Equal(t, "committed\nbehind\n", consume("2"))
	useProxy(current)

	t.Log("the backup program")
	backup := filepath.Join(t.TempDir(), "backup")
	printed, err := w.adminCommand(old, "backup", "-topic", "orders", "-o", backup).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(printed), "transactions")
	require.NoFileExists(t, backup)

	t.Log("the mirror")
	target := prepareManaged(t)
	copied := target.startWithClient()
	mirror := harness.NewMirror(w.Cluster, target.Cluster, "orders")
	mirror.Path = filepath.Join(old, "logd")
	require.NoError(t, mirror.Start())
	t.Cleanup(func() { _ = mirror.Close() })
	w.logs(mirror, "transactions")
	require.NoError(t, mirror.Close())
	if described, err := copied.Topic("orders").Describe(w.ctx); err == nil {
		require.Zero(t, described.GetNext())
	}
}

// Until the switch to format 5, a rollback must be possible, so no transaction may begin.
func TestUpgradeLatestOffersTransactionsAfterTheSwitch(t *testing.T) {
	t.Parallel()
	w, old := prepareWithFormat4(t)
	node := w.Nodes[0]
	w.bootWith(old, node)
	w.up()
	w.newKafkaCaller().createTopic("orders", "cleanup.policy", "delete")
	requireRefused := func() {
		producer := txntest.New(t, []string{w.kafkaAddress(w.proxy)}, "till", kgo.TransactionTimeout(time.Minute))
		defer producer.Close()
		require.ErrorIs(t, producer.TryWrite(order("early")), kerr.TransactionalIDAuthorizationFailed)
	}

	requireRefused()
	w.restart(node, bin)
	w.up()
	requireRefused()

	w.switchToNewestFormat(formatOfPartitions)
	var producer *txntest.Producer
	w.until("the proxy has learnt of the switch", func() error {
		producer = txntest.New(t, []string{w.kafkaAddress(w.proxy)}, "till")
		return producer.TryWrite(order("committed"))
	})
	producer.Commit()
	require.Equal(t, "committed", string(w.fetchKafka("orders", 1)[0].Value))
}
