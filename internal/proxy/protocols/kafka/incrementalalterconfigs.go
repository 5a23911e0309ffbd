package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// maxConfigEdits bounds the settings of one topic in a request. Kafka has fewer.
const maxConfigEdits = 100

type (
	configOperation = kmsg.IncrementalAlterConfigsRequestResourceConfig
	configOutcome   = kmsg.IncrementalAlterConfigsResponseResource
)

func (r *request) incrementalAlterConfigs(ctx context.Context, req *kmsg.IncrementalAlterConfigsRequest) (response, error) {
	if err := r.reserveTopicChanges(ctx, len(req.Resources), topicChangeBytes); err != nil {
		return nil, err
	}
	resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
	resp.Resources = r.configureTopics(ctx, req, false)
	return resp, nil
}

// configureTopics edits the pairs of topics. replace removes their other pairs.
func (r *request) configureTopics(ctx context.Context, req *kmsg.IncrementalAlterConfigsRequest, replace bool) []configOutcome {
	keyOf := func(c kmsg.IncrementalAlterConfigsRequestResource) configResource {
		return configResource{c.ResourceType, c.ResourceName}
	}
	resources, repeated := distinctTopicItems(req.Resources, keyOf)
	changes := make([]topicChange, len(resources))
	for i, resource := range resources {
		key := keyOf(resource)
		edits, err := configEdits(resource.Configs)
		configure := &nodev1.ChangeTopicsRequest_Configure_{Configure: &nodev1.ChangeTopicsRequest_Configure{Edits: edits, Replace: replace}}
		changes[i] = topicChange{
			req: &nodev1.ChangeTopicsRequest{Topic: key.name, ValidateOnly: req.ValidateOnly, Change: configure},
			err: cmp.Or(repeated[key], key.checkAlterable(), err),
		}
	}
	r.changeTopics(ctx, changes)

	outcomes := make([]configOutcome, len(resources))
	for i, resource := range resources {
		code, message := r.outcome(changes[i].err, resource.ResourceName)
		outcomes[i] = configOutcome{ErrorCode: code, ErrorMessage: message, ResourceType: resource.ResourceType, ResourceName: resource.ResourceName}
	}
	return outcomes
}

// configResource is something that has settings.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

func (c configResource) checkAlterable() error {
	if c.kind != kmsg.ConfigResourceTypeTopic {
		return kafkaerr.New(kerr.InvalidRequest, "only a topic's settings can be altered, not those of a %s; change the nodes' configuration", c.kind)
	}
	return checkTopicName(c.name)
}

func checkConfigCount(n int) error {
	if n > maxConfigEdits {
		return kafkaerr.New(kerr.InvalidConfig, "%d settings exceed the limit of %d for a topic", n, maxConfigEdits)
	}
	return nil
}

func configEdits(operations []configOperation) (edits []*nodev1.KafkaSettingEdit, _ error) {
	if err := checkConfigCount(len(operations)); err != nil {
		return nil, err
	}
	for i, c := range operations {
		var value string
		switch {
		case slices.ContainsFunc(operations[:i], func(earlier configOperation) bool { return earlier.Name == c.Name }):
			return nil, kafkaerr.New(kerr.InvalidRequest, "the request names %.100q more than once", c.Name)
		case c.Op == kmsg.IncrementalAlterConfigOpDelete:
		case c.Value == nil:
			return nil, kafkaerr.New(kerr.InvalidRequest, "%.100q is null; give a value, or delete it", c.Name)
		default:
			value = *c.Value
		}
		edit, err := configEdit(c.Op, c.Name, value)
		if err != nil {
			return nil, err
		}
		edits = append(edits, edit)
	}
	return edits, nil
}

// configEdit makes an edit fit a message to the leader, which checks its meaning. No valid name or value has a question mark.
func configEdit(op kmsg.IncrementalAlterConfigOp, name, value string) (*nodev1.KafkaSettingEdit, error) {
	if size := len(name) + len(value); size > record.MaxKafkaSettings {
		return nil, kafkaerr.New(kerr.InvalidConfig, "%.100q has %d bytes, but all settings of a topic may have only %d", name, size, record.MaxKafkaSettings)
	}
	return &nodev1.KafkaSettingEdit{Op: int32(op), Name: strings.ToValidUTF8(name, "?"), Value: strings.ToValidUTF8(value, "?")}, nil
}
