// Package kafkaread serves the reads of Kafka's clients.
package kafkaread

import (
	"context"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/progress"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface{ Topics() *catalog.Catalog }

// Service handles the calls.
type Service struct {
	Replica  Replica
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
	Errors   call.Errors
	NodeID   string
}

// FetchPartitions reads many partitions, and waits until any of them has records. Any node serves it.
func (svc *Service) FetchPartitions(context.Context, *call.Frame) (*call.Frame, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// ListOffsets finds offsets by the records' own timestamps, or at the ends. It is linearizable.
func (svc *Service) ListOffsets(context.Context, *nodev1.ListOffsetsRequest) (*nodev1.ListOffsetsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}
