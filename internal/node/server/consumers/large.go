package consumers

import (
	"context"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/wire/largerecord"
)

// checkLargeJobs refuses a page with a record for which the caller has no memory.
func checkLargeJobs(ctx context.Context, topic string, page ...dispatch.Job) error {
	limit := call.LargeLimit(ctx)
	for i := range page {
		if err := largerecord.Check(limit, topic, page[i].Offset, len(page[i].Record)); err != nil {
			return err
		}
	}
	return nil
}
