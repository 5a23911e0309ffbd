package main

import (
	"context"
	"fmt"
	"hash/maphash"
	"sync"

	"github.com/logd-io/logd/test/bench/internal/work"
)

var allKinds = []work.Kind{work.JSON, work.Mixed, work.Random}

// kindsOr returns the kinds of records that -kinds selects, or else the scenario's own.
func (b *bench) kindsOr(own ...work.Kind) []work.Kind {
	if b.kinds != nil {
		return b.kinds
	}
	return own
}

// shapes returns each kind in each size.
func shapes(kinds []work.Kind, sizes []int) (all []work.Shape) {
	for _, kind := range kinds {
		for _, size := range sizes {
			all = append(all, work.Shape{Kind: kind, Size: size})
		}
	}
	return all
}

// values are records that can be compared with those of a system.
type values struct{ work.Values }

func valuesOf(shape work.Shape) values { return values{work.NewValues(shape)} }

// newValues returns JSON.
func newValues(size int) values { return valuesOf(work.Shape{Kind: work.JSON, Size: size}) }

// noises keeps the results of noise by size, so that only a warm-up pays for making them.
var noises sync.Map

// noise returns random records. A proxy compresses large batches, so other records would not reach the nodes in their full size.
func noise(size int) values {
	v, ok := noises.Load(size)
	if !ok {
		v, _ = noises.LoadOrStore(size, valuesOf(work.Shape{Kind: work.Random, Size: size}))
	}
	return v.(values)
}

func (v values) canShrink() bool { return v.Kind != work.Random }

// readOrdered reads n records, and fails unless they are the first n values.
func (v values) readOrdered(ctx context.Context, s *system, topic string, from, n int) error {
	_, err := v.Compare(func(more func([]byte) bool) error { return s.read(ctx, topic, from, more) }, work.UpTo(n))
	return err
}

// checkStored fails unless the topics, each from an offset on, together have exactly the first n values.
func (v values) checkStored(ctx context.Context, s *system, topics []string, from, n int, isOrdered bool) {
	ends := must(s.ends(ctx, topics))
	grown := 0
	for _, end := range ends {
		grown += end - from
	}
	if grown != n {
		check(fmt.Errorf("%d records were acknowledged, and the topics grew by %d", n, grown))
	}
	if isOrdered {
		check(v.readOrdered(ctx, s, topics[0], from, n))
		return
	}
	seed := maphash.MakeSeed()
	var want, got uint64
	for i := range n {
		want += maphash.Bytes(seed, v.At(i))
	}
	for topic, end := range ends {
		if left := end - from; left > 0 {
			check(s.read(ctx, topic, from, func(value []byte) bool {
				got += maphash.Bytes(seed, value)
				left--
				return left > 0
			}))
		}
	}
	if got != want {
		check(fmt.Errorf("one of the %d stored records differs from the acknowledged record", n))
	}
}
