package work

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// During lets a stream continue for d. It seldom reads the clock, which would slow down a fast stream.
func During(d time.Duration) func(done int) bool {
	begun := time.Now()
	return func(done int) bool { return done%64 != 1 || time.Since(begun) < d }
}

// UpTo lets a stream continue for n records.
func UpTo(n int) func(done int) bool {
	return func(done int) bool { return done < n }
}

// Within lets a stream continue for n records, but at most for d unless that is 0.
func Within(n int, d time.Duration) func(done int) bool {
	if d == 0 {
		return UpTo(n)
	}
	hasTime := During(d)
	return func(done int) bool { return done < n && hasTime(done) }
}

// ClosedLoop lets each caller make one call at a time for d, and waits for the last response. It returns the time that
// each call took.
func ClosedLoop(ctx context.Context, callers int, d time.Duration, call func(ctx context.Context, caller int) error) ([]time.Duration, error) {
	took := make([][]time.Duration, callers)
	begun := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	for i := range callers {
		g.Go(func() error {
			for t := time.Now(); t.Sub(begun) < d; {
				if err := call(ctx, i); err != nil {
					return err
				}
				now := time.Now()
				took[i] = append(took[i], now.Sub(t))
				t = now
			}
			return nil
		})
	}
	err := g.Wait()
	return slices.Concat(took...), err
}

// ProduceWhile sends numbered values through a Producer while more returns true, and waits for their acknowledgements.
func ProduceWhile(ctx context.Context, t *client.Topic, window int, value func(int) []byte, more func(sent int) bool) (int, error) {
	p, err := t.Producer(ctx, window)
	if err != nil {
		return 0, err
	}
	rec := new(logv1.Record)
	sent := 0
	for ; err == nil && more(sent); sent++ {
		rec.Value = value(sent)
		err = p.Send(ctx, rec)
	}
	err = errors.Join(err, p.Close(ctx))
	acked := int(p.Progress().Acked)
	if err == nil && acked != sent {
		err = fmt.Errorf("the stream ended after %d of %d acknowledgements", acked, sent)
	}
	return acked, err
}

// Consume is a method of client.Topic that reads a stream.
type Consume func(ctx context.Context, from uint64, fn func(*logv1.Record) error) error

var errEnough = errors.New("the reader has enough")

// ConsumeWhile passes values to more until that returns false. It fails at a gap in the offsets.
func ConsumeWhile(ctx context.Context, consume Consume, from uint64, more func([]byte) bool) error {
	want := from
	err := consume(ctx, from, func(rec *logv1.Record) error {
		if rec.GetOffset() != want {
			return fmt.Errorf("a reader got offset %d instead of %d", rec.GetOffset(), want)
		}
		want++
		if !more(rec.GetValue()) {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}
