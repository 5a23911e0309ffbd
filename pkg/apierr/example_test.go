package apierr_test

import (
	"fmt"

	"github.com/logd-io/logd/pkg/apierr"
)

// A client repeats a produce after an unknown outcome only if a request id makes it idempotent.
func Example() {
	for _, err := range []error{apierr.NotLeader{}, apierr.OutcomeUnknown{}, apierr.TopicNotFound{Topic: "orders"}} { // as calls return them
		fmt.Println(apierr.ReasonOf(err), apierr.CanRetry(err), apierr.CanRetryIdempotent(err))
	}
	// Output:
	// NOT_LEADER true true
	// OUTCOME_UNKNOWN false true
	// TOPIC_NOT_FOUND false false
}
