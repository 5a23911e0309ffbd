package offline

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/datadir"
)

// readHead returns only the version of a corrupt head, so that it can be replaced.
func readHead(ctx context.Context, s bucket.Store) (bucket.Head, error) {
	head, err := bucket.ReadHead(ctx, s)
	if errors.Is(err, bucket.ErrCorrupt) {
		_, head.Version, err = s.Load(ctx, bucket.HeadName)
	}
	return head, err
}

// claim writes a head with a new token, unless another has been written since it was read. It returns the stored head.
func claim(ctx context.Context, s bucket.Store, head bucket.Head) (bucket.Head, error) {
	written := head.Write(ctx, s)
	// Reading the head tells the outcome of the write, also if its response was lost.
	stored, err := readHead(ctx, s)
	switch {
	case err == nil && stored.Token == head.Token:
		return stored, nil
	case err == nil && stored.Version != head.Version:
		return stored, activeWriterError(s)
	}
	return stored, fmt.Errorf("claim %s: %w", s.URL(), cmp.Or(written, err, bucket.ErrChanged))
}

func activeWriterError(s bucket.Store) error {
	return fmt.Errorf("another cluster has written to %s meanwhile. Stop all its nodes, and run the command again", s.URL())
}

// handover is what a rebuild does about the old cluster's bucket.
type handover struct {
	store bucket.Store // nil: the new cluster begins without it
	state manifest.Bucket
	head  bucket.Head
	runs  manifest.Runs
}

// planHandover returns nil if the cluster has no bucket.
func (o *Node) planHandover(t *datadir.Task) (*handover, error) {
	m, err := o.stateAt(t.Index - 1)
	if err != nil && !errors.As(err, new(corruptionError)) {
		return nil, err
	}
	return o.planHandoverOf(m, err, t, false)
}

// planHandoverOf is planHandover for a state. corruption is set if the state ends early, and hasLostChanges if it has passed lost entries.
func (o *Node) planHandoverOf(m *machine.Machine, corruption error, t *datadir.Task, hasLostChanges bool) (_ *handover, err error) {
	hasBucket := o.EvictedTo != "" || m != nil && m.Manifest().Bucket.Tokens != ""
	switch {
	case !hasBucket && o.bucket == nil:
		return nil, nil
	case o.bucket == nil && !o.abandonsBucket:
		return nil, errors.New("this node's cluster has a bucket. Give -take-over and the node's -config, so that the new cluster continues in it. " +
			"If the bucket is gone permanently, or no longer in use, give -without-bucket")
	case o.bucket == nil:
		return &handover{state: manifest.Bucket{Term: t.Term}}, nil
	case corruption != nil:
		return nil, fmt.Errorf("this node cannot take the bucket over, so use another survivor or logd restore: %w", corruption)
	case !hasBucket && !hasLostChanges:
		return nil, errors.New("this node knows of no bucket. Omit -take-over or, if its cluster had one, use logd restore")
	}
	h := &handover{store: o.bucket.Store, state: m.Manifest().Bucket, runs: m.Manifest().Runs}
	h.head, err = readHead(o.bucket.ctx, h.store)
	if err != nil {
		return nil, err
	}
	if err := o.bucket.checkSuccessor(&h.head, m, t, hasLostChanges); err != nil {
		return nil, err
	}
	h.head.Cluster = t.Cluster
	h.head.Token = rand.Text()
	h.state.Term = t.Term
	h.state.Tokens = h.head.Token
	h.state.PointIndex = 0
	h.state.PointAt = 0
	// A full follower evicts more than its own state calls uploaded. The new cluster would take such packs for lost.
	for f := range h.runs.Files {
		if !o.Packs.Has(f) && o.bucket.has(f) {
			h.state.Uploaded = later(h.state.Uploaded, f.Number)
		}
	}
	return h, nil
}

// checkSuccessor refuses a state that is older than the restore point. Its cluster would delete the newer records, and the old
// one may still be deleting files that it names.
func (b *listedBucket) checkSuccessor(head *bucket.Head, m *machine.Machine, t *datadir.Task, hasLostChanges bool) error {
	switch {
	case head.Token != "" && head.Cluster != t.Former && head.Cluster != t.Cluster:
		return fmt.Errorf("%s belongs to the cluster %.40s, and this node to %s. Check the url, or use logd restore", b.URL(), head.Cluster, t.Former)
	case b.lastTerm >= t.Term:
		return fmt.Errorf("a cluster has written to %s since the rebuild began. Stop all its nodes, and use one of them or logd restore", b.URL())
	case len(head.Points) == 0:
		return b.checkHeadless(m)
	}
	point := head.Points[len(head.Points)-1]
	packs, err := point.ReadManifest(b.ctx, b)
	if err != nil && !bucket.IsBad(err) {
		return err
	}
	lacksFiles := !hasLostChanges && m.Manifest().Last.Compare(packs.Last) < 0
	if m.Term() < point.Term || m.Applied < point.Index || lacksFiles {
		return fmt.Errorf("the restore point of %s is newer than this node's data. Use another survivor, or logd restore -take-over -from %s",
			point.Time.Format(time.RFC3339), b.URL())
	}
	return nil
}

// checkHeadless judges a bucket by the names of its objects.
func (b *listedBucket) checkHeadless(m *machine.Machine) error {
	for name := range b.sizes {
		if point, ok := bucket.PointOf(name); ok && point.Compare(manifest.Number{Term: m.Term(), Counter: m.Applied}) > 0 {
			return fmt.Errorf("%s/%s is newer than this node's data. Use another survivor, or logd restore", b.URL(), name)
		}
	}
	for f := range m.Manifest().Runs.Files {
		if b.has(f) {
			return nil
		}
	}
	return fmt.Errorf("%s has no restore point, and no file of this cluster. Check url and endpoint, or see -without-bucket", b.URL())
}

// handOver follows the entry with the new token (B3).
func (o *Node) handOver(h *handover) error {
	if h == nil {
		return nil
	}
	if h.store != nil {
		if _, err := claim(o.bucket.ctx, h.store, h.head); err != nil {
			return err
		}
	}
	return markEvicted(o.fs, o.dir, h.store, h.runs)
}
