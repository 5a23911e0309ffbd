package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) offsetDelete(context.Context, *kmsg.OffsetDeleteRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
