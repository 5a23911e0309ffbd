package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) offsetFetch(context.Context, *kmsg.OffsetFetchRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
