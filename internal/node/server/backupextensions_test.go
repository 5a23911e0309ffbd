package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAnOlderBackupProgramDropsNoSettingOfFormat4(t *testing.T) {
	r := startTopics(t, backupPolicy)
	require.NoError(t, r.real.CreateTopic(r.ctx, "k", record.TopicConfig{AppendOnly: true}, 0))
	_, err := r.backupClient().PlanBackup(r.ctx, &nodev1.PlanBackupRequest{ExportVersion: export.VersionJobs})
	require.ErrorContains(t, err, `cannot save topic "k", which uses append_only`)
	call(r.backupClient().PlanBackup(r.ctx, &nodev1.PlanBackupRequest{Topic: "default", ExportVersion: export.VersionJobs})).ok(t)
}
