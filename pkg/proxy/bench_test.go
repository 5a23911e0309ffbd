package proxy_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// BenchmarkProduce measures a whole proxy (listener, limits, metrics and forwarder) in front of a leader that
// acknowledges at once.
func BenchmarkProduce(b *testing.B) {
	ca := tlstest.NewCA(b, cluster)
	r := run(b, conf(b, ca, startNode(b, ca)))
	r.awaitReady(b)
	for _, clients := range []int{1, 64} {
		b.Run(fmt.Sprintf("clients=%d", clients), func(b *testing.B) {
			client := logv1.NewLogClient(testutil.Dial(b, r.Addr(), nil))
			req := &logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 100)}}
			testutil.BenchmarkCalls(b, clients, func() error {
				_, err := client.Produce(context.Background(), req)
				return err
			})
		})
	}
}
