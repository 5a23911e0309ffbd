package scan

import (
	"errors"

	"github.com/logd-io/logd/pkg/apierr"
)

// AsPartitioned returns the refusal of a bare name, if err is one.
func AsPartitioned(err error) (apierr.Partitioned, bool) {
	info, _ := apierr.From(err)
	return errors.AsType[apierr.Partitioned](info.Err())
}

// HasOffsets reports whether q makes sense for only one partition.
func (q *Query) HasOffsets() bool {
	return q.From.Exact || q.Clean != nil || q.Until != nil && q.Until.Exact
}
