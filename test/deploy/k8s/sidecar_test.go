package k8s_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"helm.sh/helm/v4/pkg/chart/common"
	chartutil "helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// yamlBlock returns the document's YAML block with that marker.
func yamlBlock(t *testing.T, document, marker string) string {
	t.Helper()
	_, block, ok := strings.Cut(document, "\n```yaml "+marker+"\n")
	require.True(t, ok, marker)
	block, _, _ = strings.Cut(block, "```")
	return block
}

// userFolder returns a new folder with the files.
func userFolder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

// userKustomization renders a kustomization over a user's workloads. There is one called shop of each kind, and a
// Deployment called other, which asks for no sidecar.
func userKustomization(t *testing.T, kustomization string) rendering {
	t.Helper()
	const spec = `{template: {metadata: {labels: {app: shop}}, spec: {securityContext: {fsGroup: 7},
  initContainers: [{name: migrate, image: shop}], containers: [{name: shop, image: shop}], volumes: [{name: tmp, emptyDir: {}}]}}}`
	workloads := "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: other}\nspec: " + spec
	for _, w := range [][]any{
		{"apps", "Deployment", spec},
		{"apps", "StatefulSet", spec},
		{"apps", "DaemonSet", spec},
		{"batch", "Job", spec},
		{"batch", "CronJob", "{jobTemplate: {spec: " + spec + "}}"},
	} {
		workloads += fmt.Sprintf("\n---\napiVersion: %s/v1\nkind: %s\nmetadata: {name: shop, labels: {logd.io/sidecar: 'true'}}\nspec: %s", w...)
	}
	dir := userFolder(t, map[string]string{"kustomization.yaml": kustomization, "deployment.yaml": workloads})
	require.NoError(t, os.CopyFS(filepath.Join(dir, "deploy/k8s"), os.DirFS(manifests)))
	text, err := kustomize(dir)
	require.NoError(t, err)
	return rendering{objects: decode(t, text)}
}

func TestTheComponentsAddASidecarToEveryKindOfWorkload(t *testing.T) {
	lines := yamlBlock(t, page(t), "kustomization")
	for component, hasGossip := range map[string]bool{"components/sidecar": true, "components/sidecar-dns": false} {
		r := userKustomization(t, strings.Replace(lines, "components/sidecar", component, 1))
		got := objectNamed[*appsv1.Deployment](t, r, "shop").Spec.Template
		require.Equal(t, got, objectNamed[*appsv1.StatefulSet](t, r, "shop").Spec.Template)
		require.Equal(t, got, objectNamed[*appsv1.DaemonSet](t, r, "shop").Spec.Template)
		require.Equal(t, got, objectNamed[*batchv1.Job](t, r, "shop").Spec.Template)
		require.Equal(t, got, objectNamed[*batchv1.CronJob](t, r, "shop").Spec.JobTemplate.Spec.Template)

		p, sidecar := pod{spec: got.Spec}, got.Spec.InitContainers[0]
		require.Equal(t, "registry.example.net/logd:v0.7.0", sidecar.Image, "the sidecar starts before other init containers")
		require.Zero(t, *sidecar.SecurityContext.RunAsGroup, "without fsGroup, only group 0 can read the keys")
		require.Equal(t, hasGossip, p.load(t, sidecar).proxy.HasGossip())
		_, hasKey := p.files(t, sidecar, manualSecrets(t, rendered(t, "sidecar")))["/etc/logproxy/secret/gossip.key"]
		require.Equal(t, hasGossip, hasKey)

		got.Spec.InitContainers, got.Spec.Volumes = got.Spec.InitContainers[1:], got.Spec.Volumes[2:]
		require.Equal(t, objectNamed[*appsv1.Deployment](t, r, "other").Spec.Template.Spec, got.Spec, "nothing else changes")
	}
}

func TestThePagesPatchChangesTheSidecar(t *testing.T) {
	r := userKustomization(t, yamlBlock(t, page(t), "kustomization")+yamlBlock(t, page(t), "patch"))
	p := pod{spec: objectNamed[*appsv1.Deployment](t, r, "shop").Spec.Template.Spec}
	require.Equal(t, "orders", p.load(t, p.agent(t)).proxy.Listener.Topic)
	require.Equal(t, &corev1.SecretVolumeSource{SecretName: "shop-logproxy", DefaultMode: new(int32(0o440))}, p.spec.Volumes[0].Secret)
	require.Len(t, p.agent(t).Ports, 3)
}

