package k8s_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// page returns docs/ops/kubernetes.md, whose commands are in blocks marked "sh" and the tool that they are for.
func page(t *testing.T) string {
	t.Helper()
	return fileText(t, filepath.Join(repo, "docs/ops/kubernetes.md"))
}

func fileText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text)
}

// TestThePagesCommands runs the commands of docs/ops/kubernetes.md in order, as an operator would. The logd commands
// run unchanged. kubectl and helm are stand-ins that read the same files as the real tools, which test/kubernetes runs.
//
//docs:run docs/ops/kubernetes.md kubernetes, helm, kustomize, cert-manager
func TestThePagesCommands(t *testing.T) {
	needsCluster := regexp.MustCompile(`^logd (operator|produce|consume|leave|keyring) `)
	for _, tool := range []string{"helm", "kustomize"} {
		o := newOperatorShell(t)
		for _, line := range pageCommands(t, "kubernetes", tool, "cert-manager") {
			if needsCluster.MatchString(line) {
				_, _, err := programs.Check(strings.Fields(line))
				require.NoError(t, err)
				continue
			}
			o.run(t, strings.TrimSuffix(line, " && sleep 120"))
		}
		for _, name := range []string{"logd/logd-tls/logd-4-key.pem", "logd/.applied/statefulset/logd", "storage/.applied/certificate/logd-2", "apps/.applied/job/export"} {
			require.FileExists(t, filepath.Join(o.cluster, name))
		}
	}
}

// The stand-ins refuse wrong commands.
func TestTheStandInsRefuseWrongCommands(t *testing.T) {
	o := newOperatorShell(t)
	o.createSecrets(t)
	o.run(t, "kubectl apply -k deploy/k8s/overlays/production")
	for _, line := range []string{
		"kubectl -n nowhere create secret generic x --from-file=cluster/gossip.key",
		"kubectl create secret generic x --from-literal=a=b",
		"kubectl create secret generic x --from-file=no-such-file",
		"kubectl apply -k deploy/k8s/sidecar", // its Secret is missing
		"kubectl apply -k deploy/k8s",
		"kubectl rollout status statefulset/logd",
		"kubectl taint nodes --all",
		"kubectl -n logd port-forward deployment/logd-gateway 8412:8402",
		"kubectl -n logd exec deployment/logd-gateway -- logproxy states",
		"helm install logd deploy/helm/logd -n logd --set nodes.replicas=2",
		"helm install logd deploy/k8s -n logd",
		"helm test other -n logd",
	} {
		cmd := o.command(line)
		require.Error(t, cmd.Run(), line)
	}
}

// pageCommands returns the page's commands in the blocks with one of the markers, one per line.
func pageCommands(t *testing.T, markers ...string) (lines []string) {
	t.Helper()
	parts := strings.Split("\n"+page(t), "\n```")
	require.Equal(t, 1, len(parts)%2, "a code fence is not closed")
	for i := 1; i < len(parts); i += 2 {
		info, body, _ := strings.Cut(parts[i], "\n")
		if marker, ok := strings.CutPrefix(info, "sh "); ok && slices.Contains(markers, marker) {
			lines = append(lines, strings.Split(strings.ReplaceAll(body, " &&\n", "\n"), "\n")...)
		}
	}
	return lines
}

// An operatorShell is the shell environment for an operator's commands: a working folder that contains deploy/, and a
// PATH with the programs and the stand-ins.
type operatorShell struct{ dir, cluster, path, root string }

func newOperatorShell(t *testing.T) *operatorShell {
	t.Helper()
	root, err := filepath.Abs(repo)
	require.NoError(t, err)
	dir := t.TempDir()
	o := &operatorShell{dir: filepath.Join(dir, "desk"), cluster: filepath.Join(dir, "cluster"), root: root}
	tools := filepath.Join(dir, "tools")
	for _, d := range []string{o.dir, tools, filepath.Join(o.cluster, "default")} {
		require.NoError(t, os.MkdirAll(d, 0o700))
	}
	require.NoError(t, os.CopyFS(filepath.Join(o.dir, "deploy"), os.DirFS(filepath.Join(root, "deploy"))))
	require.NoError(t, os.WriteFile(filepath.Join(o.dir, "bucket.yaml"), []byte(yamlBlock(t, page(t), "bucket")), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(o.dir, "credentials"), []byte(bucketCredentials), 0o600))
	self, err := os.Executable()
	require.NoError(t, err)
	for _, tool := range []string{"kubectl", "helm"} {
		require.NoError(t, os.Symlink(self, filepath.Join(tools, tool)))
	}
	o.path = programs.Dir() + ":" + tools + ":/usr/bin:/bin"
	return o
}

func (o *operatorShell) command(line string) *exec.Cmd {
	cmd := exec.Command("/bin/sh", "-ec", line)
	cmd.Dir = o.dir
	cmd.Env = []string{"PATH=" + o.path, "CLUSTER=" + o.cluster, "PROGRAMS=" + programs.Dir(), "REPO=" + o.root, "HOME=" + o.dir}
	return cmd
}

func (o *operatorShell) run(t *testing.T, line string) {
	t.Helper()
	out, err := o.command(line).CombinedOutput()
	require.NoError(t, err, "%s\n%s", line, out)
}

// createSecrets runs the page's commands that make the first certificates and Secrets.
func (o *operatorShell) createSecrets(t *testing.T) {
	t.Helper()
	makesThem := regexp.MustCompile(`^logd tls cert|secrets -(create-namespace|app)|^kubectl .*create `)
	for _, line := range pageCommands(t, "kubernetes", "kustomize") {
		if makesThem.MatchString(line) {
			o.run(t, line)
		}
	}
}

// secrets returns the Secrets that the page's commands made in a namespace.
func (o *operatorShell) secrets(t *testing.T, namespace string) secrets {
	t.Helper()
	all := secrets{}
	names, err := os.ReadDir(filepath.Join(o.cluster, namespace))
	require.NoError(t, err)
	for _, name := range names {
		if strings.HasPrefix(name.Name(), ".") {
			continue
		}
		all[name.Name()] = map[string][]byte{}
		keys, err := os.ReadDir(filepath.Join(o.cluster, namespace, name.Name()))
		require.NoError(t, err)
		for _, key := range keys {
			data, err := os.ReadFile(filepath.Join(o.cluster, namespace, name.Name(), key.Name()))
			require.NoError(t, err)
			all[name.Name()][key.Name()] = data
		}
	}
	return all
}

// The page's links lead to files that exist.
func TestThePagesLinks(t *testing.T) {
	links := regexp.MustCompile(`\]\(([^)#]+)`).FindAllStringSubmatch(page(t), -1)
	require.NotEmpty(t, links)
	for _, m := range links {
		_, err := os.Stat(filepath.Join(repo, "docs/ops", m[1]))
		require.NoError(t, err)
	}
	for _, dir := range []string{"base", "sidecar", "job", "overlays/dev", "overlays/production", "overlays/cert-manager", "overlays/monitoring", "overlays/bucket", "restore"} {
		require.Contains(t, page(t), "`"+dir)
	}
}
