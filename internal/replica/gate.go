package replica

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// The gate keeps the entries of a newer format out of the log until the cluster has switched to it (I29). Until then,
// members may run an older version, and the operator may go back to one. Nothing else refuses a call for the format.

// UpgradeError refuses a feature that the cluster's format lacks. Nothing was changed.
type UpgradeError struct {
	Feature entry.Extension
	Topic   string
}

func (e *UpgradeError) Error() string {
	return fmt.Sprintf("%s (topic %q) needs format %d, to which this cluster has not switched: upgrade all nodes and proxies, and run logd operator upgrade",
		e.Feature, e.Topic, e.Feature.Format())
}

// lacks reports whether x needs a newer format than the cluster has, as far as this node has applied the log.
func (e *engine) lacks(x entry.Extension) bool { return x != "" && e.topics.Format() < x.Format() }

// gateEntry waits for the migration, and returns an *UpgradeError if the cluster's format has no such entry.
func (e *engine) gateEntry(ctx context.Context, data []byte) error {
	if err := e.awaitMigration(ctx); err != nil || e.topics.Format() >= entry.Format5 {
		return err
	}
	feature, topic, err := gatedFeature(data)
	if err != nil || !e.lacks(feature) {
		return err
	}
	// A follower or a new leader may not have applied the switch yet.
	if _, err := e.readIndex(ctx); err != nil || !e.lacks(feature) {
		return err
	}
	return &UpgradeError{feature, topic}
}

// gatedFeature is entry.ExtensionOf, and also finds a copied tombstone with headers. An older node reads that, and may have
// stored one. But it would keep the headers in an erasure, so the nodes' packs would differ.
func gatedFeature(data []byte) (feature entry.Extension, topic string, err error) {
	feature, topic, err = entry.ExtensionOf(data)
	if err != nil || feature != "" || entry.IsControl(data) {
		return feature, topic, err
	}
	err = entry.Batches(data, func(b *entry.Batch) {
		if b.Copied && record.HasTombstoneHeaders(b.Parts[0].Records) {
			feature = "a tombstone with headers"
			topic = b.Parts[0].Topic
		}
	})
	return feature, topic, err
}

// gateBatch is gateEntry for a batch. It does not wait, and refuses single groups, since the others may be from other clients.
func (e *engine) gateBatch(b *Batch) error {
	if e.topics.Format() >= entry.Format5 {
		return nil
	}
	if !e.isMigrated() {
		return ErrDraining // the old rules would apply the batch; see awaitMigration
	}
	if feature, topic := (&entry.Batch{Marks: b.Marks, Offsets: b.Offsets, Call: b.Call}).Extension(); e.lacks(feature) {
		return &UpgradeError{feature, topic}
	}
	for at, group := range record.Groups(b.Parts) {
		feature, topic := (&entry.Batch{Parts: group}).Extension()
		if !e.lacks(feature) {
			continue
		}
		if _, isLeader := e.Term(); !isLeader || !e.lacks(feature) {
			return ErrDraining // a new leader may be applying the switch right now
		}
		b.Refuse(at, len(group), &UpgradeError{feature, topic})
	}
	return nil
}
