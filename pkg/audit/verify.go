package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/offsets"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// ErrMismatch says that the digests are intact, and the records differ from them.
var ErrMismatch = errors.New("the records differ from their digests")

// VerifyOptions hold what the auditor knows.
type VerifyOptions struct {
	// Heads are results of Digest, in any order. At least one is needed. The chain must have all, and counts up to the newest of them.
	Heads []Hash
	// Erased are the offsets of approved erasures. Their records may be absent or placeholders, but not changed.
	Erased []Range
}

// Report is the result of [Verify].
type Report struct {
	Topic string `json:"topic"` // as the digests name it
	// The heads cover the offsets [From, Next).
	From       uint64 `json:"from"`
	Next       uint64 `json:"next"`
	Files      uint64 `json:"files"`
	NewerFiles uint64 `json:"newer_files"` // these follow the newest given head, and were not used
	Matched    uint64 `json:"matched"`
	// IsAgeRaised says that the topic has a longer retention period than the last file that was used, and has not noted since when.
	// The expired offsets may then include records that were trimmed after the raise. Only VerifyTopic sets it.
	IsAgeRaised bool `json:"age_raised,omitempty"`

	// These are no mismatches.
	Erased    Offsets `json:"erased"`     // gone, and listed in VerifyOptions.Erased
	NotErased Offsets `json:"not_erased"` // listed too, but intact, as after a restore
	Expired   Offsets `json:"expired"`    // gone from the topic's start, and past their age; or the tombstones of erasures
	Uncovered Offsets `json:"uncovered"`  // records outside [From, Next), about which nothing is proved

	// These are the mismatches.
	Changed    Offsets `json:"changed"`
	Removed    Offsets `json:"removed"`      // absent, or placeholders
	Undigested Offsets `json:"undigested"`   // already gone when their digest was made
	Inserted   Offsets `json:"inserted"`     // at an offset that had no record when its digest was made
	OutOfOrder Offsets `json:"out_of_order"` // after a record with the same or a higher offset
}

// mismatch returns an ErrMismatch that names the offsets, or nil.
func (r *Report) mismatch() error {
	var found []string
	note := func(what string, o Offsets) {
		if o.Count > 0 {
			found = append(found, what+": "+o.String())
		}
	}
	note("changed", r.Changed)
	note("removed", r.Removed)
	note("removed before their digest", r.Undigested)
	note("inserted", r.Inserted)
	note("repeated or not oldest first", r.OutOfOrder)
	if found == nil {
		return nil
	}
	return fmt.Errorf("%w; %s", ErrMismatch, strings.Join(found, "; "))
}

// Verify compares records with the digests in dir. Each record must match. One that is absent or a placeholder must be listed
// as erased, or have expired by this machine's clock. Retention deletes the oldest records first, so only those before the first
// of the given records can have expired. A record gets the period of its own digest, or a longer one that a later digest has found.
//
// If the records differ, Verify returns the report together with an [ErrMismatch]. After any other error the report is nil.
func Verify(ctx context.Context, records Records, dir string, o VerifyOptions) (*Report, error) {
	lowest := uint64(math.MaxUint64)
	noting := func(yield func(*logv1.Record, error) bool) {
		for r, err := range records {
			if err == nil {
				lowest = min(lowest, r.GetOffset())
			}
			if !yield(r, err) {
				return
			}
		}
	}
	v := verifier{lowest: &lowest}
	return v.run(ctx, noting, dir, o)
}

// VerifyTopic is [Verify] for the records that a topic has now. It needs a proxy or the leader. It knows the topic's lowest
// offset, so it tells expiry from an erasure of the oldest records, and allows for the records that expire while it reads.
func VerifyTopic(ctx context.Context, topic *client.Topic, dir string, o VerifyOptions) (*Report, error) {
	reader := &topicReader{topic: topic}
	v := verifier{lowest: &reader.lowest, reader: reader}
	return v.run(ctx, reader.all(ctx), dir, o)
}

// notePendingRaise makes a longer period count that no digest has found yet. The reader has described its topic.
func (v *verifier) notePendingRaise() {
	last := &v.files.last.Header
	t := v.reader.described
	if now := period(t.GetRetainSeconds()); now.isLongerThan(period(last.RetainSeconds)) {
		raise, isNoted := raiseSince(last, t)
		v.files.raises = append(v.files.raises, raisedFile{Raise: raise, period: now, before: last.Next})
		v.IsAgeRaised = !isNoted
	}
}

