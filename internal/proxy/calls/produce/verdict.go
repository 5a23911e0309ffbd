package produce

import (
	"context"
	"errors"
	"io"

	"github.com/logd-io/logd/pkg/apierr"
)

// verdict is what the end of an append stream says about the batches on it. The node responds to a
// stream in order. So a refusal is about the oldest batch without an acknowledgement, and the
// batches behind it were refused with it.
type verdict int

const (
	outcomeUnknown   verdict = iota // may have been appended
	refusedForNow                   // was not appended; another node may take it, or the same one later
	refusedSequence                 // was not appended under this producer id, epoch and sequence number
	refusedContent                  // was not appended and never will be
	refusedPrincipal                // was not appended: the principal may not produce
)

func verdictOf(err error) verdict {
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, context.Canceled) {
		return outcomeUnknown
	}
	info, ok := apierr.From(err)
	if !ok {
		switch info.Err().(type) { //nolint:errorlint // Err makes a new value
		case apierr.Unauthenticated, apierr.PermissionDenied:
			return refusedPrincipal
		}
		// An error of the transport does not show how far the batch got. Taking it for a refusal could append twice.
		return outcomeUnknown
	}
	if apierr.CanRetry(err) {
		return refusedForNow
	}
	switch info.Reason {
	case apierr.ReasonSequenceGap, apierr.ReasonUnknownProducer, apierr.ReasonFenced:
		return refusedSequence
	case apierr.ReasonInvalid:
		return refusedContent
	}
	return outcomeUnknown
}
