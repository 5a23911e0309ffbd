package server

import (
	"context"

	"google.golang.org/grpc/credentials"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/limits/membudget"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// accountOf returns the budget of a connection. Nodes and admins have no limit, because they must get through
// especially under load.
func accountOf(memory *membudget.Budget, info credentials.AuthInfo) *membudget.Account {
	peer, _ := info.(peerInfo)
	if id := peer.identity; id.Role == tlsconf.RoleClient || id.Role == tlsconf.RoleProxy {
		return memory.For(string(id.Role) + "/" + id.Name)
	}
	return nil
}

// isEssential returns whether a refusal of the method would make a loaded node look dead.
func isEssential(method string) bool {
	return method == nodev1.Node_WatchCluster_FullMethodName || method == healthv1.Health_Check_FullMethodName
}

// readCost returns the memory of a read with that limit: its records and their encoded copy. A read takes at least one
// batch, which can have 1 MiB.
func readCost(limit int) int { return 2 * max(limit, 1<<20) }

// reserve waits until a stream may read with that limit. free ends the reservation.
func (r *readBuffer) reserve(ctx context.Context, limit int) error {
	r.memory = membudget.From(ctx).Reserve(membudget.Streams)
	return r.memory.Wait(ctx, readCost(limit))
}

// reserveBriefly is reserve for a unary call.
func (r *readBuffer) reserveBriefly(ctx context.Context, limit int) error {
	r.memory = membudget.From(ctx).Reserve(membudget.Responses)
	return r.memory.WaitBriefly(ctx, readCost(limit))
}
