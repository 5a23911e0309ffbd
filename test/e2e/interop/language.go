package interop

import (
	"embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

//go:embed clients
var clients embed.FS

// Language names a client library.
type Language string

// The libraries, as Debian ships them.
const (
	Java   Language = "java"   // grpc-java on Netty
	Python Language = "python" // grpcio, on gRPC's C core
	Node   Language = "node"   // the module http2, on nghttp2
)

// Languages returns all libraries.
func Languages() []Language { return []Language{Java, Python, Node} }

// command returns the client for addr. It skips the test if the library is not installed.
func (l Language) command(t *testing.T, addr string) *exec.Cmd {
	need := func(packages string, argv ...string) {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Skipf("SKIPPED: install %s: %v\n%s", packages, err, out)
		}
	}
	var cmd *exec.Cmd
	switch l {
	case Java:
		var jars []string
		for name := range strings.FieldsSeq(`grpc-api grpc-context grpc-core grpc-netty guava perfmark-api netty-buffer netty-codec netty-codec-http
			netty-codec-http2 netty-common netty-handler netty-handler-proxy netty-resolver netty-transport jctools-core`) {
			jars = append(jars, "/usr/share/java/"+name+".jar")
		}
		need("default-jdk-headless", "sh", "-c", "command -v javac")
		need("libgrpc-java libguava-java libnetty-java libperfmark-java", append([]string{"ls"}, jars...)...)
		cmd = exec.Command("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", strings.Join(jars, ":"), "Client.java", addr)
	case Python:
		const python = "/usr/bin/python3" // the one that finds Debian's packages
		need("python3-grpcio", python, "-c", "import grpc")
		cmd = exec.Command(python, "client.py", addr)
	case Node:
		need("nodejs", "node", "--version")
		cmd = exec.Command("node", "client.js", addr)
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, clients))
	cmd.Dir = filepath.Join(dir, "clients")
	return cmd
}
