package kubernetes_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

const repo = "../.."

// namespaces are those that the page and the test create.
const namespaces = "logd apps store"

func execute(t *testing.T, program string, args ...string) {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	require.NoError(t, err, "%s %q\n%s", program, args, out)
}

// build returns a folder with the programs, and an image of them under the names that the page and the examples use.
func build(t *testing.T) (bin, image string) {
	bin = t.TempDir()
	image = filepath.Join(t.TempDir(), "logd.tar")
	execute(t, "env", "CGO_ENABLED=0", "go", "build", "-buildvcs=false", "-ldflags=-s -w", "-o", bin, repo+"/cmd/...", "./pod")
	execute(t, "cluster/image.sh", image, bin, "[]", "logd:dev", "registry.example.net/logd:v0.7.0")
	return bin, image
}

// startCluster starts a throw-away cluster, and returns its operator's workstation.
func startCluster(t *testing.T, bin, image string, machines int) *workstation {
	dir := filepath.Join(t.TempDir(), "cluster")
	t.Cleanup(func() {
		if _, err := os.Stat(dir); err == nil {
			execute(t, "cluster/down.sh", dir)
		}
	})
	execute(t, "env", "NODES="+strconv.Itoa(machines), "cluster/up.sh", dir, image)
	t.Logf("to look at the cluster: %s/run kubectl get pods -A; after an interrupt, remove it with cluster/down.sh", dir)
	return newWorkstation(t, bin, filepath.Join(dir, "run"))
}

// borrowCluster returns a workstation for an existing cluster.
func borrowCluster(t *testing.T, bin, image, kubeconfig string) *workstation {
	load := os.Getenv("LOGD_TEST_LOAD_IMAGE")
	require.NotEmpty(t, load, "set LOGD_TEST_LOAD_IMAGE to a command that loads an image archive, such as: kind load image-archive")
	require.True(t, filepath.IsAbs(kubeconfig), "LOGD_TEST_KUBECONFIG must be an absolute path")
	require.FileExists(t, kubeconfig) // without it, kubectl would look for another cluster

	// No variable of the caller, such as HELM_KUBECONTEXT or LOGD_ADDR, may lead a command elsewhere.
	w := newWorkstation(t, bin, "env", "-i", "HOME="+os.Getenv("HOME"), "KUBECONFIG="+kubeconfig)
	require.Empty(t, w.run("kubectl get namespace --ignore-not-found -o name "+namespaces), "the test would delete these namespaces")
	execute(t, "sh", "-c", load+` "$0"`, image)
	t.Cleanup(func() { w.run("kubectl delete namespace --ignore-not-found " + namespaces) })
	return w
}
