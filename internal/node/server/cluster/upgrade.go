package cluster

import (
	"context"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// maxAffectedTopics keeps a response below the 4 MiB that gRPC's clients accept, even with the longest names.
	maxAffectedTopics = 8000
	// topicsPerStep is how many topics are copied under the catalog's lock at a time.
	topicsPerStep = 1000
)

// Upgrade switches the cluster to the newest format, or only checks that it could and says which topics would notice.
func (m *Members) Upgrade(ctx context.Context, req *nodev1.UpgradeRequest) (*nodev1.UpgradeResponse, error) {
	if err := m.checkLeader(); err != nil {
		return nil, err
	}
	resp := &nodev1.UpgradeResponse{PreviousFormat: uint32(m.Replica.Topics().Format()), Format: replica.Format}
	if !req.GetDryRun() {
		return resp, m.Replica.Upgrade(ctx)
	}
	if err := m.Replica.CheckUpgrade(ctx); err != nil {
		return nil, err
	}
	return resp, m.addAffectedTopics(ctx, resp)
}

// addAffectedTopics lists the topics whose stored settings begin to apply with the switch.
func (m *Members) addAffectedTopics(ctx context.Context, resp *nodev1.UpgradeResponse) error {
	if resp.GetPreviousFormat() != entry.FormatExtended { // no earlier format has Kafka's settings
		return nil
	}
	if _, err := m.Replica.ReadIndex(ctx); err != nil { // a new leader may not have applied the latest changes yet
		return err
	}
	isFirstPartition := func(name string) bool { return record.BaseTopic(name) == name }
	for t, err := range m.Replica.Topics().TopicsAfter("", "", topicsPerStep, isFirstPartition) {
		if err != nil {
			return err
		}
		switch settings := kafkaconf.AppliedFromFormat5(t.KafkaSettings); {
		case settings == nil:
		case len(resp.AffectedTopics) == maxAffectedTopics:
			resp.OmittedTopics++
		default:
			resp.AffectedTopics = append(resp.AffectedTopics, &nodev1.UpgradeResponse_Topic{Name: t.Name, Settings: settings})
		}
	}
	return nil
}
