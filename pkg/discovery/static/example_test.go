package static_test

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/static"
)

// The source sends its list once, sorted and without duplicates. It does not look host names up.
func Example() {
	source, err := static.New([]string{"b.example:8400", "a.example:8400", "b.example:8400"})
	if err != nil {
		fmt.Println(err)
		return
	}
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
	// b.example:8400
	// context canceled
}
