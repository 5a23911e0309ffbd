package offline

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

// transfers is how many files a restore moves at a time. A copy between two stores holds each in memory.
const transfers = 8

// transfer brings the point's files to the disk and to the target, and notes the bad objects.
func (r *restorer) transfer(ctx context.Context) (err error) {
	for {
		if err := r.prepareDisk(); err != nil {
			return err
		}
		if r.isCopy() && r.targetHead.Version == "" { // this reserves the prefix, and lets a further run recognize it
			r.targetHead, err = claim(ctx, r.To, bucket.Head{Cluster: r.Cluster, Token: rand.Text()})
			if err != nil {
				return err
			}
		}
		bad, err := r.transferFiles(ctx)
		if err != nil || bad == nil {
			return err
		}
		// A running cluster may have deleted the bad objects as obsolete. Its newer point then loses nothing.
		newer := *r
		if err := newer.readBuckets(ctx); err != nil {
			return err
		}
		if !slices.ContainsFunc(bad, func(f manifest.File) bool { return !newer.m.Manifest().Runs.Names(f) }) {
			for _, f := range bad {
				delete(r.source.sizes, pack.ObjectOf(f).Name)
			}
			return nil
		}
		*r = newer
		if r.To == r.From {
			return activeWriterError(r.From)
		}
	}
}

func (r *restorer) isCopy() bool { return r.To != nil && r.To != r.From }

func (r *restorer) isLocal(f manifest.File) bool { return r.To == nil || f.IsIndex || f.IsKeys }

// prepareDisk removes what only an earlier run has needed, and checks the space.
func (r *restorer) prepareDisk() (err error) {
	if err := r.removeState(r.dir); err != nil {
		return err
	}
	r.disk, err = pack.Open(r.FS, r.dir)
	if err != nil {
		return err
	}
	runs := r.m.Manifest().Runs
	_, err = r.disk.Remove(manifest.Number{Term: math.MaxUint64}, runs, func(manifest.Number) bool { return true })
	if err != nil {
		return err
	}
	// A killed run may have left files whose names are not durable, and this run will not download them again.
	if err := r.disk.Sync(); err != nil {
		return err
	}
	var needed uint64
	for _, f := range r.disk.Missing(runs) {
		if r.isLocal(f) {
			needed += uint64(f.Size)
		}
	}
	free, err := r.FS.Free(r.dir)
	if err == nil && free < needed {
		err = fmt.Errorf("%s has %s free, but the restore needs %s. Use a larger disk", r.Home, syntax.Size(free), syntax.Size(needed))
		if r.To == nil {
			err = fmt.Errorf("%w, or give the new cluster a bucket", err)
		}
	}
	return err
}

func (r *restorer) transferFiles(ctx context.Context) (bad []manifest.File, _ error) {
	if err := r.disk.UseBucket(bucket.Config{Store: r.From}, func() manifest.Number { return manifest.Number{} }); err != nil {
		return nil, err
	}
	defer r.disk.CloseBucket()
	if r.isCopy() {
		copies, err := openCopyJournal(r.FS, r.dir, r.target, r.m.Manifest().Runs)
		if err != nil {
			return nil, err
		}
		defer copies.Close()
		r.copies = copies
	}
	var mu sync.Mutex
	var done, total int64
	cost := func(f manifest.File) int64 {
		if r.isLocal(f) || r.isCopy() {
			return f.Size
		}
		return 0
	}
	for f := range r.m.Manifest().Runs.Files {
		total += cost(f)
	}
	r.out.BadObjects = nil
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(transfers)
	earlier := r.transferred
	r.transferred = make(map[manifest.File]bool)
	for f := range r.m.Manifest().Runs.Files {
		g.Go(func() (err error) {
			if !earlier[f] {
				err = r.transferFile(ctx, f)
			}
			mu.Lock()
			defer mu.Unlock()
			r.transferred[f] = err == nil
			if bucket.IsBad(err) {
				bad = append(bad, f)
				r.out.BadObjects = append(r.out.BadObjects, err.Error())
				err = nil
			}
			done += cost(f)
			if r.Progress != nil {
				r.Progress(done, total)
			}
			return err
		})
	}
	err := g.Wait()
	slices.Sort(r.out.BadObjects)
	return bad, err
}

func (r *restorer) transferFile(ctx context.Context, f manifest.File) error {
	err := context.Cause(ctx)
	if err == nil && r.disk.Check(f) != nil {
		err = r.source.check(f)
		if err == nil && r.isLocal(f) {
			err = r.disk.Download(ctx, f)
		}
	}
	switch {
	case err != nil || r.To == nil:
		return err
	case !r.isCopy():
		return r.supplyTarget(ctx, f)
	case r.copies.has(f):
		return nil
	}
	if err := r.supplyTarget(ctx, f); err != nil {
		return err
	}
	// The journal follows the verified copy, since a further run trusts it.
	return r.copies.add(f)
}

// supplyTarget stores a file in the target, unless the object there passes its check.
func (r *restorer) supplyTarget(ctx context.Context, f manifest.File) error {
	if err := r.target.check(f); !bucket.IsBad(err) {
		return err
	}
	if c, ok := r.To.(bucket.Copier); ok && !r.disk.Has(f) {
		if err := c.Copy(ctx, r.From, pack.ObjectOf(f)); err == nil {
			return nil
		}
	}
	return r.upload(ctx, f) // the target's credentials need not reach the source
}

// upload stores a file from the disk, or else from the source, in the target.
func (r *restorer) upload(ctx context.Context, f manifest.File) (err error) {
	data := bytes.NewBuffer(make([]byte, 0, f.Size))
	if r.disk.Has(f) {
		err = r.disk.CopyTo(data, f)
	} else {
		err = bucket.CopyTo(ctx, r.From, data, pack.ObjectOf(f))
	}
	if err != nil {
		return err
	}
	err = r.To.Put(ctx, pack.ObjectOf(f), bytes.NewReader(data.Bytes()))
	if bucket.IsBad(err) {
		return fmt.Errorf("upload: %s", err.Error()) // it must not pass for a bad object of the source
	}
	return err
}
