package machine

import (
	"testing"
	"time"

	gocron "github.com/netresearch/go-cron"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/cron"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAMigratedCronExpressionHasTheTicksOfFormat4(t *testing.T) {
	ofFormat4 := gocron.MustNewParser(gocron.Minute | gocron.Hour | gocron.Dom | gocron.Month | gocron.Dow | gocron.Extended | gocron.DowOrDom)
	for _, day := range []string{"*", "?", "*/1", "*/2", "?/3", "*/10,5", "5,*/10", "1,*", "15", "L", "1-31"} {
		for _, weekday := range []string{"*", "*/1", "*/2", "*/3,1", "mon,*", "MON", "tue#2", "1-5"} {
			expression := "0 0 " + day + " * " + weekday
			old, err := ofFormat4.Parse("TZ=UTC " + expression)
			require.NoError(t, err, expression)
			migrated, err := cron.Parse(withSameTicks(expression), time.UTC)
			require.NoError(t, err, expression)
			at := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
			for range 50 {
				require.Equal(t, old.Next(at).Unix(), migrated.Next(at).Unix(), "%s after %v", expression, at)
				at = old.Next(at)
			}
		}
	}
	for _, unchanged := range []string{"", "@daily", "@every 10s", "*/5  * * * *", "0 0 */2 * *"} {
		require.Equal(t, unchanged, withSameTicks(unchanged))
	}
}

// The entry of a switch to format 5 is in old logs, and must keep its result.
func TestOnlyAMigrationRewritesCronExpressions(t *testing.T) {
	for format, want := range map[int]string{entry.Format5: "0 0 */2 * mon", entry.Format6: "0 0 1-31/2 * mon"} {
		d := newForPartitions(t)
		require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "orders"}))
		queue := record.Consumer{Topic: "orders", Name: "q", Queue: true}
		config := record.DefaultQueueConfig()
		config.Cron = "0 0 */2 * mon"
		d.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Ensure, Progress: entry.Progress{Consumer: queue, QueueConfig: config}, Fields: record.SetsCron}))
		d.apply(entry.SetFormat(format, highLimits))
		d.apply(entry.SetFormat(entry.Format6, highLimits))
		require.Equal(t, want, d.Consumer(queue).Cron)
	}
}
