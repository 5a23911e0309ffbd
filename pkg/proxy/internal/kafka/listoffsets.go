package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) listOffsets(context.Context, *kmsg.ListOffsetsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
