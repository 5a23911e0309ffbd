package benchkit

import (
	"context"
	"slices"
	"time"
)

// warmUp is how long each contender runs before the first round.
const warmUp = time.Second

// Interleave measures each of n contenders once per round, in turn, because on a shared machine only
// neighbouring measurements are comparable. Each round begins with the next contender. The warm-up is
// discarded. The result is indexed by contender, then by round.
func Interleave[T any](ctx context.Context, s Settings, n int, measure func(ctx context.Context, i int, d time.Duration) (T, error)) ([][]T, error) {
	got := make([][]T, n)
	for i := range n {
		if _, err := measure(ctx, i, min(s.Time, warmUp)); err != nil {
			return nil, err
		}
	}
	for round := range s.Rounds {
		for turn := range n {
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			i := (round + turn) % n
			v, err := measure(ctx, i, s.Time)
			if err != nil {
				return nil, err
			}
			got[i] = append(got[i], v)
		}
	}
	return got, nil
}

// Median applies the function to each element of xs and returns the median of the results. Of two middle values it
// returns the higher one.
func Median[T any](xs []T, of func(T) float64) float64 {
	v := make([]float64, len(xs))
	for i, x := range xs {
		v[i] = of(x)
	}
	slices.Sort(v)
	return v[len(v)/2]
}

// Ratio returns the median of the rounds' ratios. When the machine's speed varies, that is steadier than the
// ratio of the medians.
func Ratio[T any](as, bs []T, of func(T) float64) float64 {
	v := make([]float64, len(as))
	for i := range as {
		v[i] = of(as[i]) / of(bs[i])
	}
	return MedianValue(v)
}

// MedianValue is Median for plain numbers.
func MedianValue(v []float64) float64 { return Median(v, func(f float64) float64 { return f }) }
