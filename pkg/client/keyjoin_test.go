package client_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// countGetMany returns how many calls of GetMany a proxy has served.
func countGetMany(t *testing.T, proxy prometheus.Gatherer) (calls float64) {
	families, err := proxy.Gather()
	require.NoError(t, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			for _, label := range m.GetLabel() {
				if family.GetName() == "logproxy_requests_total" && strings.HasSuffix(label.GetValue(), "GetMany") {
					calls += m.GetCounter().GetValue()
				}
			}
		}
	}
	return calls
}

func TestJoinedGetsInACluster(t *testing.T) {
	t.Parallel()
	proxy := prometheus.NewRegistry()
	cluster := clustertest.Start(t, func(o *devcluster.Options) {
		o.Registry = func(name string) *prometheus.Registry { return map[string]*prometheus.Registry{"proxy1": proxy}[name] }
	})
	joining := clustertest.Dial(t, cluster)
	alone, err := client.Dial(cluster.Proxy(), nil, grpc.EmptyDialOption{})
	require.NoError(t, err)
	defer alone.Close()
	ctx := testutil.Context(t, 2*time.Minute)
	// crowd runs a function on 32 goroutines, and repeats that until some of their reads have shared a call.
	crowd := func(do func(i int)) {
		for before := countGetMany(t, proxy); countGetMany(t, proxy) == before && !t.Failed(); {
			require.NoError(t, ctx.Err())
			var all sync.WaitGroup
			for i := range 32 {
				all.Go(func() { do(i) })
			}
			all.Wait()
		}
	}

	for name, settings := range map[string]client.TopicSettings{
		"indexed": {Keys: new(client.KeysHistory)}, "split": {Keys: new(client.KeysNewest), Partitions: new(uint32(3))}, "plain": {},
	} {
		topic := joining.Topic(name)
		_, err := topic.Ensure(ctx, settings)
		require.NoError(t, err)
		for key, size := range map[string]int{"a": 1, "b": 0, "deleted": 1, "large": 300_000} {
			_, err := topic.Key(key).Append(ctx, "", &logv1.Record{Value: make([]byte, size)})
			require.NoError(t, err)
		}
		if settings.Keys != nil {
			_, err := topic.Key("deleted").Delete(ctx, "")
			require.NoError(t, err)
		}
	}
	keys := []string{"a", "b", "deleted", "absent", "large", "a", ""}
	for _, name := range []string{"indexed", "split", "split:1", "plain", "missing"} {
		crowd(func(i int) {
			key := keys[i%len(keys)]
			got, err := joining.Topic(name).WithTimes().Key(key).Find(ctx)
			want, wantErr := alone.Topic(name).WithTimes().Key(key).Find(ctx)
			assert.True(t, proto.Equal(want, got), "%s %s: %.200v", name, key, fmt.Sprint(got))
			assert.True(t, proto.Equal(status.Convert(wantErr).Proto(), status.Convert(err).Proto()), "%s %s: %v", name, key, err)
		})
	}

	crowd(func(i int) {
		key := joining.Topic("indexed").Key(strconv.Itoa(i))
		for range 5 {
			offset, err := key.Append(ctx, "", record(i))
			assert.NoError(t, err)
			got, err := key.Get(ctx)
			assert.NoError(t, err)
			assert.Equal(t, offset, got.GetOffset(), "a reader sees its own write")
		}
	})
}
