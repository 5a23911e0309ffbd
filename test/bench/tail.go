package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	tailRecords = 2000
	tailTarget  = 1.0 // ms after the producer's own answer
)

// tail measures the time from sending a record until a reader at the end of the log has it. Producer and
// reader both use the proxy, and the producer sends one record at a time.
func (b *bench) tail(ctx context.Context, w *world) error {
	conn, err := harness.Naive(w.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	client := logv1.NewLogClient(conn)
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	records, err := client.ConsumeStream(ctx, &logv1.ConsumeRequest{})
	if err != nil {
		return err
	}
	type arrival struct {
		at  time.Time
		err error
	}
	arrivals := make(chan arrival)
	go func() { // ends with ctx
		for err := error(nil); err == nil; {
			_, err = records.Recv()
			select {
			case arrivals <- arrival{time.Now(), err}:
			case <-ctx.Done():
				return
			}
		}
	}()
	var produced, delivered []time.Duration
	for range tailRecords {
		sent := time.Now()
		answered := make(chan error, 1) // room for the answer, if the record cannot be read
		var took time.Duration
		go func() {
			_, err := client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("probe")}})
			took = time.Since(sent)
			if err != nil {
				fail(err) // the record may never arrive
			}
			answered <- err
		}()
		var a arrival
		select {
		case a = <-arrivals:
		case <-ctx.Done():
		}
		if err := cmp.Or(context.Cause(ctx), a.err); err != nil {
			return err
		}
		if err := <-answered; err != nil {
			return err
		}
		produced, delivered = append(produced, took), append(delivered, a.at.Sub(sent))
	}
	p50 := func(d []time.Duration) float64 {
		slices.Sort(d)
		return d[len(d)/2].Seconds() * 1e3
	}
	fmt.Printf("  a record is acknowledged after %.2f ms, and at a reader after %.2f ms\n", p50(produced), p50(delivered))
	benchkit.Goal.AtMost("tail-after-produce", p50(delivered)-p50(produced), tailTarget, "ms")
	return nil
}
