package jobbatch

import (
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// ErrorMessage converts an error that is or wraps a status to the error of one job.
func ErrorMessage(err error) *logv1.JobError {
	info, _ := apierr.From(err)
	text := strings.ToValidUTF8(info.Message, "?") // a principal's name may be any bytes
	return &logv1.JobError{Code: uint32(info.Code), Message: text, Reason: string(info.Reason), Metadata: info.Metadata}
}

// Err is the inverse of ErrorMessage. It returns nil for nil.
func Err(m *logv1.JobError) error {
	st := status.FromProto(&spb.Status{Code: int32(m.GetCode()), Message: m.GetMessage()})
	if m.GetReason() == "" {
		return st.Err()
	}
	st, err := st.WithDetails(&errdetails.ErrorInfo{Domain: apierr.Domain, Reason: m.GetReason(), Metadata: m.GetMetadata()})
	if err != nil {
		return err
	}
	return st.Err()
}
