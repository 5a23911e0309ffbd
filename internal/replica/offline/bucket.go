package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// cacheBytes is large, since a scan of many topics jumps around in a whole run.
const cacheBytes = 512 << 20

var errNeedsBucket = errors.New("give its settings with -config or the -bucket-* flags")

func needsBucket(err error) bool {
	failure, ok := errors.AsType[*pack.BucketError](err)
	return ok && errors.Is(failure.Cause, errNeedsBucket)
}

// unknownBucket stands for a bucket of which only the URL is known. A pack.Store that only reads calls no other method.
type unknownBucket struct {
	bucket.Store
	url string
}

func (b unknownBucket) URL() string { return b.url }

func (b unknownBucket) Get(context.Context, string, int64, int64) (io.ReadCloser, error) {
	return nil, fmt.Errorf("%.300s: %w", b.url, errNeedsBucket)
}

// listedBucket is a store with a listing of its objects.
type listedBucket struct {
	bucket.Store
	ctx      context.Context //nolint:containedctx // of the command; a node's passes take none
	sizes    map[string]int64
	lastFile manifest.Number
	lastTerm uint64 // of any object
	verifies bool   // check reads the whole object
}

func listBucket(ctx context.Context, s bucket.Store) (*listedBucket, error) {
	b := &listedBucket{Store: s, ctx: ctx, sizes: map[string]int64{}}
	for _, dir := range []string{bucket.PacksDir, bucket.PointsDir} {
		for o, err := range s.List(ctx, dir) {
			if err != nil {
				return nil, err
			}
			if f, ok := pack.FileOf(o); ok {
				b.lastFile = later(b.lastFile, f.Number)
			}
			point, _ := bucket.PointOf(o.Name)
			b.sizes[o.Name] = o.Size
			b.lastTerm = max(b.lastTerm, b.lastFile.Term, point.Term)
		}
	}
	return b, nil
}

func later(a, b manifest.Number) manifest.Number {
	if a.Compare(b) < 0 {
		return b
	}
	return a
}

func (b *listedBucket) has(f manifest.File) bool { return b.sizes[pack.ObjectOf(f).Name] == f.Size }

func (b *listedBucket) check(f manifest.File) error {
	switch o := pack.ObjectOf(f); {
	case b.sizes[o.Name] == 0:
		return fmt.Errorf("%s/%s: %w", b.URL(), o.Name, bucket.ErrNotFound)
	case !b.has(f):
		return fmt.Errorf("%s/%s: %w: it has %d bytes instead of %d", b.URL(), o.Name, bucket.ErrCorrupt, b.sizes[o.Name], o.Size)
	case b.verifies:
		return bucket.CopyTo(b.ctx, b, io.Discard, o)
	}
	return nil
}

// openPacks sets o.Packs. It reads the packs up to a number from the store, which may be nil, if the disk lacks them.
func (o *Node) openPacks(s bucket.Store, uploaded manifest.Number) (err error) {
	if o.Packs != nil {
		o.Packs.CloseBucket()
	}
	o.Packs, err = pack.Open(overlay.New(o.fs), o.dir)
	if err != nil {
		return err
	}
	o.packFiles = o.Packs.Files()
	if s == nil {
		return nil
	}
	err = o.Packs.UseBucket(bucket.Config{Store: s, CacheBytes: cacheBytes, HasNoReadTimeout: true}, func() manifest.Number { return uploaded })
	if o.bucket != nil { // reads of packs take no context, and an interrupted command must not wait for the store
		context.AfterFunc(o.bucket.ctx, o.Packs.CloseBucket)
	}
	return err
}

// trustBucket opens the packs. If the node has evicted any, all uploaded ones count as safe.
func (o *Node) trustBucket() error {
	url, err := vfs.ReadFile(o.fs, path.Join(o.dir, pack.EvictedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return o.openPacks(nil, manifest.Number{})
	} else if err != nil {
		return err
	}
	defer o.restoreFindings(o.findings)
	var uploaded manifest.Number
	if m, _ := o.stateAt(math.MaxUint64 - 1); m != nil { // the log's end is an error too; later passes report the others
		uploaded = m.Manifest().Bucket.Uploaded
	}
	o.EvictedTo = string(url)
	return o.openPacks(unknownBucket{url: o.EvictedTo}, uploaded)
}

// UseBucket lets the node read evicted packs until ctx ends, and makes Rebuild take the bucket over. With verifies, Verify reads
// each such object. Otherwise it checks only their sizes.
func (o *Node) UseBucket(ctx context.Context, s bucket.Store, verifies bool) (err error) {
	o.bucket, err = listBucket(ctx, s)
	if err != nil {
		return err
	}
	o.bucket.verifies = verifies
	return o.openPacks(s, o.bucket.lastFile) // a full follower evicts more than its own state calls uploaded
}

// AbandonBucket makes evicted packs count as lost, and lets Rebuild go on without the bucket.
func (o *Node) AbandonBucket() error {
	o.bucket = nil
	o.abandonsBucket = true
	return o.openPacks(nil, manifest.Number{})
}

// checkObject returns nil if the bucket makes up for a file that the disk lacks, and ErrMissing if it does not.
func (o *Node) checkObject(f manifest.File) error {
	if o.bucket == nil {
		if o.Packs.IsEvicted(f) {
			return nil
		}
		return pack.ErrMissing
	}
	err := o.bucket.check(f)
	if err == nil && f.IsIndex {
		err = o.Packs.Download(o.bucket.ctx, f) // into the overlay
	}
	// Only a missing or corrupt object is a loss. An outage must not make a rebuild give records up.
	if bucket.IsBad(err) {
		return fmt.Errorf("%w, and %w", pack.ErrMissing, err)
	}
	return err
}

// evictedInputs returns the evicted packs that have held a run's positions before, as far as the log shows them. They have the
// records of a merge whose output has reached neither this node nor the bucket. Other objects may be of another history.
func (r *records) evictedInputs(run *storedRun) (packs []manifest.File, _ error) {
	o := r.o
	if o.bucket == nil && o.EvictedTo == "" {
		return nil, nil
	}
	add := func(runs manifest.Runs) {
		for f := range runs.Between(run.From, run.To).Files {
			if o.Packs.IsEvicted(f) && !slices.Contains(run.Packs, f) && !slices.Contains(packs, f) {
				packs = append(packs, f)
			}
		}
	}
	defer o.restoreFindings(o.findings)
	replayer, err := o.replayerBefore(0, false)
	if err != nil || replayer.m == nil {
		return nil, err
	}
	add(replayer.m.Manifest().Runs)
	err = o.replay(replayer, func(e *Entry) error {
		if e.control.Swap != nil && !e.isRefused {
			add(e.control.Swap.Output)
		}
		return nil
	})
	return packs, err
}

// markEvicted makes pack.EvictedFile name the store, which may be nil, if the disk lacks any file of the runs.
func markEvicted(fsys vfs.FS, dir string, s bucket.Store, runs manifest.Runs) error {
	disk, err := pack.Open(fsys, dir)
	if err != nil {
		return err
	}
	name := path.Join(dir, pack.EvictedFile)
	if s != nil && disk.Missing(runs) != nil {
		return vfs.WriteFileAtomic(fsys, name, []byte(s.URL()))
	}
	if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsys.SyncDir(dir)
}
