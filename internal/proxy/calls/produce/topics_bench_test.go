package produce_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// instantLeader acknowledges every batch at once.
type instantLeader struct {
	nodev1.UnimplementedNodeServer
	batches atomic.Uint64
}

func (l *instantLeader) Append(s grpc.BidiStreamingServer[nodev1.AppendRequest, nodev1.AppendResponse]) error {
	if err := s.SendHeader(nil); err != nil {
		return err
	}
	for {
		r, err := s.Recv()
		if err != nil {
			return err
		}
		resp := &nodev1.AppendResponse{FirstSequence: r.FirstSequence, FirstOffset: r.FirstSequence, Count: r.Count, Position: l.batches.Add(1)}
		for range r.Parts {
			resp.Parts = append(resp.Parts, &nodev1.PartResult{Offset: r.FirstSequence})
		}
		if err := s.Send(resp); err != nil {
			return err
		}
	}
}

// BenchmarkTopics has 64 unary clients write to the default topic (named=0), to one named topic,
// and to 64.
func BenchmarkTopics(b *testing.B) {
	for _, named := range []int{0, 1, 64} {
		b.Run(fmt.Sprint("named=", named), func(b *testing.B) {
			leader, server := new(instantLeader), grpc.NewServer()
			nodev1.RegisterNodeServer(server, leader)
			_, conn := forwardtest.ServeThrough(b, server)
			client := logv1.NewTopicsClient(conn)
			var begun atomic.Int64
			var wg sync.WaitGroup
			b.ReportAllocs()
			b.ResetTimer()
			for i := range 64 {
				req := single(to("default", string(make([]byte, 100))))
				if named > 0 {
					req.Topic = fmt.Sprint("topic-", i%named)
				}
				wg.Go(func() {
					for begun.Add(1) <= int64(b.N) {
						if _, err := client.Produce(context.Background(), req); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			wg.Wait()
			b.ReportMetric(float64(b.N)/float64(leader.batches.Load()), "records/batch")
		})
	}
}
