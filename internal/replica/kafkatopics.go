package replica

import (
	"context"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// ChangeKafkaTopic commits a change for a Kafka client. The caller has checked it against a confirmed state, since such a
// client may ask for only that check.
func (r *Replica) ChangeKafkaTopic(ctx context.Context, c entry.TopicChange) error {
	c.IsKafka = true
	return r.changeTopic(ctx, c)
}

// AgreedRetain returns the cluster's limits as this node applies them while it leads.
func (r *Replica) AgreedRetain() Retain {
	if r.cfg.AgreedRetain == nil {
		return r.retention.Limits()
	}
	return r.cfg.AgreedRetain()
}
