package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// A bucket keeps its earlier restore points for delete_delay. The head has the times of at most 32, so this file lists the
// objects instead. Each point's manifest has the time of the point before it. A point that neither of the two dates was
// never published, and is left out.

// PointTimeLayout shows the time of a Point.
const PointTimeLayout = "2006-01-02T15:04:05.000Z07:00"

// pointReaders is how many manifests are read at once. A delete_delay of a week leaves thousands.
const pointReaders = 8

// Point is a restore point in a bucket.
type Point struct {
	// Time is cut to milliseconds, so that the time that a person has read selects this point. The point has all that was
	// acknowledged before.
	Time      time.Time `json:"time"`
	Term      uint64    `json:"term"`
	Index     uint64    `json:"index"`
	PackBytes int64     `json:"pack_bytes"`
	// IsComplete says that the listing has all objects of the point. Otherwise it is being deleted, or corrupt.
	IsComplete bool `json:"complete"`

	parts    []string        // the names of its objects
	previous manifest.Bucket // as of this point
}

// Points are the restore points of a bucket.
type Points struct {
	All    []Point // oldest first
	bucket *listedBucket
}

// ListPoints reads the restore points of a bucket. It changes nothing, so the bucket's cluster may run.
func ListPoints(ctx context.Context, s bucket.Store) (*Points, error) {
	head, err := readHead(ctx, s)
	if err != nil {
		return nil, err
	}
	// The listing follows the head. An earlier one could lack the files of the head's point.
	b, err := listBucket(ctx, s)
	if err != nil {
		return nil, err
	}
	parts := b.pointParts()
	points := make([]Point, len(parts))
	var readers errgroup.Group
	readers.SetLimit(pointReaders)
	for i, n := range slices.SortedFunc(maps.Keys(parts), manifest.Number.Compare) {
		points[i] = Point{Term: n.Term, Index: n.Counter, parts: parts[n]}
		readers.Go(func() error { return b.examinePoint(&points[i]) })
	}
	if err := readers.Wait(); err != nil {
		return nil, err
	}
	datePoints(points, head)
	return &Points{slices.DeleteFunc(points, func(p Point) bool { return p.Time.IsZero() }), b}, nil
}

// examinePoint fills in what the manifest of p says.
func (b *listedBucket) examinePoint(p *Point) error {
	manifestParts := slices.DeleteFunc(slices.Clone(p.parts), func(name string) bool { return !strings.Contains(name, "-manifest-") })
	loaded := loadedParts{Store: b, data: map[string][]byte{}}
	stored, err := loaded.load(b, manifestParts)
	if err != nil {
		return err
	}
	m, err := stored.ReadManifest(b.ctx, loaded)
	if err != nil {
		return nil //nolint:nilerr // the parts are in memory, so the point is incomplete, and the store has not failed
	}
	p.previous = m.Bucket
	p.PackBytes = m.Runs.Size()
	p.IsComplete = len(manifestParts) < len(p.parts)
	for f := range m.Runs.Files {
		p.IsComplete = p.IsComplete && (f.IsKeys || b.has(f))
	}
	return nil
}

func datePoints(sorted []Point, head bucket.Head) {
	byIndex := map[uint64]*Point{} // of the points so far; after a restore, a later term may use an index again
	for i := range sorted {
		p := &sorted[i]
		if before := byIndex[p.previous.PointIndex]; before != nil && p.previous.PointAt != 0 {
			before.Time = time.Unix(0, p.previous.PointAt).UTC().Truncate(time.Millisecond)
		}
		if at := slices.IndexFunc(head.Points, func(h bucket.Point) bool { return h.Term == p.Term && h.Index == p.Index }); at >= 0 {
			p.Time = head.Points[at].Time.UTC().Truncate(time.Millisecond)
		}
		byIndex[p.Index] = p
	}
}

// Before returns the newest point whose time is not after at. The zero time selects the newest of all. The point may be
// incomplete: an earlier one lacks acknowledged records, so only the operator may choose it.
func (ps *Points) Before(at time.Time) (Point, error) {
	if len(ps.All) == 0 {
		return Point{}, fmt.Errorf("%s has no restore point. Check the url, with its prefix, and the endpoint", ps.bucket.URL())
	}
	for _, p := range slices.Backward(ps.All) {
		if at.IsZero() || !p.Time.After(at) {
			return p, nil
		}
	}
	return Point{}, fmt.Errorf("%s has no restore point up to %s: its oldest is from %s, since bucket.delete_delay has removed any earlier ones",
		ps.bucket.URL(), at.UTC().Format(PointTimeLayout), ps.All[0].Time.Format(PointTimeLayout))
}

// Export writes an export of one topic and its dead letters, as they were at p. The export has the time of p. Of the packs,
// Export reads only the ranges with those records. scratch names a missing directory, which stays missing.
func (ps *Points) Export(w io.Writer, p Point, topic, scratch string) (err error) {
	name := "the restore point of " + p.Time.Format(PointTimeLayout)
	loaded := loadedParts{Store: ps.bucket, data: map[string][]byte{}}
	stored, err := loaded.load(ps.bucket, slices.Clone(p.parts))
	if err != nil {
		return err
	}
	m, err := (&listedBucket{Store: loaded, ctx: ps.bucket.ctx}).thaw(&stored)
	if err != nil {
		return fmt.Errorf("%s is corrupt, or is being deleted: %w. Choose another with -at; logd bucket points lists them", name, err)
	}
	if machine.IsRestoring(m.Links(), topic) {
		return fmt.Errorf("%s may have only a part of topic %q, which was being restored then. Choose another with -at", name, topic)
	}
	if _, exists := m.Topic(topic); !exists {
		return fmt.Errorf("%s has no topic %q. If it was deleted, give -at with a time before that; logd bucket points lists the points", name, topic)
	}
	o, err := ps.openNode(m, scratch)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.Close()) }()
	if _, err := o.Export(w, Selection{Topic: topic, To: math.MaxUint64, withLetters: true, madeAt: p.Time.UnixNano()}, nil); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// openNode returns a stopped node in memory, with the state m and an empty log. It has evicted all its packs.
func (ps *Points) openNode(m *machine.Machine, home string) (*Node, error) {
	o := &Node{Cluster: m.Cluster, fs: overlay.New(vfs.OS{}), home: home, dir: path.Join(home, "raft"), bucket: ps.bucket}
	err := runGuarded(func(fail func(error)) error {
		return withStore(raftstore.Options{FS: o.fs, Dir: o.dir, OnFatal: fail}, func(s *raftstore.Store) error {
			return installState(s, m, singleVoter("point.00000000"))
		})
	})
	if err != nil {
		return nil, err
	}
	o.Store, err = raftstore.Inspect(o.fs, o.dir, o.addFinding)
	if err == nil {
		err = o.openPacks(ps.bucket.Store, m.Manifest().Last)
	}
	if err != nil {
		return nil, errors.Join(err, o.Close())
	}
	return o, nil
}