// userChart renders the pod of a chart that uses the library chart as the page shows.
func userChart(t *testing.T, values string) (pod, error) {
	t.Helper()
	dir := userFolder(t, map[string]string{
		"Chart.yaml":          "apiVersion: v2\nname: shop\nversion: 1.0.0\n" + yamlBlock(t, page(t), "chart"),
		"values.yaml":         values,
		"templates/shop.yaml": "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: shop}\nspec:\n" + yamlBlock(t, page(t), "template"),
	})
	require.NoError(t, os.CopyFS(filepath.Join(dir, "charts/logproxy"), os.DirFS(repo+"/deploy/helm/logproxy")))
	chart, err := loader.LoadDir(dir)
	require.NoError(t, err)
	require.Equal(t, chart.Dependencies()[0].Metadata.Version, chart.Metadata.Dependencies[0].Version)
	merged, err := chartutil.ToRenderValues(chart, nil, common.ReleaseOptions{}, nil)
	if err != nil {
		return pod{}, err
	}
	files, err := engine.Engine{Strict: true}.RenderWithContext(t.Context(), chart, merged)
	require.NoError(t, err)
	return pods(rendering{objects: decode(t, []byte(files["shop/templates/shop.yaml"]))})[0], nil
}

// The other tests check and run the components' sidecars. This one extends their results to the helper's.
func TestTheHelperAddsTheSameSidecarAsTheComponents(t *testing.T) {
	for example, values := range map[string]string{
		"sidecar":              "",
		"job":                  "discovery: dns",
		"sidecar-cert-manager": "discovery: dns, secretName: tail-logproxy, secretKeys: {ca: ca.crt, cert: tls.crt, key: tls.key}",
	} {
		got, err := userChart(t, "logproxy: {image: 'logd:dev', "+values+"}")
		require.NoError(t, err)
		want := pods(rendered(t, example))[0]
		require.Len(t, got.meta.Labels, 2)
		require.Subset(t, want.meta.Labels, got.meta.Labels)
		all := manualSecrets(t, want.in)
		all["tail-logproxy"] = all["logd-gateway-tls"]
		a, b := want.agent(t), got.agent(t)
		require.Equal(t, want.files(t, a, all), got.files(t, b, all), example)
		require.ElementsMatch(t, a.Env, b.Env, example)
		require.ElementsMatch(t, a.Ports, b.Ports, example)
		a.Env, a.Ports = b.Env, b.Ports
		require.Equal(t, a, b, example)
	}
}

func TestTheHelpersValues(t *testing.T) {
	p, err := userChart(t, yamlBlock(t, page(t), "values"))
	require.NoError(t, err)
	proxy := p.load(t, p.agent(t)).proxy
	require.Equal(t, "orders", proxy.Listener.Topic)
	_, nodes := podDNSNames(t, rendered(t, "overlays/production"))
	for _, addr := range proxy.Gossip.RetryJoin {
		require.Contains(t, nodes, strings.TrimSuffix(addr, ":8401"))
	}

	p, err = userChart(t, "logproxy: {gossipSecretName: shared, env: {LOGPROXY_ZONE: b, LOGPROXY_CONSUME_MAX_LAG: 1000000, LOGPROXY_LISTENER_HTTP: false}}")
	require.NoError(t, err)
	require.Subset(t, p.environ(t, p.agent(t), ""),
		map[string]string{"LOGPROXY_ZONE": "b", "LOGPROXY_CONSUME_MAX_LAG": "1000000", "LOGPROXY_LISTENER_HTTP": "false"})
	require.Equal(t, "shared", p.spec.Volumes[0].Projected.Sources[1].Secret.Name)

	for values, wantErr := range map[string]string{"discovery: DNS": "discovery", "secret: a": "secret", "env: [a]": "env"} {
		_, err := userChart(t, "logproxy: {"+values+"}")
		require.ErrorContains(t, err, wantErr)
	}
}
