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
	extent
	topics  []topicName
	from    start
	follow  bool
	timeout time.Duration // limit for finding the first offset
}

// errAllRead ends the readers after the last record that was asked for.
var errAllRead = errors.New("enough")

// consume reads on all connections at the same time, and counts each record in m.
func (r benchRead) consume(ctx context.Context, conns []*client.Client, m *measure) {
	ctx, cancel := r.limited(ctx)
	defer cancel()
	most := r.records
	if most == 0 {
		most = math.MaxUint64
	}
	var count atomic.Uint64
	spreadStreams(conns, r.topics, func(topic *client.Topic) {
		err := consume(ctx, topic, r.timeout, r.from, r.follow, 0, func(record *logv1.Record) error {
			if n := count.Add(1); n > most {
				return errAllRead
			}
			if r.follow {
				m.done(time.Unix(0, record.GetTimestamp()), len(record.GetValue()), nil)
			} else {
				m.count(len(record.GetValue()))
			}
			if count.Load() >= most {
				return errAllRead
			}
			return nil
		})
		if err != nil && !errors.Is(err, errAllRead) && ctx.Err() == nil {
			m.done(time.Now(), 0, err)
		}
		if count.Load() >= most {
			cancel() // the others may be waiting at the end of the log
		}
	})
}
