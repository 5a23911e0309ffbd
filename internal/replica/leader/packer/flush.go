package packer

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// flushSegments is how many full segments make a flush due, and the most that it takes.
	flushSegments = 4
	// urgentSegments is the backlog from which tasks no longer pause for clients.
	urgentSegments = 16
	// doomHorizon defines the doomed records: those that retention will delete within this time. Packing them is not
	// worth the work.
	doomHorizon = time.Hour
	// burstRate is the growth of the log, in bytes a second, from which packing waits.
	burstRate = 12 << 20
	samples   = 256
)

// flushPolicy is what a leader remembers to decide on flushes.
type flushPolicy struct {
	dueTo, urgentTo record.Position // the log is to be packed up to these positions
	waitingSince    time.Time       // since when records wait; zero: none does

	measuredAt time.Time
	bytes      uint64    // of all applied entries, at measuredAt
	calmAt     time.Time // when the log last grew slowly
}

// isBurst reports whether the log grows fast, and has done so for less than limit.
func (f *flushPolicy) isBurst(bytes uint64, limit time.Duration) bool {
	if elapsed := time.Since(f.measuredAt); elapsed >= tickInterval/2 {
		f.measuredAt = time.Now()
		if float64(bytes-f.bytes)/elapsed.Seconds() < burstRate {
			f.calmAt = f.measuredAt
		}
		f.bytes = bytes
	}
	return f.calmAt.Before(f.measuredAt) && time.Since(f.calmAt) < limit
}

// unpackedStarts returns the first index of each segment that follows the oldest segment with unpacked records. So its
// length is the number of full segments that await a flush.
func (p *Packer) unpackedStarts(v *catalog.View) []uint64 {
	first, err := p.Log.BatchAt(uint64(v.LogFloor()))
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(p.Log.SegmentStarts(), func(index uint64) bool { return index <= first.Index })
}

// planFlush returns the next flush, or nil. During a burst of produces, merges wait too.
func (l *leader) planFlush(v *catalog.View, disk Disk) (_ *task, isBurst bool) {
	f := &l.flushes
	from := v.LogFloor()
	to := l.Catalog.NextPosition()
	starts := l.unpackedStarts(v)
	backlog := int64(len(starts)) * l.SegmentBytes
	// Packing during a burst would slow produces. But the backlog must not fill the disk meanwhile.
	hasSpace := backlog < l.commonSurplus(disk)/4
	isBurst = f.isBurst(l.Catalog.AppliedBytes(), l.FlushAge) && hasSpace
	if len(starts) >= flushSegments {
		to = min(to, record.Position(l.Log.OffsetOfEntry(starts[flushSegments-1])))
	}
	if from >= to {
		f.waitingSince = time.Time{}
		return nil, isBurst
	}
	if f.waitingSince.IsZero() {
		f.waitingSince = time.Now()
	}
	t := &task{kind: kindFlush, to: to, isUrgent: true}
	if from < f.urgentTo || disk.IsShort && len(starts) > 0 {
		return t, false
	}
	// Packing the active segment frees nothing, so it would only store its records twice on a disk that lacks space.
	if len(starts) == 0 && (disk.IsShort || disk.Surplus < l.SegmentBytes) {
		return nil, false
	}
	if from >= f.dueTo && (len(starts) >= flushSegments || time.Since(f.waitingSince) >= l.FlushAge) {
		o := l.outlook(from, to, backlog)
		isHalfDeleted := o.deleted >= o.doomed+o.staying
		isDoomed := o.doomed > o.staying
		switch {
		case isHalfDeleted && isDoomed:
			// Flush only as far as the deleted records reach, which lets their segments go. Retention will soon free
			// the rest without any copying.
			f.urgentTo = o.deletedTo
			t.to = o.deletedTo
			return t, false
		case isHalfDeleted:
			// A few retained records would otherwise keep whole segments on the disk.
			f.urgentTo = to
			return t, false
		case !isDoomed && !isBurst:
			f.dueTo = to
			f.waitingSince = time.Time{}
		}
	}
	if from >= f.dueTo || isBurst {
		return nil, isBurst
	}
	t.to = min(to, f.dueTo)
	// Packing must be at its full speed before producers are slowed for it.
	t.isUrgent = len(starts) >= urgentSegments || len(starts) > flushSegments && !hasSpace
	return t, false
}

// outlook estimates how the bytes of a range of the log divide into records that are deleted, that are doomed (see
// doomHorizon), and that stay for longer.
type outlook struct {
	deleted, doomed, staying float64
	deletedTo                record.Position // the end of an entry, after most of the deleted records
}

// outlook estimates the outlook of the positions [from, to) from samples of the offset index. backlog is the size of
// the log from that range on.
func (l *leader) outlook(from, to record.Position, backlog int64) (o outlook) {
	cluster := l.Node.Retention()
	now := l.Clock()
	var deletedIndex uint64
	for at := from; at < to; at += max((to-from)/samples, 1) {
		a, err := l.Log.BatchAt(uint64(at))
		if err != nil {
			return outlook{staying: 1} // the flush reports it
		}
		b := catalog.BatchOf(&a)
		weight := float64(a.Len) / float64(a.Count)
		t, err := l.Catalog.FindID(b.Topic)
		limits := retention.Limits{Age: t.Config.RetainAge, Bytes: t.Config.RetainSize}
		since := float64(t.Bytes - b.BytesBefore)
		if !t.Config.HasOwnRetention() {
			limits = cluster
			since = float64(backlog)
		} else if kafka, _ := l.Catalog.KafkaSettingsOf(&t); t.Config.Keys == record.KeysNewest || kafka.CountsPacked() {
			limits.Bytes = 0 // it applies only after compaction or packing
		}
		age := max(now.Sub(time.Unix(0, b.Timestamp)), time.Second)
		switch {
		case err != nil || at < t.Floor:
			o.deleted += weight
			deletedIndex = b.Index
		case t.KeepsUnfinished() && age > l.FlushAge, age > min(limits.Age, doomHorizon)+doomHorizon:
			// The record should have gone by now, or is hours old, so do not wait for retention. An unfinished job may
			// keep it, or retention may have stalled. Or this is a long log from before packs, whose oldest records are
			// always about to expire, so that packing would never begin.
			o.staying += weight
		case limits.Age > 0 && age+doomHorizon > limits.Age,
			limits.Bytes > 0 && since*(1+doomHorizon.Seconds()/age.Seconds()) > float64(limits.Bytes):
			o.doomed += weight
		default:
			o.staying += weight
		}
	}
	o.deletedTo = min(to, record.Position(l.Log.OffsetOfEntry(deletedIndex+1)))
	return o
}
