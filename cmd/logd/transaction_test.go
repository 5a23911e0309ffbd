package main

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestTransactionCommands(t *testing.T) {
	t.Parallel()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
	})
	user := shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}
	admin := adminShell(t, c, c.Nodes()[0])
	user.ok("topic create -partitions 5 orders")
	user.ok("produce -topic refunds before")
	wide := txntest.New(t, c.Kafka(), "wide\x1b")
	for partition := range int32(5) {
		wide.Write(&kgo.Record{Topic: "orders", Partition: partition, Value: []byte("open")})
	}
	till := txntest.New(t, c.Kafka(), "till").Write(&kgo.Record{Topic: "refunds", Value: []byte("open")})
	user.ok("produce -topic refunds behind")

	for _, s := range []shell{user, admin} {
		require.Regexp(t, `HOLDS\nwide\? +\S+ +1h0m0s +orders:0 at 0, orders:1 at 0, orders:2 at 0, 2 more\ntill +\S+ +1h0m0s +refunds:0 at 1\n$`,
			s.ok("transaction list"))
	}
	require.NotContains(t, user.ok("transaction list -topic refunds"), "wide")
	require.Regexp(t, `(?s)"transactional_id": "till".*"timeout_seconds": 3600.*"topic": "refunds".*"offset": 1`, user.ok("transaction list -topic refunds -format json"))
	require.Contains(t, user.ok("topic describe refunds"), "logd transaction list")

	user.exitsWith(2, "transaction abort")
	require.Contains(t, user.exitsWith(1, "transaction abort other").stderr, `"other" has no open transaction`)
	require.Contains(t, user.runOnTerminal(1, "transaction abort till", "no\n"), "holds: refunds:0 at 1")
	user.requireAsksBesideJSON("transaction abort -format json till", "till")
	require.Equal(t, "before\nbehind\n", user.ok("consume -topic refunds -from earliest"))
	require.Error(t, till.TryEnd(true))
	require.Contains(t, user.exitsWith(1, "transaction abort -yes till").stderr, "no such open transaction")

	require.Contains(t, admin.ok("transaction abort -yes", "wide\x1b"), "Partitions with its records: 5.")
	require.Equal(t, "[]\n", user.ok("transaction list -format json"))
}
