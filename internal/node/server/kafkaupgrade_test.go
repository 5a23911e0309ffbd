package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestStoredGuardsAreNamedBeforeTheSwitchAndApplyAfterIt(t *testing.T) {
	r := startKafkaReads(t, func(c *replica.Config) { c.FirstFormat = entry.FormatExtended })
	a := r.appendKafka(t, record.TopicConfig{Partitions: 2})
	update := entry.TopicChange{Op: entry.Update, Name: "orders", KafkaSettings: "message.timestamp.before.max.ms=60000\nsegment.ms=5\n"}
	require.NoError(t, r.real.ChangeKafkaTopic(r.ctx, update))
	old := &logv1.Record{Timestamp: 5}
	require.Equal(t, []any{0}, a.send(a.part("orders:1", 0, old)))

	update.KafkaSettings = record.AppendTimeSetting
	require.ErrorAs(t, r.real.ChangeKafkaTopic(r.ctx, update), new(*replica.UpgradeError))
	require.NoError(t, r.real.DeleteTopic(r.ctx, "orders", 0))
	create := &nodev1.ChangeTopicsRequest_Create{Partitions: 2, Settings: []*nodev1.KafkaSettingEdit{{Name: "message.timestamp.type", Value: "LogAppendTime"}}}
	req := &nodev1.ChangeTopicsRequest{Topic: "orders", ValidateOnly: true, Change: &nodev1.ChangeTopicsRequest_Create_{Create: create}}
	refusal := call(r.kafka.ChangeTopics(r.forAlice, req)).ok(t).GetTopic().GetError()
	require.EqualValues(t, kerr.InvalidConfig.Code, refusal.GetCode())
	require.Contains(t, refusal.GetMessage(), "logd operator upgrade")

	req.ValidateOnly = false
	create.Settings = []*nodev1.KafkaSettingEdit{{Name: "message.timestamp.before.max.ms", Value: "60000"}, {Name: "segment.ms", Value: "5"}}
	require.Nil(t, call(r.kafka.ChangeTopics(r.forAlice, req)).ok(t).GetTopic().GetError())
	admin := nodev1.NewNodeClient(r.dial(tlsconf.RoleAdmin, "root"))
	affected := call(admin.Upgrade(r.ctx, &nodev1.UpgradeRequest{DryRun: true})).ok(t).GetAffectedTopics()
	require.Len(t, affected, 1)
	require.Equal(t, "orders", affected[0].GetName())
	require.Equal(t, []string{"message.timestamp.before.max.ms=60000"}, affected[0].GetSettings())

	call(admin.Upgrade(r.ctx, &nodev1.UpgradeRequest{})).ok(t)
	require.Equal(t, []any{kerr.InvalidTimestamp}, a.send(a.part("orders:1", 0, old)))
	require.Empty(t, call(admin.Upgrade(r.ctx, &nodev1.UpgradeRequest{DryRun: true})).ok(t).GetAffectedTopics())
}
