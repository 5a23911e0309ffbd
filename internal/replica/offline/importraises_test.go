package offline_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAnImportKeepsTheRaisesOfAnAge(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := start(t, memfs.New(), inFormat(entry.NewestFormat))
		s.create("audit", record.TopicConfig{RetainAge: time.Hour})
		s.produce("audit")
		require.NoError(t, s.UpdateTopic(t.Context(), "audit", record.TopicConfig{RetainAge: 2 * time.Hour}, record.SetsRetainAge))
		before, err := s.Topics().Find("audit")
		require.NoError(t, err)
		require.Len(t, before.AgeRaises.List(), 1)
		after, err := s.reimport().Topics().Find("audit")
		require.NoError(t, err)
		require.Equal(t, before.AgeRaises, after.AgeRaises)
	})
}
