package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const debianPython = "/usr/bin/python3" // it finds the package python3-grpcio

// A stubUser runs the manual's gRPC programs in Python, with stubs made from the .proto files.
type stubUser struct{ httpUser }

// newStubUser generates the stubs, and prepares a cluster without starting it.
func newStubUser(t *testing.T) stubUser {
	const plugin = "/usr/bin/grpc_python_plugin"
	for _, argv := range [][]string{{debianPython, "-c", "import grpc, google.protobuf"}, {"protoc", "--version"}, {"test", "-x", plugin}} {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Skipf("SKIPPED: %q: %v\n%s", argv, err, out)
		}
	}
	u := stubUser{httpUser{t, prepare(t, nil), t.TempDir()}}
	u.run("protoc", "-I", filepath.Join(u.root(), "pkg", "api"), "--python_out=.", "--grpc_python_out=.", "--plugin=protoc-gen-grpc_python="+plugin,
		"log/v1/log.proto", "log/v1/topics.proto", "log/v1/consumers.proto", "log/v1/handler.proto")
	return u
}

// startExample runs a program of examples/hello until the test ends, with the address actual in place of shown.
func (u stubUser) startExample(name, shown, actual string) {
	program := testutil.ReadFile(u.T, filepath.Join(repo, "examples", "hello", name))
	require.Contains(u, program, shown)
	require.NoError(u, os.WriteFile(filepath.Join(u.dir, name), []byte(strings.ReplaceAll(program, shown, actual)), 0o600))
	u.start(name+".out", []string{debianPython, name})
}

// awaitCommit waits until a program has printed the lines, and the topic's cursor is at next.
func (u stubUser) awaitCommit(name, topic string, next uint64, lines ...string) {
	topics := logv1.NewTopicsClient(u.w.naive())
	u.w.until(name+" prints and commits", func() error {
		listed, err := topics.ListCursors(u.w.ctx, &logv1.ListConsumersRequest{Topic: topic})
		if err != nil {
			return err
		}
		printed := strings.Split(strings.TrimSpace(testutil.ReadFile(u.T, filepath.Join(u.dir, name+".out"))), "\n")
		printed = slices.Compact(printed) // an election may repeat a record
		if !slices.Equal(printed, lines) || len(listed.GetCursors()) != 1 || listed.GetCursors()[0].GetNext() != next {
			return fmt.Errorf("it has printed %q, and the cursors are %v", printed, listed)
		}
		return nil
	})
}

func (u stubUser) order(value string) {
	request := &logv1.TopicProduceRequest{Topic: "orders", Record: &logv1.Record{Value: []byte(value)}}
	_, err := logv1.NewTopicsClient(u.w.naive()).Produce(u.w.ctx, request)
	require.NoError(u, err)
}

func TestSystemPythonHello(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	u := newStubUser(t)
	u.w.up()
	u.startExample("hello.py", "localhost:8410", u.w.proxy.Addr)
	u.awaitCommit("hello.py", "greetings", 1, "0 b'hello'")
}

// The indexer continues after a crash of the proxy, and after a rewind.
func TestSystemPythonIndexer(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	u := newStubUser(t)
	u.w.up()
	u.startExample("indexer.py", "localhost:8410", u.w.proxy.Addr)
	u.order("a")
	u.awaitCommit("indexer.py", "orders", 1, "a")

	require.NoError(t, u.w.proxy.Kill())
	u.w.up()
	u.order("b")
	u.awaitCommit("indexer.py", "orders", 2, "a", "b")

	_, err := logv1.NewTopicsClient(u.w.naive()).RewindCursor(u.w.ctx, &logv1.RewindCursorRequest{Topic: "orders", Cursor: "indexer"})
	require.NoError(t, err)
	u.awaitCommit("indexer.py", "orders", 2, "a", "b", "a", "b")
}

// The handler's reply is appended, and the order that it refuses becomes a dead letter.
func TestSystemPythonHandler(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	u := newStubUser(t)
	addr := testutil.UnusedAddr(t)
	u.w.proxy.Env = append(u.w.proxy.Env,
		"LOGPROXY_DELIVER_BILLING_TOPIC=orders", "LOGPROXY_DELIVER_BILLING_URL=grpc://"+addr, "LOGPROXY_DELIVER_BILLING_REPLY_TOPIC=invoices")
	u.w.up()
	u.startExample("handler.py", "127.0.0.1:50051", addr)
	u.order("")
	u.order("tea")

	topics := logv1.NewTopicsClient(u.w.naive())
	for topic, want := range map[string]string{"invoices": "invoice for tea", "orders.dead": ""} {
		u.w.until(topic+" has a record", func() error {
			found, err := topics.Consume(u.w.ctx, &logv1.TopicConsumeRequest{Topic: topic})
			if err == nil {
				require.Equal(t, want, string(found.GetRecord().GetValue()))
			}
			return err
		})
	}
}
