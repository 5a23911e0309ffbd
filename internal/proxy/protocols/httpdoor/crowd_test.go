package httpdoor_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/proxy"
)

// The proxy has memory for ten fetches, and far more readers come at once.
func TestACrowdReadsAllPartitions(t *testing.T) {
	const readers, records, size = 60, 8, 300 << 10
	const topic = "/v1/topics/crowd"
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })
	registry := prometheus.NewRegistry()
	s := fixture{t, c}.run(proxy.Deps{Registry: registry}, func(c *config.Proxy) { c.Limits.Memory = 64 * config.MiB })
	s.awaitAdminLine("/readyz", "ready")
	s.put(topic+"?partitions=4", "").expect(201)
	for i := range records {
		s.post(topic+":"+string(rune('0'+i%4))+"/records", strings.Repeat("x", size)).expect(200)
	}
	inCrowd := func(read func()) {
		var crowd sync.WaitGroup
		for range readers {
			crowd.Go(read)
		}
		crowd.Wait()
		require.Zero(t, testutil.Sum(t, registry, "logproxy_memory_refused_total"))
	}

	inCrowd(func() {
		lines := 0
		for query := "?n=2"; query != ""; {
			page, err := s.send(http.MethodGet, topic+"/records"+query, "")
			if !assert.NoError(t, err) || !assert.Equal(t, http.StatusOK, page.status) {
				return
			}
			body, err := io.ReadAll(page.rest)
			assert.NoError(t, err)
			lines += strings.Count(string(body), "\n")
			query = page.nextQuery()
		}
		assert.Equal(t, records, lines)
	})

	topics := logv1.NewTopicsClient(testutil.Dial(t, s.Addr(), insecure.NewCredentials()))
	inCrowd(func() {
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		t.Cleanup(cancel) // the stream stays open, and must give way while it is idle
		stream, err := topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: "crowd"})
		for i := 0; i < records && assert.NoError(t, err); i++ {
			var resp *logv1.ConsumeResponse
			resp, err = stream.Recv()
			assert.EqualValues(t, []int{i % 4, i / 4}, []int{int(resp.GetPartition()), int(resp.GetRecord().GetOffset())})
		}
		assert.NoError(t, err)
	})
}
