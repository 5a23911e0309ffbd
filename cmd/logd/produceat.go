package main

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/syntax"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

// produceAt adds all lines of the input to part.Records, and appends them as one batch. The caller has set the part's
// expected offset.
func produceAt(ctx context.Context, c *client.Client, part *logv1.TopicRecords, read lineReader, key []byte, timeout time.Duration) (client.Acked, error) {
	size := 0
	err := sendLines(ctx, read, key, func(_ context.Context, r *logv1.Record) error {
		if size += proto.Size(r) + record.Overhead; size > record.MaxProduceBatch {
			return fmt.Errorf("record %d does not fit: with -expected-offset, all records are one batch of at most %s", len(part.Records)+1, syntax.CompactSize(record.MaxProduceBatch))
		}
		part.Records = append(part.Records, r)
		return nil
	})
	n := uint64(len(part.Records))
	if err != nil || n == 0 {
		return client.Acked{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	offsets, err := c.ProduceBatch(ctx, "", part)
	if err != nil {
		return client.Acked{Sent: n}, err
	}
	return client.Acked{Sent: n, Acked: n, First: offsets[0], Last: offsets[0] + n - 1}, nil
}
