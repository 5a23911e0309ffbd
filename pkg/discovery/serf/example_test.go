package serf_test

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/serf"
)

// fixedGossip is a Gossip whose members never change. A program uses a *membership.Gossip.
type fixedGossip []membership.Member

func (g fixedGossip) Members() []membership.Member { return g }
func (fixedGossip) Changes() <-chan struct{}       { return nil }

// The source sends the storage members that have not left, including failed ones.
func Example() {
	source := serf.New(fixedGossip{
		{ID: "a", RPCAddr: "a.example:8400", Role: membership.RoleStorage, State: membership.Alive},
		{ID: "b", RPCAddr: "b.example:8400", Role: membership.RoleStorage, State: membership.Failed},
		{ID: "c", RPCAddr: "c.example:8400", Role: membership.RoleStorage, State: membership.Left},
	})
	ctx, stop := context.WithCancel(context.Background())
	sets, ended := make(chan []discovery.Node), make(chan error)
	go func() { ended <- source.Run(ctx, sets) }()

	for _, node := range <-sets {
		fmt.Println(node.ID, node.RPCAddr)
	}
	stop()
	fmt.Println(<-ended)
	// Output:
	// a a.example:8400
	// b b.example:8400
	// context canceled
}
