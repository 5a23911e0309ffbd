// Package work has what the benchmark's driver and its worker share: records, loads on the Go client, and jobs.
//
// The worker is also built with an older release of logd. So this package may use only what that release has.
package work

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
)

// Kind says how well records compress.
type Kind string

const (
	JSON   Kind = "json"   // orders, which Zstandard shrinks to a seventh
	Mixed  Kind = "mixed"  // a third of that JSON is random text, as ids and tokens are; they shrink to two fifths
	Random Kind = "random" // they do not shrink
)

// Shape describes records. Each process makes the same Values of it.
type Shape struct {
	Kind Kind
	Size int
}

func (s Shape) String() string { return fmt.Sprintf("%d B, %s", s.Size, s.Kind) }

// Values is an endless, numbered sequence of records of one shape.
type Values struct {
	Shape
	Data []byte // the records, until they repeat
}

// periodBytes is the distance at which records repeat. It is further than a compressor looks.
const periodBytes = 16 << 20

// NewValues takes about a tenth of a second.
func NewValues(s Shape) Values {
	data := orders(s.Size)
	switch s.Kind {
	case Mixed:
		const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
		const tokenBytes = 32
		r := rand.New(rand.NewPCG(3, 4))
		for i := range data {
			if i%(3*tokenBytes) < tokenBytes {
				data[i] = letters[r.IntN(len(letters))]
			}
		}
	case Random:
		_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	}
	return Values{s, data}
}

// orders returns JSON orders that are each cut to size.
func orders(size int) (data []byte) {
	r := rand.New(rand.NewPCG(1, 2))
	states := []string{"created", "paid", "packed", "shipped", "returned"}
	for id := 1_000_000; len(data) < periodBytes; id++ {
		end := len(data) + size
		data = fmt.Appendf(data, `{"id":%d,"user":"%08x","state":%q,"items":[`, id, r.Uint32(), states[r.IntN(len(states))])
		for len(data) < end {
			data = fmt.Appendf(data, `{"sku":"A-%05d","count":%d,"price":%.2f,"currency":"EUR"},`, r.IntN(1e5), 1+r.IntN(5), 200*r.Float64())
		}
		data = data[:end]
	}
	return data
}

// At returns the record with a number.
func (v Values) At(i int) []byte { return v.Data[i*v.Size%len(v.Data):][:v.Size] }

// Period returns the number of records after which they repeat.
func (v Values) Period() int { return len(v.Data) / v.Size }

// Reader passes the records of a topic to more, in order, until that returns false.
type Reader func(more func(value []byte) bool) error

// Compare reads one record, and further ones while more returns true. It fails unless they are the first values.
func (v Values) Compare(read Reader, more func(done int) bool) (done int, err error) {
	differs := false
	err = read(func(value []byte) bool {
		if !bytes.Equal(value, v.At(done)) {
			differs = true
			return false
		}
		done++
		return more(done)
	})
	if differs {
		return done, fmt.Errorf("record number %d differs from the acknowledged record", done)
	}
	return done, err
}

// Reread compares the count records of a topic again and again, for as long as more returns true. It may end within a pass.
func (v Values) Reread(read Reader, count int, more func(done int) bool) (total int, _ error) {
	for more(total) {
		done, err := v.Compare(read, func(done int) bool { return done < count && more(total+done) })
		if err != nil {
			return total, err
		}
		total += done
	}
	return total, nil
}

// Key returns the key with a number. No key begins with another, so a value that begins with its key belongs to no other.
func Key(i int) string { return strconv.Itoa(i) + "-" }
