package packer

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
)

// Report is what operators see of a node's packs.
type Report struct {
	Bytes       int64         // of the files on this node
	Reclaimable int64         // about how much of the packs is deleted records
	Unpacked    int64         // the size of the retained records that only the log has
	UnpackedAge time.Duration // of the oldest of them

	Missing, Corrupt int   // files to fetch: those that this node lacks, and those of which it has a bad copy
	MissingBytes     int64 // the size of both kinds
	Loss             Loss

	UnpackedKeys int64 // rows of the index in memory
	KeyMemory    int64 // about what those and the tables of key files take

	IsPurging bool   // this node's files may still have erased records, or those of a deleted topic
	Failure   string // why the last task failed, if this node leads

	Bucket BucketReport
}

// unpackedKeyBytes is a row in memory and its entry in a map, with their spare capacity.
const unpackedKeyBytes = 80

// costlyReport is a report of so many files that health checks cannot afford a new one each time.
type costlyReport struct {
	Report
	expires time.Time
}

// Report returns the current figures, and does not wait for the disk. With many runs that is costly, so it reuses its
// last result for one second per 10,000 runs.
func (p *Packer) Report() Report {
	if last := p.lastReport.Load(); last != nil && time.Now().Before(last.expires) {
		return last.Report
	}
	r := p.report()
	if life := time.Duration(len(p.Catalog.View().Runs)/10_000) * time.Second; life > 0 {
		p.lastReport.Store(&costlyReport{r, time.Now().Add(life)})
	}
	return r
}

func (p *Packer) report() Report {
	v := p.Catalog.View()
	r := Report{Bytes: p.packs.Size(), Reclaimable: p.Usage().Reclaimable(), IsPurging: p.purged.Load() < v.Requested, Bucket: p.reportBucket(v)}
	r.UnpackedKeys, _ = p.Catalog.Keys.UnpackedKeys()
	r.KeyMemory = p.packs.KeyMemory() + r.UnpackedKeys*unpackedKeyBytes
	if bytes, since := p.Catalog.Space.Backlog(); bytes > 0 {
		r.Unpacked = int64(bytes)
		r.UnpackedAge = max(p.Clock().Sub(since), 0)
	}
	for _, f := range p.packs.Missing(v.Runs) {
		r.MissingBytes += f.Size
		if p.packs.IsCorrupt(f) {
			r.Corrupt++
		} else {
			r.Missing++
		}
	}
	if r.MissingBytes > 0 {
		r.Loss = *p.loss.Load()
	}
	if text := p.lastFailure.Load(); text != nil {
		r.Failure = *text
	}
	return r
}

// progressInterval is how often a node logs the progress of long work.
const progressInterval = 10 * time.Second

// reporter keeps the topics' sizes up to date, and logs the progress of a migration and of a new node's fetches.
type reporter struct {
	*Packer
	measured   *Usage
	comparedAt time.Time
	was        Report // at comparedAt
	isBehind   bool   // the log has a message about a backlog, and none about its end
}

// step updates the topics' sizes and logs progress. It then pauses, so that it takes at most a fiftieth of a core.
func (r *reporter) step(ctx context.Context) bool {
	began := time.Now()
	if u := r.Usage(); u != r.measured {
		isMeasured := r.Catalog.Space.Measure(u.View, u.Usage)
		if isMeasured {
			r.measured = u
		}
	}
	if time.Since(r.comparedAt) >= progressInterval {
		now := r.Report()
		r.logProgress(&now)
		r.was = now
		r.comparedAt = began
	}
	wait.SleepUnless(min(50*time.Since(began), time.Minute), ctx.Done())
	return false
}

func (r *reporter) logProgress(now *Report) {
	if 0 < now.MissingBytes && now.MissingBytes < r.was.MissingBytes {
		r.Logger.Info("fetching packs", "files_left", now.Missing+now.Corrupt, "left", syntax.Size(uint64(now.MissingBytes)))
	}
	switch isLong := now.Unpacked > 2*flushSegments*r.SegmentBytes; {
	case isLong && now.Bytes > r.was.Bytes && r.Node.Cluster().IsLeader:
		r.isBehind = true
		r.Logger.Info("packing a backlog", "left", syntax.Size(uint64(now.Unpacked)), "packs", syntax.Size(uint64(now.Bytes)))
	case !isLong && r.isBehind:
		r.isBehind = false
		r.Logger.Info("packing has caught up", "packs", syntax.Size(uint64(now.Bytes)))
	}
}
