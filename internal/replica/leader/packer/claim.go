package packer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

// claim makes this cluster the owner of a prefix that has no head, by writing the first one. The owner's sweeps delete
// every object that it does not know. So claim refuses if the prefix has data that this cluster lacks, or lacks a pack
// that this node has evicted (B8).
func (u *uploader) claim(ctx context.Context) error {
	v := u.Catalog.View()
	found, err := u.listPacks(ctx, v.Runs)
	if err != nil {
		return err
	}
	// Once this cluster has the head, its sweeps would delete the other cluster's packs as obsolete.
	if !found.hasOurs && found.hasAny {
		return fmt.Errorf("%s has no head, but packs of another cluster, or of another time. They may be the last copy, which logd restore can read. "+
			"Choose another prefix", u.Bucket.Store.URL())
	}
	if err := u.checkNoNewerPoint(ctx, &v.Bucket); err != nil {
		return err
	}
	// The manifest counts the evicted packs as uploaded, so nothing would upload them again. If the prefix lacks one,
	// every later restore point would lack it too.
	if found.lacking != nil {
		return u.lackingError(v, &found)
	}
	u.listedAt = time.Time{}
	return u.writeHead(ctx, bucket.Head{}, func(b *manifest.Bucket) {
		b.PointIndex, b.PointAt = 0, 0
		if !found.hasAny && b.Uploaded != (manifest.Number{}) {
			// The prefix is new and empty, so all files must be uploaded again. Dropping the tokens also keeps a leader
			// that still has the old URL from continuing there.
			b.Uploaded = manifest.Number{}
			b.Tokens = ""
		}
	})
}

// listedPacks compares a prefix with the manifest.
type listedPacks struct {
	hasAny, hasOurs bool
	lacking         []manifest.File // the oldest evicted packs that the prefix lacks
}

func (u *uploader) listPacks(ctx context.Context, runs manifest.Runs) (found listedPacks, _ error) {
	hashes := make(map[manifest.Number]string)
	for f := range runs.Files {
		hashes[f.Number] = f.Hash
	}
	sizes := make(map[manifest.Number]int64)
	for o, err := range u.Bucket.Store.List(ctx, bucket.PacksDir) {
		if err != nil {
			return found, err
		}
		f, isFile := pack.FileOf(o)
		found.hasAny = found.hasAny || isFile
		// Each cluster counts its files from the start, so only the hash tells whose an object is.
		if isFile && hashes[f.Number] == f.Hash {
			found.hasOurs = true
			sizes[f.Number] = f.Size
		}
	}
	for f := range runs.Files {
		if sizes[f.Number] != f.Size && len(found.lacking) < batchFiles && u.packs.IsEvicted(f) {
			found.lacking = append(found.lacking, f)
		}
	}
	return found, nil
}

func (u *uploader) lackingError(v *catalog.View, found *listedPacks) error {
	const lastResort = "If they are lost, let a node lead that has evicted nothing. As a last resort, trim those records, which also deletes all older ones of their topics"
	url := u.Bucket.Store.URL()
	if !found.hasAny {
		return fmt.Errorf("%s is empty, but this node has evicted records to its bucket. Check url and endpoint, or bring the objects back. %s", url, lastResort)
	}
	text := fmt.Sprintf("%s has no head, and lacks packs that this node has evicted, such as %s. Finish copying the objects, or bring them back. %s",
		url, pack.ObjectOf(found.lacking[0]).Name, lastResort)
	if commands := u.trimCommands(v, found.lacking); commands != "" {
		text += ": " + commands
	}
	return errors.New(text)
}

func (u *uploader) checkNoNewerPoint(ctx context.Context, state *manifest.Bucket) error {
	for o, err := range u.Bucket.Store.List(ctx, bucket.PointsDir) {
		if err != nil {
			return err
		}
		// A cluster on older disks would replace the newer point, and delete records that only the bucket has.
		if point, isPart := bucket.PointOf(o.Name); isPart && !knowsPoint(state, point) {
			return fmt.Errorf("%s has no head, but a restore point that this cluster does not know, at entry %d. It uploads nothing. %s",
				u.Bucket.Store.URL(), point.Counter, olderDiskAdvice)
		}
	}
	return nil
}

// knowsPoint reports whether this cluster has committed a change of the bucket's state at or after a restore point, and
// so still owned the prefix then.
//
// The applied index and the current term would not show that: a cluster that restarts on older disks soon passes both.
// But such a cluster commits nothing about the bucket, because it does not recognise the head.
func knowsPoint(state *manifest.Bucket, point manifest.Number) bool {
	return state.Tokens != "" && point.Term <= state.Term && point.Counter <= state.Index
}
