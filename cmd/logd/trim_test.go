package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestTrimDeletesExactlyTheOldestRecords(t *testing.T) {
	c, user, admin := oneNode(t)
	for _, line := range []string{"t a b c", "other x", "t d e"} {
		user.ok("produce -topic " + line)
	}
	user.ok("queue create -topic t q")
	admin.exitsWith(2, "topic trim t")
	require.Contains(t, admin.exitsWith(1, "topic trim -before 6 t").stderr, "outside")
	require.Contains(t, admin.runOnTerminal(1, "topic trim -before 4 t", "no\n"), "deletes 4 records of topic t, before offset 4.\nQueues that have not finished them all: q.")
	_, err := clustertest.Dial(t, c).Topic("t").WithID(99).Trim(t.Context(), 4)
	require.Equal(t, apierr.ReasonTopicNotFound, apierr.ReasonOf(err))

	for _, before := range []string{"2", "2", "1", "1h"} {
		require.Contains(t, admin.ok("topic trim t -before", before), "[2, 5)")
	}
	require.Equal(t, "c\nd\ne\n", user.ok("consume -topic t"))
	require.Len(t, user.jobs("-topic t q"), 3)
	saved := filepath.Join(t.TempDir(), "backup")
	admin.exitsWith(0, "backup -o", saved)
	require.Regexp(t, `other +0 +1 .*\nt +2 +5 `, user.ok("inspect verify", saved))

	require.Contains(t, admin.ok("topic trim -before latest t"), "[5, 5)")
	user.ok("produce -topic t f")
	require.Equal(t, "f\nx\n", user.ok("consume -topic t")+user.ok("consume -topic other"))
}

func TestTopicSetChangesOnlyWhatItNamesAndAsksBeforeALoss(t *testing.T) {
	_, user, admin := oneNode(t)
	require.Contains(t, admin.ok("topic create -retain-size 1GiB -keep-unfinished t"), "1GiB, and all unfinished jobs")
	admin.ok("topic set -retain-age 7d t")
	user.ok("produce -topic t first second")
	require.Contains(t, admin.exitsWith(2, "topic set -retain-size 1GB t").stderr, "GiB")
	require.Contains(t, admin.exitsWith(1, "topic set -retain-size 0 t").stderr, "needs a retain_size")
	require.Contains(t, admin.runOnTerminal(1, "topic set -retain-size 5 t", "no\n"), "A size of 5 B")
	require.Contains(t, admin.runOnTerminal(1, "topic set -keep-unfinished=false t", "no\n"), "unfinished jobs")
	require.Contains(t, admin.ok("topic list"), "7d,1GiB,unfinished")
	require.Contains(t, admin.ok("topic set -retain-age 0 -retain-size 0 -keep-unfinished=false t"), "as the cluster does")
}
