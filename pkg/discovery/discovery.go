package discovery

import (
	"cmp"
	"context"
	"slices"
)

// Node is a storage node as a source describes it.
type Node struct {
	// ID is empty if the source knows only an address. The node is then asked for its id.
	ID string
	// RPCAddr is the host:port of the node's RPC listener.
	RPCAddr string
}

// Source finds storage nodes in one way.
type Source interface {
	// Run sends the set of nodes on the channel: at once if the set is known, and whenever it changes. A set that was
	// sent belongs to the receiver. Run blocks until ctx ends and then returns
	// context.Cause(ctx). Any other error means that the source has ended for good.
	Run(ctx context.Context, up chan<- []Node) error
}

// Set sorts nodes by address and id, and drops duplicates and nodes without an address. It works
// in place and returns the shortened slice.
func Set(nodes []Node) []Node {
	nodes = slices.DeleteFunc(nodes, func(n Node) bool { return n.RPCAddr == "" })
	slices.SortFunc(nodes, func(a, b Node) int {
		return cmp.Or(cmp.Compare(a.RPCAddr, b.RPCAddr), cmp.Compare(a.ID, b.ID))
	})
	return slices.Compact(nodes)
}

// Send sends the set on the channel. If ctx ends first, it returns context.Cause(ctx).
func Send(ctx context.Context, up chan<- []Node, set []Node) error {
	select {
	case up <- set:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
