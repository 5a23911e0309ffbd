// Package kafkatopics serves the calls of Kafka's clients about topics and their settings.
package kafkatopics

import (
	"context"
	"time"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/progress"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface{ Topics() *catalog.Catalog }

// Service handles the calls.
type Service struct {
	Replica       Replica
	Catalog       *catalog.Catalog
	Progress      *progress.Tracker
	Streams       *call.Supervisor
	Errors        call.Errors
	DeclaredTopic func(topic string) (c record.TopicConfig, ok bool)
	Retention     func() *nodev1.Retention
	Clock         func() time.Time
}

// DescribeTopics returns the ids, partition counts and settings of topics. Any node serves it.
func (svc *Service) DescribeTopics(context.Context, *nodev1.DescribeTopicsRequest) (*nodev1.DescribeTopicsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// ChangeTopics creates, grows, configures, trims or deletes topics, each independently.
func (svc *Service) ChangeTopics(context.Context, *nodev1.ChangeTopicsRequest) (*nodev1.ChangeTopicsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}
