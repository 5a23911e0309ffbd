package zktest_test

import (
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/testutil/exampletest"
	"github.com/logd-io/logd/internal/testutil/zktest"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

// A test checks the znode that a client made, and then cuts the client's connection.
func Example() {
	t := exampletest.New() // a test uses its *testing.T
	defer t.Close()
	server := zktest.New(t)
	conn, err := zk.Dial(t.Context(), zk.Config{Servers: []string{server.Addr()}, Path: "/logd"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			t.Errorf("close the connection: %v", err)
		}
	})

	if _, err := conn.Add(t.Context(), "/logd", zk.MemberPrefix, []byte("hello")); err != nil {
		t.Fatal(err)
	}
	for _, data := range server.Children("/logd") {
		fmt.Println(data)
	}

	server.Cut()
	<-conn.Lost()
	fmt.Println("lost:", errors.Is(conn.Err(), zk.ErrLost))
	// Output:
	// hello
	// lost: true
}
