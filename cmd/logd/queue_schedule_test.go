package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAQueuesRateAndCron(t *testing.T) {
	_, user, _ := oneNode(t)
	user.ok("topic create t")
	created := user.ok("queue create -topic t -rate-limit 100 -rate-period 1m -cron-zone Asia/Tokyo q -cron", "30 12 29 2 *")
	require.Regexp(t, `Rate Limit: 100 per 1m\s+Cron: "30 12 29 2 \*" in Asia/Tokyo\s+Next Tick: \d+-02-29T03:30:00Z`, created)
	before := user.ok("queue describe -topic t -format json q")
	require.Regexp(t, `"rate_limit": 100,\s+"rate_period_seconds": 60,\s+"cron": "30 .*\s+"cron_zone": "Asia/Tokyo",\s+"next_tick": "2`, before)
	for _, c := range []struct {
		code                 int
		flag, value, example string
	}{
		{2, "-rate-limit", "100/m", "like 100"}, {2, "-rate-limit", "-1", "like 100"}, {2, "-rate-period", "500us", "like 1m"},
		{1, "-cron", "0 0 31 4 *", "30 2 * * *"}, {1, "-cron-zone", "Tokyo", "Europe/Berlin"},
	} {
		stderr := user.exitsWith(c.code, "queue set -topic t -lease 1h q", c.flag, c.value).stderr
		require.Contains(t, stderr, c.value)
		require.Contains(t, stderr, c.example)
	}
	require.Equal(t, before, user.ok("queue describe -topic t -format json q"))
	require.NotRegexp(t, "Rate|Cron|Tick", user.ok("queue set -topic t -rate-limit 0 -cron= q"))
}

func TestAQueuesUniqueSkipOverlapAndRateBurst(t *testing.T) {
	_, user, _ := oneNode(t)
	user.ok("topic create -keys history t")
	require.Regexp(t, `Unique: true\s+Rate Burst: 3\s+Skip Overlap: true`, user.ok("queue create -topic t -unique -skip-overlap -rate-burst 3 q"))
	require.Regexp(t, `"unique": true,\s+"skip_overlap": true,\s+"rate_burst": 3`, user.ok("queue set -topic t -lease 1m -format json q"))
	require.Contains(t, user.exitsWith(2, "queue set -topic t -rate-burst -1 q").stderr, "like 1")
	require.NotRegexp(t, "Unique|Burst|Overlap", user.ok("queue set -topic t -unique=false -skip-overlap=false -rate-burst 0 q"))
}
