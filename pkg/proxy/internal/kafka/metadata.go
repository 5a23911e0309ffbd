package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) metadata(context.Context, *kmsg.MetadataRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
