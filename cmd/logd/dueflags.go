package main

import (
	"context"
	"flag"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// dueFlags holds -delay and -priority, which say when queues deliver the records of a write.
type dueFlags struct{ recordjson.Due }

func (f *dueFlags) bind(fs *flag.FlagSet) {
	fs.Func("delay", "`duration` like 1h or 7d, or a time like 2006-01-02T15:04:05Z, until which queues hold the records back.\nAt most 366d; needs -topic. Default: none", func(s string) (err error) {
		if f.Priority != 0 {
			return recordjson.ErrDueAndPriority
		}
		f.Due, err = recordjson.ParseDue(s, time.Now())
		return err
	})
	fs.Func("priority", "`number` from 1, the most urgent, to 9. Queues deliver the records before those without one.\nNeeds -topic. Default: none", func(s string) (err error) {
		if f.IsSet && f.Priority == 0 {
			return recordjson.ErrDueAndPriority
		}
		f.Due, err = recordjson.ParsePriority(s)
		return err
	})
}

// appendKey is Client.AppendKeysWith for one part, whose records get the flags' due time or priority.
func (f *dueFlags) appendKey(ctx context.Context, c *client.Client, requestID string, part *logv1.KeyRecords) ([]client.Location, error) {
	if !f.IsSet {
		return c.AppendKeysWith(ctx, requestID, "", part)
	}
	if n := len(part.GetRecords()); n > record.MaxParts {
		return nil, cli.Usagef("-delay and -priority take at most %d values, not %d", record.MaxParts, n)
	}
	var jobs []*logv1.NewJob
	for _, r := range part.GetRecords() {
		r.Key = part.GetKey()
		jobs = append(jobs, recordjson.Line{Record: r, Due: f.Due}.Job(part.GetTopic()))
	}
	jobs[0].Condition = part.GetCondition() // it decides for all, since they are one group
	added, err := c.AddJobs(ctx, requestID, "", jobs...)
	if err != nil {
		return nil, err
	}
	last := added[len(added)-1]
	return []client.Location{{Partition: last.Partition, Offset: last.Offset}}, nil
}
