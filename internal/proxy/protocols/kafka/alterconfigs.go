package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// alterConfigs replaces the pairs of topics.
func (r *request) alterConfigs(ctx context.Context, req *kmsg.AlterConfigsRequest) (response, error) {
	if err := r.reserveTopicChanges(ctx, len(req.Resources), topicChangeBytes); err != nil {
		return nil, err
	}
	edits := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: req.ValidateOnly}
	for _, given := range req.Resources {
		resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: given.ResourceType, ResourceName: given.ResourceName}
		for _, c := range given.Configs {
			resource.Configs = append(resource.Configs, configOperation{Op: kmsg.IncrementalAlterConfigOpSet, Name: c.Name, Value: c.Value})
		}
		edits.Resources = append(edits.Resources, resource)
	}
	resp := kmsg.NewPtrAlterConfigsResponse()
	for _, outcome := range r.configureTopics(ctx, edits, true) {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(outcome))
	}
	return resp, nil
}
