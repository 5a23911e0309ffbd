package batcher

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// I40
func TestBorrowedRecordsMayBeOverwrittenAfterSubmit(t *testing.T) {
	done := &record.Mark{Consumer: record.Consumer{Topic: "in", Name: "c"}}
	for name, change := range map[string]func(*Batch){
		"plain":      func(*Batch) {},
		"request id": func(b *Batch) { b.Parts[0].Key = record.Key{1} },
		"refused":    func(b *Batch) { b.Refuse(0, 1, apierr.Draining{}) },
		"spread":     func(b *Batch) { b.spreadPart(1, 1, 7) },
		"done":       func(b *Batch) { b.Parts[0].Done = done },
		"echo": func(b *Batch) {
			b.Parts[0].Done = done
			b.Echoes = []entry.Echo{{Part: 1, Records: b.Parts[1].Records}}
		},
	} {
		newBatch := func() Batch {
			b := Batch{Sequence: Sequence{Producer: [16]byte{1}}, Count: 20, Client: Client{ReadsLocations: true}, Parts: []record.Part{{Topic: "a", Count: 10}, {Topic: "b", Count: 10}}}
			for i := range 20 {
				b.Parts[i%2].Records = append(b.Parts[i%2].Records, records(field(5, fmt.Sprint(i)))...)
			}
			change(&b)
			return b
		}
		borrowed := newBatch()
		borrowed.IsBorrowed = true
		lent := slices.Clone(borrowed.Parts)
		got := proposalOf(borrowed)
		for _, p := range lent {
			clear(p.Records)
		}
		want := proposalOf(newBatch())
		require.Equal(t, want.encode(), got.encode(), name)
		require.Equal(t, want.waiting[0].requests, got.waiting[0].requests, name)
		for i, p := range want.waiting[0].batch.Parts {
			require.Equal(t, string(p.Records), string(got.waiting[0].batch.Parts[i].Records), name)
		}
	}
}

func TestNoBatchJoinsAnEncodedEntry(t *testing.T) {
	r := newRig(t)
	for _, isBorrowed := range []bool{false, true, false} {
		r.submit(withRecords(Batch{Count: 1, IsBorrowed: isBorrowed}, records("x")))
	}
	require.Len(t, r.queue, 3)
}
