package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) offsetCommit(context.Context, *kmsg.OffsetCommitRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
