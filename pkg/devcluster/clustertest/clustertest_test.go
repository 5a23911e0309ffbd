package clustertest_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

// This test uses the package as an application's test would. No record is lost when the leader dies.
func TestALeaderDies(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t)
	log := clustertest.Dial(t, cluster)
	for i := range 20 {
		if i == 10 {
			leader, err := cluster.WaitLeader(t.Context())
			require.NoError(t, err)
			require.NoError(t, leader.Kill())
		}
		offset, err := log.ProduceOnce(t.Context(), fmt.Sprint(i), &logv1.Record{Value: fmt.Append(nil, i)})
		require.NoError(t, err)
		require.Equal(t, uint64(i), offset)
	}
	enough := errors.New("enough")
	var values []string
	err := log.Follow(t.Context(), 0, func(r *logv1.Record) error {
		values = append(values, string(r.GetValue()))
		if len(values) == 20 {
			return enough
		}
		return nil
	})
	require.ErrorIs(t, err, enough)
	require.Equal(t, "0", values[0])
	require.Equal(t, "19", values[19])
}

func TestOneNode(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	require.Len(t, cluster.Nodes(), 1)
	_, err := clustertest.Dial(t, cluster).Produce(t.Context(), &logv1.Record{Value: []byte("x")})
	require.NoError(t, err)
}
