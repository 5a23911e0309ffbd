package dnstest_test

import (
	"errors"
	"fmt"
	"net"

	"github.com/logd-io/logd/internal/testutil/dnstest"
	"github.com/logd-io/logd/internal/testutil/exampletest"
)

// A test gives a name an address, and then removes the name.
func Example() {
	t := exampletest.New() // a test uses its *testing.T
	defer t.Close()
	server := dnstest.New(t)
	resolver := server.Resolver()

	server.Set("logd.example.", "192.0.2.1")
	addrs, err := resolver.LookupNetIP(t.Context(), "ip4", "logd.example.")
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(addrs)

	server.Set("logd.example.")
	_, err = resolver.LookupNetIP(t.Context(), "ip4", "logd.example.")
	var dnsErr *net.DNSError
	fmt.Println("not found:", errors.As(err, &dnsErr) && dnsErr.IsNotFound)
	// Output:
	// [192.0.2.1]
	// not found: true
}
