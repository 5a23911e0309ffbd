package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) apiVersions(context.Context, *kmsg.ApiVersionsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
