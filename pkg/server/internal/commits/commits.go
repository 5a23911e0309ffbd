// Package commits serves the committed offsets of Kafka's groups.
package commits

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
}

// CommitOffsets creates or moves a group's cursors.
func (svc *Service) CommitOffsets(context.Context, *nodev1.CommitOffsetsRequest) (*nodev1.CommitOffsetsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// FetchOffsets returns a group's committed offsets. It is linearizable.
func (svc *Service) FetchOffsets(context.Context, *nodev1.FetchOffsetsRequest) (*nodev1.FetchOffsetsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// DeleteOffsets deletes some of a group's cursors.
func (svc *Service) DeleteOffsets(context.Context, *nodev1.DeleteOffsetsRequest) (*nodev1.DeleteOffsetsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}

// DeleteGroups deletes empty groups with their cursors.
func (svc *Service) DeleteGroups(context.Context, *nodev1.DeleteGroupsRequest) (*nodev1.DeleteGroupsResponse, error) {
	return nil, apierr.Failed{Why: "it is not served yet"}
}
