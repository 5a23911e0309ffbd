package packer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// olderDiskAdvice is for a cluster that does not own its prefix any more. It cannot tell whether it runs on an older disk, or a clone has taken over.
const olderDiskAdvice = "The bucket may be newer than this cluster's disks, so delete nothing in it. Read it with logd restore into a new directory. " +
	"To keep these disks, copy packs/ to a new prefix, and give the nodes that url. To continue from the bucket instead, stop this cluster, " +
	"move its data_dir aside, and run logd restore -take-over: that leaves out the records that only these disks have"

// hasConflict reports whether any cluster has found a second writer.
func (p *Packer) hasConflict(ctx context.Context) (bool, error) {
	_, _, err := p.Bucket.Store.Load(ctx, bucket.ConflictName)
	if errors.Is(err, bucket.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (p *Packer) conflictError() error {
	return fmt.Errorf("two clusters write to %s, so nothing is evicted or deleted. This one owns the prefix. "+
		"Stop the other, or give it another prefix with a copy of packs/, since it would lose its evicted records. Then delete only the object conflict", p.Bucket.Store.URL())
}

// own reads the head, and returns nil if this cluster has written it. Only that cluster may write to the prefix (B3).
// If there is no head, own claims the prefix.
func (u *uploader) own(ctx context.Context) error {
	// After any failure below, the next step must read the head again before it writes.
	u.readAt = time.Time{}
	head, err := bucket.ReadHead(ctx, u.Bucket.Store)
	if err == nil && head.Version == "" {
		err = u.claim(ctx)
		// ErrChanged may stem from a rival, or from the retry of a write that has succeeded. Only the head tells which.
		if err == nil || errors.Is(err, bucket.ErrChanged) {
			head, err = bucket.ReadHead(ctx, u.Bucket.Store)
		}
	}
	switch {
	case err != nil:
		return err
	case head.Version == "":
		return fmt.Errorf("%s has no head, though one was just written", u.Bucket.Store.URL())
	case !u.Catalog.View().Bucket.Owns(head.Token):
		// Only the token shows who wrote the head. The cluster's uuid does not, since a cloned disk has the same one.
		return u.refuse(ctx, head.Cluster)
	}
	u.noteHead(head)
	isConflict, err := u.hasConflict(ctx)
	if err != nil {
		return err
	}
	u.readAt = time.Now()
	wasConflict := u.uploads.isConflict.Swap(isConflict)
	if isConflict && !wasConflict {
		u.Logger.Error(u.conflictError().Error())
	}
	return nil
}

// refuse handles a head of another writer.
func (u *uploader) refuse(ctx context.Context, writer string) error {
	// A deposed leader lacks the tokens of its successor, and would report a conflict with its own cluster (B3).
	if err := u.Node.CheckLeader(ctx, u.term); err != nil {
		return err
	}
	u.uploads.isConflict.Store(true)
	url := u.Bucket.Store.URL()
	// This cluster has uploaded nothing, so it has nothing to protect there. Writing the object conflict would only
	// stop the owner's evictions, and fill the owner's disks.
	if u.Catalog.View().Bucket.Uploaded == (manifest.Number{}) {
		return fmt.Errorf("%s belongs to the cluster %.40s, so this one uploads nothing. Choose another prefix. "+
			"Or, if that cluster's disks are lost, continue it with logd restore -take-over, which leaves out this one's records", url, writer)
	}
	text := fmt.Sprintf("%s of the cluster %s has found a head in %s that another writer, of the cluster %.40s, has written. It uploads nothing. %s",
		u.ID, u.ClusterID, url, writer, olderDiskAdvice)
	if err := u.Bucket.Store.Replace(ctx, bucket.ConflictName, []byte(text+"\n"), ""); err != nil && !errors.Is(err, bucket.ErrChanged) {
		return fmt.Errorf("%s; %w", text, err)
	}
	return errors.New(text)
}

// writeHead commits a new random token through Raft, together with a change of the bucket's state. It then writes the
// head with that token.
func (u *uploader) writeHead(ctx context.Context, head bucket.Head, change func(*manifest.Bucket)) error {
	current := head.Token
	head.Cluster = u.ClusterID
	head.Token = rand.Text()
	// If the head came first, a crash in between would leave a token that the next leader takes for another writer's
	// (B3).
	err := u.commit(ctx, func(b *manifest.Bucket) {
		change(b)
		b.AddToken(current, head.Token)
	})
	if err != nil {
		return err
	}
	return head.Write(ctx, u.Bucket.Store)
}
