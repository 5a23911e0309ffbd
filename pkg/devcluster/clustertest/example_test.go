package clustertest_test

import (
	"fmt"

	"github.com/logd-io/logd/internal/testutil/exampletest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// A test starts a cluster, writes a record and reads it back. The cluster and the client end with
// the test.
func Example() {
	t := exampletest.New() // a test uses its *testing.T
	defer t.Close()
	cluster := clustertest.Start(t)
	log := clustertest.Dial(t, cluster)

	offset, err := log.Produce(t.Context(), &logv1.Record{Value: []byte("hello")})
	if err != nil {
		t.Fatal(err)
	}
	record, err := log.Read(t.Context(), offset)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Println(string(record.GetValue()))
	// Output: hello
}
