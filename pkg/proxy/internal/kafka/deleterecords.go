package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *request) deleteRecords(context.Context, *kmsg.DeleteRecordsRequest) (response, error) {
	return nil, errors.ErrUnsupported
}
