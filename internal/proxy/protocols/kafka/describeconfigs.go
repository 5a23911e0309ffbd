package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// configEntryBytes is the encoded size of a resource, a setting or a synonym, without its strings.
const configEntryBytes = 16

type configEntry = kmsg.DescribeConfigsResponseResourceConfig

func (r *request) describeConfigs(ctx context.Context, req *kmsg.DescribeConfigsRequest) (response, error) {
	broker := sync.OnceValues(func() ([]*nodev1.KafkaSetting, error) {
		resp, err := r.describeAtLeader(ctx, &nodev1.DescribeTopicsRequest{WithBroker: true})
		if isTopicDenial(err) {
			err = kafkaerr.New(kerr.ClusterAuthorizationFailed, "%s", kafkaerr.Message(err))
		}
		r.showDefaultPartitions(resp.GetBrokerSettings())
		return resp.GetBrokerSettings(), err
	})
	return r.buildWithin(ctx, func(tally *topicTally) (kmsg.Response, error) {
		if err := tally.add(len(req.Resources)*topicItemBytes, 0); err != nil {
			return nil, err
		}
		list := configList{
			topicQuery: topicQuery{request: r, tally: tally, withSettings: true}, req: req, broker: broker,
			resources: make([]kmsg.DescribeConfigsResponseResource, len(req.Resources)), shared: make(map[string][]configEntry),
		}
		return &kmsg.DescribeConfigsResponse{Resources: list.resources}, list.fill(ctx)
	})
}

// configList collects the resources of a response, in the order of the request.
type configList struct {
	topicQuery
	req       *kmsg.DescribeConfigsRequest
	broker    func() ([]*nodev1.KafkaSetting, error)
	resources []kmsg.DescribeConfigsResponseResource
	// shared has each distinct list of settings. Tools describe all topics at once, and most have the same.
	shared map[string][]configEntry
}

func (l *configList) fill(ctx context.Context) error {
	var selectors []*topicSelector
	var indexes []int
	for i, resource := range l.req.Resources {
		var settings []*nodev1.KafkaSetting
		var refusal error
		switch name := resource.ResourceName; {
		case resource.ResourceType == kmsg.ConfigResourceTypeTopic:
			refusal = checkTopicName(name)
			if refusal == nil {
				selectors = append(selectors, &topicSelector{Name: name})
				indexes = append(indexes, i)
				continue
			}
		case resource.ResourceType != kmsg.ConfigResourceTypeBroker:
			refusal = kafkaerr.New(kerr.InvalidRequest, "only topics and the broker have settings, not a %s", resource.ResourceType)
		case name == strconv.Itoa(brokerID):
			settings, refusal = l.broker()
		case name != "": // the empty name asks for what clients have set for all brokers, which is nothing
			refusal = kafkaerr.New(kerr.InvalidRequest, "the only broker is %d, not %.100q", brokerID, name)
		}
		if err := l.set(i, settings, refusal); err != nil {
			return err
		}
	}
	return l.named(ctx, selectors, func(i int, t *topicDescription, refusal error) error {
		return l.set(indexes[i], t.GetSettings(), refusal)
	})
}

// set gives resource i those of its settings that the client has asked for.
func (l *configList) set(i int, settings []*nodev1.KafkaSetting, refusal error) error {
	asked := &l.req.Resources[i]
	code, message := l.outcome(refusal, asked.ResourceName)
	held := 0
	if message != nil {
		held = len(*message)
	}
	size := configEntryBytes + len(asked.ResourceName) + held
	var entries []configEntry
	var key []byte
	for _, s := range settings {
		if len(asked.ConfigNames) > 0 && !slices.Contains(asked.ConfigNames, s.GetName()) {
			continue
		}
		e := configEntry{
			Name: s.GetName(), Value: &s.Value, Source: configSource(s), ConfigType: kmsg.ConfigType(s.GetType()),
			ReadOnly: asked.ResourceType == kmsg.ConfigResourceTypeBroker,
		}
		if l.req.IncludeSynonyms {
			e.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: e.Name, Value: e.Value, Source: e.Source}}
		}
		entries = append(entries, e)
		size += (1 + len(e.ConfigSynonyms)) * (configEntryBytes + len(e.Name) + len(*e.Value))
		key = fmt.Appendln(key, e.Name, *e.Value, s.GetOwn(), e.ReadOnly)
	}
	if _, ok := l.shared[string(key)]; !ok {
		l.shared[string(key)] = entries
		held += len(entries)*topicItemBytes + 2*len(key)
	}
	l.resources[i] = kmsg.DescribeConfigsResponseResource{
		ErrorCode: code, ErrorMessage: message, ResourceType: asked.ResourceType, ResourceName: asked.ResourceName, Configs: l.shared[string(key)],
	}
	return l.tally.add(held, size)
}

func configSource(s *nodev1.KafkaSetting) kmsg.ConfigSource {
	if s.GetOwn() {
		return kmsg.ConfigSourceDynamicTopicConfig
	}
	return kmsg.ConfigSourceDefaultConfig
}
