package topiclist

import (
	"context"
	"time"

	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wire/aclrule"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// explainTimeout limits a call that only improves a message.
const explainTimeout = 2 * time.Second

// ExplainAbsence says why Find has returned nil. A list omits a forbidden topic silently, but the refusal of a read names the
// rule to add.
func ExplainAbsence(ctx context.Context, server logv1.TopicsClient, name string) string {
	const why = "it does not exist, or you have no permission on it"
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	_, err := server.GetOffsets(ctx, &logv1.TopicOffsetsRequest{Topic: name})
	if refusal := status.Convert(err); refusal.Code().String() == "PermissionDenied" {
		return why + "; " + aclrule.Narrow(refusal.Message(), name)
	}
	return why
}
