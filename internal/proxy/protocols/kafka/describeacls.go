package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// describeACLs responds as a broker without an authorizer does, which tools take for having no ACLs to show or copy.
func (r *request) describeACLs(context.Context, *kmsg.DescribeACLsRequest) (response, error) {
	resp := kmsg.NewPtrDescribeACLsResponse()
	resp.ErrorCode, resp.ErrorMessage = r.outcome(kafkaerr.New(kerr.SecurityDisabled, "logd has no Kafka ACLs; the nodes' access policy applies"), "")
	return resp, nil
}
