package discoverytest_test

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/pkg/discovery"
)

// oneNode is the smallest source that the suite accepts.
type oneNode struct{ addr string }

// Run sends a new slice, since the receiver owns it, and then blocks until ctx ends.
func (s oneNode) Run(ctx context.Context, up chan<- []discovery.Node) error {
	if err := discovery.Send(ctx, up, []discovery.Node{{RPCAddr: s.addr}}); err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// A source sends its set at once and stops when its context ends. A test runs the suite on it:
//
//	discoverytest.Suite{
//		New:   func(*testing.T) discovery.Source { return oneNode{addr: "a.example:8400"} },
//		First: []discovery.Node{{RPCAddr: "a.example:8400"}},
//	}.Run(t)
func Example() {
	source := oneNode{addr: "a.example:8400"}
	ctx, stop := context.WithCancel(context.Background())
	sets, ended := make(chan []discovery.Node), make(chan error)
	go func() { ended <- source.Run(ctx, sets) }()

	for _, node := range <-sets {
		fmt.Println(node.RPCAddr)
	}
	stop()
	fmt.Println(<-ended)
	// Output:
	// a.example:8400
	// context canceled
}
