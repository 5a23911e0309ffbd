package entry

import (
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// TopicConfigFields is the stored form of a topic's configuration from format 3 on.
func TopicConfigFields(t *record.TopicConfig, c *row.Codec) {
	row.Int(c, 1, &t.RetainAge)
	row.Int(c, 2, &t.RetainSize)
	c.Bool(3, &t.KeepUnfinished)
	row.Int(c, 4, &t.Keys)
	row.Int(c, 5, &t.TombstoneAge)
	c.Bool(6, &t.AppendOnly)
	row.Int(c, 7, &t.Partitions)
	row.Int(c, 8, &t.CompactionLag)
	row.Int(c, 9, &t.Compression)
}

// QueueConfigFields is the stored form of a queue's configuration from format 3 on.
func QueueConfigFields(q *record.QueueConfig, c *row.Codec) {
	row.Int(c, 1, &q.Lease)
	row.Int(c, 2, &q.MaxAttempts)
	row.Int(c, 3, &q.MaxOpen)
	c.Bool(4, &q.ByKey)
	c.Bool(5, &q.Paused)
	row.Int(c, 6, &q.Backoff)
	row.Int(c, 7, &q.MaxBackoff)
	row.Int(c, 8, &q.MaxBlocked)
	row.Int(c, 9, &q.DeadAge)
	row.Int(c, 10, &q.RateLimit)
	row.Int(c, 11, &q.RatePeriod)
	c.String(12, &q.Cron)
	c.String(13, &q.CronZone)
	c.Bool(14, &q.Unique)
	c.Bool(15, &q.SkipOverlap)
	row.Int(c, 16, &q.RateBurst)
}
