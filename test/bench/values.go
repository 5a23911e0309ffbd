package main

import (
	"bytes"
	"context"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
)

// values is an endless, numbered sequence of records of one size.
type values struct {
	size int
	data []byte
}

// newValues returns JSON orders that are cut to size. They repeat after 16 MiB, which is further than a compressor looks.
func newValues(size int) values {
	r := rand.New(rand.NewPCG(1, 2))
	states := []string{"created", "paid", "packed", "shipped", "returned"}
	var data []byte
	for id := 1_000_000; len(data) < 16<<20; id++ {
		end := len(data) + size
		data = fmt.Appendf(data, `{"id":%d,"user":"%08x","state":%q,"items":[`, id, r.Uint32(), states[r.IntN(len(states))])
		for len(data) < end {
			data = fmt.Appendf(data, `{"sku":"A-%05d","count":%d,"price":%.2f,"currency":"EUR"},`, r.IntN(1e5), 1+r.IntN(5), 200*r.Float64())
		}
		data = data[:end]
	}
	return values{size, data}
}

// zeros returns records that take no time to make.
func zeros(size int) values { return values{size, make([]byte, size)} }

func (v values) at(i int) []byte { return v.data[i*v.size%len(v.data):][:v.size] }

// readOrdered reads n records, and fails unless they are the first n values.
func (v values) readOrdered(ctx context.Context, s *system, topic string, from, n int) error {
	i := 0
	err := s.read(ctx, topic, from, func(value []byte) bool {
		if !bytes.Equal(value, v.at(i)) {
			return false
		}
		i++
		return i < n
	})
	if err == nil && i < n {
		err = fmt.Errorf("the record at offset %d differs from the acknowledged record", from+i)
	}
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
		want += maphash.Bytes(seed, v.at(i))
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
