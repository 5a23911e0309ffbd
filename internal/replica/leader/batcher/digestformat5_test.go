package batcher

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// traced returns a request whose record has a trace context, unless parent is empty.
func traced(id byte, value, parent string) Batch {
	rec := []byte(field(1, value))
	if parent != "" {
		rec = record.AppendHeader(record.AppendHeader(rec, "traceparent", parent), "Tracestate", "of="+parent)
	}
	return withRequestID(Batch{Count: 1, Parts: []record.Part{{Topic: "a", Count: 1, Records: records(string(rec))}}}, record.Key{id})
}

func TestARetryMayHaveAnotherTrace(t *testing.T) {
	for _, first := range []string{"", "first"} {
		r := newRig(t)
		require.Equal(t, []PartResult{{}}, r.produce(traced(1, "v", first)).Parts)
		for _, retry := range []string{"", "first", "second"} {
			require.Equal(t, []PartResult{{Duplicate: true}}, r.produce(traced(1, "v", retry)).Parts)
			require.Equal(t, apierr.RequestIDReused{}, r.produce(traced(1, "other", retry)).Parts[0].Err)
		}
	}
}

func TestTracedRetriesCrossTheSwitchFromFormat5(t *testing.T) {
	r := newLegacyRig(t)
	r.apply(entry.SetFormat(entry.Format5, entry.Limits{Max: 9, RequestIDs: 6}))
	old := traced(1, "v", "own")
	old.AddDigests()
	asReleased, _ := hashRecords(old.Parts[0].Records, 0)
	old.digests, old.format5Digests = []uint32{uint32(asReleased)}, nil
	r.produce(old)
	r.produce(traced(2, "v", ""))

	r.apply(newestFormat)
	require.Equal(t, []PartResult{{Duplicate: true}}, r.produce(traced(1, "v", "own")).Parts)
	require.Equal(t, []PartResult{{Offset: 1, Duplicate: true}}, r.produce(traced(2, "v", "the proxy's")).Parts)
	require.Equal(t, apierr.RequestIDReused{}, r.produce(traced(1, "other", "own")).Parts[0].Err)
}
