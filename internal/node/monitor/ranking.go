package monitor

import "slices"

// ranking finds the first few of many items without sorting all.
type ranking[T any] struct {
	best    []T // sorted
	size    int
	compare func(a, b T) int
}

func newRanking[T any](size int, compare func(a, b T) int) *ranking[T] {
	return &ranking[T]{size: size, compare: compare}
}

func (r *ranking[T]) add(item T) {
	if len(r.best) == r.size {
		if r.compare(item, r.best[r.size-1]) >= 0 {
			return
		}
		r.best = r.best[:r.size-1]
	}
	i, _ := slices.BinarySearchFunc(r.best, item, r.compare)
	r.best = slices.Insert(r.best, i, item)
}
