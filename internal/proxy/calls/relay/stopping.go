package relay

import (
	"fmt"

	"github.com/logd-io/logd/pkg/apierr"
)

// A stopping proxy ends its calls with these errors. They name the proxy, so that nobody looks for the cause at a healthy node.

const stopping = "the proxy (sidecar) is shutting down"

// ErrStopping ends a call that has had no effect. Its reason is DRAINING.
var ErrStopping error = apierr.Draining{Why: stopping + "; connect again, or to another proxy"}

// ErrStoppedUnsent ends a produce that was still held. Its reason is NOT_SENT.
var ErrStoppedUnsent error = apierr.NotSent{Why: stopping + ", and no leader has accepted the request"}

// ErrStoppedInDoubt ends a call that may have had an effect. Its reason is OUTCOME_UNKNOWN.
var ErrStoppedInDoubt = fmt.Errorf("%w; %s", apierr.OutcomeUnknown{}, stopping)
