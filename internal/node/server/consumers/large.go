package consumers

import (
	"context"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/wire/largerecord"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// largeLimit returns the size of the largest record that the caller accepts, or 0 for any. A proxy must have reserved the
// memory. A client has its own limit, which gRPC checks.
func largeLimit(ctx context.Context) int {
	if call.CallerOf(ctx).Identity.Role != tlsconf.RoleProxy {
		return 0
	}
	return largerecord.Limit(ctx)
}

// checkLargeJobs refuses a page with a record for which the caller has no memory.
func checkLargeJobs(ctx context.Context, topic string, page ...dispatch.Job) error {
	limit := largeLimit(ctx)
	for i := range page {
		if err := largerecord.Check(limit, topic, page[i].Offset, len(page[i].Record)); err != nil {
			return err
		}
	}
	return nil
}
