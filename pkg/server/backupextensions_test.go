package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/export"
)

func TestAnOlderBackupProgramDropsNoSettingOfFormat4(t *testing.T) {
	r := startTopics(t, backupPolicy)
	require.NoError(t, r.real.CreateTopic(r.ctx, "k", record.TopicConfig{AppendOnly: true}, 0))
	_, err := r.backupClient().PlanBackup(r.ctx, &nodev1.PlanBackupRequest{ExportVersion: export.VersionJobs})
	require.ErrorContains(t, err, `cannot save topic "k", which uses append_only`)
	call(r.backupClient().PlanBackup(r.ctx, &nodev1.PlanBackupRequest{Topic: "default", ExportVersion: export.VersionJobs})).ok(t)
}
