package erase

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// IsPlaceholder reports whether r stands for an erased record. In a topic with keys it has its key. A client can
// write the header too, but its record always has a time.
func IsPlaceholder(r *logv1.Record) bool {
	isBlank := r.GetTimestamp() == 0 && len(r.GetValue()) == 0
	return isBlank && len(r.GetHeaders()) == 1 && header(r, record.HeaderErased) != ""
}

func header(r *logv1.Record, key string) (value string) {
	for _, h := range r.GetHeaders() {
		if h.GetKey() == key {
			value = string(h.GetValue())
		}
	}
	return value
}

func isRedriven(r *logv1.Record) bool { return header(r, record.HeaderOnlyQueue) != "" }

// isLetterOf reports whether r is the dead letter of one of the offsets.
func isLetterOf(r *logv1.Record, offsets Offsets) bool {
	offset, err := strconv.ParseUint(header(r, record.HeaderDeadOffset), 10, 64)
	return err == nil && offsets.has(offset)
}

// digest is equal for a record and its copies.
type digest [16]byte

func digestOf(r *logv1.Record) digest {
	sum := sha256.New()
	fmt.Fprintf(sum, "%d %q", r.GetTimestamp(), r.GetKey())
	for _, h := range r.GetHeaders() {
		// Queues and append-only topics set these headers in a copy, which would then differ from its original.
		name := h.GetKey()
		if name != record.HeaderOnlyQueue && !strings.HasPrefix(name, record.HeaderDeadPrefix) && !record.IsWriterHeader(name) {
			fmt.Fprintf(sum, " %q %q", name, h.GetValue())
		}
	}
	sum.Write([]byte{'\n'})
	sum.Write(r.GetValue())
	return digest(sum.Sum(nil))
}

// originals describes the records that a selection names by offset.
type originals struct {
	digests map[digest]bool // true: the named record is itself redriven, so its original goes too
	read    Offsets         // the digests of the others come from their letters

	hasRedriven bool
}

func (p *partitionPlan) readOriginals(ctx context.Context) error {
	t := p.topics[0]
	named := p.selection.Offsets
	o := &p.originals
	t.found = named
	o.digests = make(map[digest]bool)
	if len(named) == 0 || !p.hasLetters() {
		return nil
	}
	t.searched = named[0].First
	err := p.cluster.read(ctx, t.info, Range{named[0].First, named[len(named)-1].Next}, func(r *logv1.Record) {
		if !named.has(r.GetOffset()) || IsPlaceholder(r) || r.GetTombstone() {
			return
		}
		d := digestOf(r)
		o.digests[d] = o.digests[d] || isRedriven(r)
		o.read = extend(o.read, r.GetOffset())
		if isRedriven(r) {
			o.hasRedriven = true
			t.searched = 0 // its original lies before it
		}
	})
	o.read = Join(o.read)
	return err
}

// search reads what it has not read yet.
func (p *partitionPlan) search(ctx context.Context, isRepeat bool) error {
	for n := range p.topics {
		level := n
		if len(p.selection.Offsets) > 0 { // the letters come first, since they identify redriven records
			level = (n + 1) % len(p.topics)
		}
		t := p.topics[level]
		if p.selection.All && !isRepeat {
			pinned := func(r *logv1.Record) { t.found = append(t.found, Range{r.GetOffset(), r.GetOffset() + 1}) }
			if err := p.cluster.read(ctx, t.info, Range{0, min(t.info.GetLowest(), t.info.GetNext())}, pinned); err != nil {
				return err
			}
			t.selectAll()
			continue
		}
		var err error
		if len(p.selection.Key) > 0 {
			err = p.searchKey(ctx, level)
		} else if p.hasLetters() {
			err = p.cluster.read(ctx, t.info, Range{t.searched, t.info.GetNext()}, func(r *logv1.Record) {
				if !t.found.has(r.GetOffset()) && p.matches(level, r) {
					t.pending = extend(t.pending, r.GetOffset())
				}
			})
		}
		if err != nil {
			return err
		}
		t.pending = Join(t.pending)
		t.searched = t.info.GetNext()
		t.found = Join(slices.Concat(t.found, t.pending))
	}
	return nil
}

// isCopy reports whether a record of p.topics[level] may stem from one that Key or All selects. Compaction may have removed that.
func (p *partitionPlan) isCopy(level int, r *logv1.Record) bool {
	if isRedriven(r) {
		return true
	}
	if level == 0 {
		return false
	}
	source := p.topics[level-1]
	return isLetterOf(r, source.found) || isLetterOf(r, Offsets{{0, source.cut}})
}

// matches reports whether a record of p.topics[level] is to be erased. It notes a letter that it cannot judge.
func (p *partitionPlan) matches(level int, r *logv1.Record) bool {
	if p.selection.All {
		return p.isCopy(level, r)
	}
	o := &p.originals
	d := digestOf(r)
	takesOriginal, isEqual := o.digests[d]
	// An offset alone counts only if its record is gone, and the letter cannot be from an earlier topic of the same name.
	lacksOriginal := level == 1 && isLetterOf(r, p.selection.Offsets) && !isLetterOf(r, o.read)
	if !isEqual && lacksOriginal {
		if origin := p.letters.origin; origin.isOwn(r) {
			o.digests[d] = false
			isEqual = true
		} else if !origin.isForeign(r) {
			p.letters.doubtful = extend(p.letters.doubtful, r.GetOffset())
		}
	}
	isJob := r.GetOffset() < p.topics[level].info.GetLowest() // a queue hides the header of a redriven record
	// Equal contents are not enough: a producer may have appended the same record twice, and only one is selected.
	mayBeCopy := level > 0 || isJob || isRedriven(r)
	return isEqual && (mayBeCopy || takesOriginal)
}
