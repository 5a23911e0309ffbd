package dns_test

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/testutil/dnstest"
	"github.com/logd-io/logd/internal/testutil/exampletest"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/dns"
)

// The source sends one node for each address of a name.
func Example() {
	t := exampletest.New() // a test uses its *testing.T
	defer t.Close()
	server := dnstest.New(t)
	server.Set("logd.example.", "192.0.2.2", "192.0.2.1")

	// Without a Resolver, the source asks the system's name servers.
	source, err := dns.New(dns.Config{Name: "logd.example.", Port: 8400, Resolver: server.Resolver()})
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
	// 192.0.2.1:8400
	// 192.0.2.2:8400
	// context canceled
}
