package zk_test

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/testutil/exampletest"
	"github.com/logd-io/logd/internal/testutil/zktest"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

// The source sends the live members of a serverset.
func Example() {
	t := exampletest.New() // a test uses its *testing.T
	defer t.Close()
	server := zktest.New(t)
	server.Set("/logd/member_0000000001", `{"serviceEndpoint": {"host": "a.example", "port": 8400}, "status": "ALIVE"}`)
	server.Set("/logd/member_0000000002", `{"serviceEndpoint": {"host": "b.example", "port": 8400}, "status": "DEAD"}`)

	source, err := zk.New(zk.Config{Servers: []string{server.Addr()}, Path: "/logd"}, zk.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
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