func (v *verifier) run(ctx context.Context, records Records, dir string, o VerifyOptions) (*Report, error) {
	if len(o.Heads) == 0 {
		return nil, errors.New("a head is needed: whoever has changed a record could have made new digests too")
	}
	c, err := openChain(dir)
	if err != nil {
		return nil, err
	}
	// This pass refuses a wrong head before the topic is downloaded.
	x, err := c.walk(ctx, o.Heads, nil)
	if err != nil {
		return nil, err
	}
	v.Report = &Report{Topic: x.last.Topic, From: x.from, Next: x.last.Next, Files: x.files, NewerFiles: c.newest - x.files}
	v.files = x
	v.erased = offsets.Join(slices.Clone(o.Erased))
	v.judged = x.from
	v.in = pull(v.covered(ctx, records))
	defer v.in.stop()
	if err := v.in.advance(); err != nil {
		return nil, err
	}
	if v.reader != nil {
		v.notePendingRaise()
	}
	// The second pass checks the chain again, or a file could be replaced between the two.
	if _, err := c.walk(ctx, o.Heads, v.compare); err != nil {
		return nil, err
	}
	if err := v.passGap(v.Next); err != nil {
		return nil, err
	}
	return v.Report, v.mismatch()
}

// verifier merges the entries of the digests with the records. Both ascend by offset.
type verifier struct {
	*Report
	files  extent
	in     *cursor
	reader *topicReader // nil: the records are an export
	lowest *uint64      // retention has deleted no offset from here on; reading the records updates it
	hasher hasher
	erased []Range // ascending; isListed drops the ranges that it has passed
	judged uint64  // the report has all offsets below this one
}

// covered yields the records that are in order and within the digests' range. It reports the others.
func (v *verifier) covered(ctx context.Context, records Records) Records {
	return func(yield func(*logv1.Record, error) bool) {
		var highest uint64
		hasBegun := false
		for r, err := range records {
			if err := cmp.Or(err, ctx.Err()); err != nil {
				yield(nil, err)
				return
			}
			offset := r.GetOffset()
			switch {
			case hasBegun && offset <= highest:
				v.OutOfOrder.add(offset)
			case offset < v.From || offset >= v.Next:
				v.Uncovered.add(offset)
			case !yield(r, nil):
				return
			}
			highest = max(highest, offset)
			hasBegun = true
		}
	}
}

// compare judges the offsets up to that of e.
func (v *verifier) compare(file *Header, e entry) error {
	if err := v.passGap(e.offset); err != nil {
		return err
	}
	r := v.in.record
	isPresent := r != nil && r.GetOffset() == e.offset
	isGone := !isPresent || isPlaceholder(r)
	isListed, _ := v.isListed(e.offset)
	isChanged := !isGone && v.hasher.sum(r) != e.hash
	isBareTombstone := r.GetTombstone() && len(r.GetHeaders()) == 0 && len(r.GetValue()) == 0
	// An erasure removes a tombstone's headers. The tombstone of an erasure never had any.
	mayHaveLostHeaders := isListed && isBareTombstone && !e.isErasure
	switch {
	case isGone && isListed, isChanged && mayHaveLostHeaders:
		v.Erased.add(e.offset)
	case !isPresent && v.hasExpired(file, e), !isPresent && e.isErasure:
		v.Expired.add(e.offset)
	case isGone:
		v.Removed.add(e.offset)
	case isChanged:
		v.Changed.add(e.offset)
	default:
		v.Matched++
		if isListed && !isBareTombstone {
			v.NotErased.add(e.offset)
		}
	}
	v.judged = e.offset + 1
	if !isPresent {
		return nil
	}
	return v.in.advance()
}

// hasExpired reports whether retention explains the absence of a record. Retention only raises the lowest offset, so a hole
// above it stems from an erasure or from compaction, however old its record is.
func (v *verifier) hasExpired(file *Header, e entry) bool {
	return e.offset < *v.lowest && v.files.raises.canHaveExpired(file, e, time.Now())
}

// passGap judges the remaining offsets below end, which have no entry.
func (v *verifier) passGap(end uint64) error {
	for r := v.in.record; r != nil && r.GetOffset() < end; r = v.in.record {
		if !isPlaceholder(r) {
			v.noteUndigested(r.GetOffset())
			v.Inserted.add(r.GetOffset())
			v.judged++
		}
		if err := v.in.advance(); err != nil {
			return err
		}
	}
	v.noteUndigested(end)
	return nil
}

// noteUndigested judges the remaining offsets below end, which have neither an entry nor a record. They may be billions.
func (v *verifier) noteUndigested(end uint64) {
	for v.judged < end {
		isListed, until := v.isListed(v.judged)
		until = min(until, end)
		if isListed {
			v.Erased.addRange(v.judged, until)
		} else {
			v.Undigested.addRange(v.judged, until)
		}
		v.judged = until
	}
}

// isListed reports whether an offset is listed as erased, and the next offset for which that differs. The offsets must ascend.
func (v *verifier) isListed(offset uint64) (_ bool, until uint64) {
	for len(v.erased) > 0 && v.erased[0].Next <= offset {
		v.erased = v.erased[1:]
	}
	switch {
	case len(v.erased) == 0:
		return false, math.MaxUint64
	case offset < v.erased[0].First:
		return false, v.erased[0].First
	}
	return true, v.erased[0].Next
}
