package clustertest_test

import (
	"testing"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// writeAndRead is the body of a test. The cluster and the client end with the test.
func writeAndRead(t testing.TB) {
	t.Helper()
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
	if got := string(record.GetValue()); got != "hello" {
		t.Errorf("offset %d has %q, want hello", offset, got)
	}
}

// A test starts a cluster, writes a record and reads it back.
func Example() {
	// An example has no testing.T. In your package, write:
	//
	//	func TestWriteAndRead(t *testing.T) { writeAndRead(t) }
	_ = writeAndRead
}
