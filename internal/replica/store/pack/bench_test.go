package pack

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

const benchBytes = 16 << 20

// benchRig has a log of text or of random bytes, in records of 1 KiB and batches of 256 KiB.
func benchRig(b *testing.B, kind string) *rig {
	r := newRig(b, 1)
	r.cores = nil
	noise := rand.NewChaCha8([32]byte{})
	for range benchBytes >> 18 {
		r.write(1, 256, 1)
		var records []byte
		for range 256 {
			var value []byte
			for len(value) < 1024 {
				value = fmt.Appendf(value, `{"sku":"item-%04d","quantity":%d,"warehouse":"north","state":"reserved"},`, r.random.IntN(5000), r.random.IntN(9))
			}
			if kind == "random" {
				_, _ = noise.Read(value)
			}
			rec := protowire.AppendBytes(protowire.AppendTag(nil, record.FieldValue, protowire.BytesType), value[:1024])
			records = record.AppendToBatch(records, rec)
		}
		r.log[len(r.log)-1].Records = records
	}
	b.SetBytes(benchBytes)
	return r
}

// BenchmarkFlush builds a flush on one core, and verifies it as a leader and two followers do.
func BenchmarkFlush(b *testing.B) {
	for _, kind := range []string{"text", "random"} {
		for _, form := range []string{"whole", "split", "reused"} {
			b.Run(kind+"/"+form, func(b *testing.B) {
				r := benchRig(b, kind)
				r.splits = form != "whole"
				r.compresses = form == "reused"
				log := replay(b, r.batches(0, r.end()))
				for b.Loop() {
					task := r.task()
					task.PackBytes = 64 << 20
					task.WithTimestamps = true
					s, err := r.Flush(task, log, 0, r.end(), FlushBytes)
					require.NoError(b, err)
					require.NoError(b, r.VerifyBuilt(task, nil, s.Output))
					for range 2 {
						require.NoError(b, r.Verify(r.task(), nil, log, s.Output))
					}
					_, err = r.Remove(r.number(), nil, func(manifest.Number) bool { return true })
					require.NoError(b, err)
				}
			})
		}
	}
}

// replay runs a sequence once, and yields its batches any number of times.
func replay(t testing.TB, batches iter.Seq2[*Batch, error]) iter.Seq2[*Batch, error] {
	var all []*Batch
	for b, err := range batches {
		require.NoError(t, err)
		all = append(all, b)
	}
	return func(yield func(*Batch, error) bool) {
		for _, b := range all {
			if !yield(b, nil) {
				return
			}
		}
	}
}

func BenchmarkReadCompressed(b *testing.B) {
	for _, kind := range []string{"text", "random"} {
		b.Run(kind, func(b *testing.B) {
			r := benchRig(b, kind)
			r.splits = true
			r.flushAll()
			memory := make([]byte, 2<<20)
			q := readOf(1, 0)
			q.MaxBytes = 1 << 20
			q.Buffer = func(n int) []byte { return memory[:n] }
			for b.Loop() {
				for q.Offset = 0; q.Offset < r.next[1]; {
					chunks, err := r.ReadCompressed(r.m.Runs, q)
					require.NoError(b, err)
					q.Offset = chunks[len(chunks)-1].Next
				}
			}
		})
	}
}
