package apiconf

import (
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// GapRanges returns gaps as log.v1 has them.
func GapRanges(gaps record.Gaps) (ranges []*logv1.OffsetRange) {
	for _, g := range gaps {
		ranges = append(ranges, &logv1.OffsetRange{First: uint64(g.From), Next: uint64(g.To)})
	}
	return ranges
}

// GapsOf is the reverse of GapRanges.
func GapsOf(ranges []*logv1.OffsetRange) (gaps record.Gaps) {
	for _, r := range ranges {
		gaps = append(gaps, record.Gap{From: record.Offset(r.GetFirst()), To: record.Offset(r.GetNext())})
	}
	return gaps
}

// Records returns how many records a topic has at most: its readable offsets outside gaps.
func Records(t *logv1.Topic) uint64 { return t.GetNext() - t.GetLowest() - t.GetGapOffsets() }
