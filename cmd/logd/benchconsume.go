package main

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// benchRead describes what bench consume reads.
type benchRead struct {
	benchLimit
	topics  []topicName
	from    start
	follow  bool
	timeout time.Duration // limit for finding the first offset
}

// errAllRead ends the readers after the last record that was asked for.
var errAllRead = errors.New("enough")

// consume reads on all connections at the same time, and counts each record in m.
func (r benchRead) consume(ctx context.Context, conns []*client.Client, m *benchStats) {
	ctx, cancel := r.withTimeLimit(ctx)
	defer cancel()
	maxRecords := r.records
	if maxRecords == 0 {
		maxRecords = math.MaxUint64
	}
	var count atomic.Uint64
	runStreams(conns, r.topics, func(topic *client.Topic) {
		err := consume(ctx, topic, r.timeout, r.from, r.follow, 0, func(record *logv1.Record) error {
			if n := count.Add(1); n > maxRecords {
				return errAllRead
			}
			if r.follow {
				m.observe(time.Unix(0, record.GetTimestamp()), len(record.GetValue()), nil)
			} else {
				m.count(len(record.GetValue()))
			}
			if count.Load() >= maxRecords {
				return errAllRead
			}
			return nil
		})
		if err != nil && !errors.Is(err, errAllRead) && ctx.Err() == nil {
			m.observe(time.Now(), 0, err)
		}
		if count.Load() >= maxRecords {
			cancel() // the others may be waiting at the end of the log
		}
	})
}
