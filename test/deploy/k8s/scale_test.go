package k8s_test

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"helm.sh/helm/v4/pkg/chart/common"
	chartutil "helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

// runningSet is a fake Kubernetes client that has a StatefulSet of the given number of replicas.
type runningSet struct {
	dynamic.NamespaceableResourceInterface
	replicas int64
	left     []string // the pods that the operator has marked
}

func (s runningSet) GetClientFor(_, _ string) (dynamic.NamespaceableResourceInterface, bool, error) {
	return s, true, nil
}

func (s runningSet) Namespace(string) dynamic.ResourceInterface { return s }

func (s runningSet) Get(_ context.Context, name string, _ metav1.GetOptions, _ ...string) (*unstructured.Unstructured, error) {
	if slices.Contains(s.left, name) {
		var pod unstructured.Unstructured
		pod.SetAnnotations(map[string]string{"logd.io/left": "true"})
		return &pod, nil
	}
	return &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"replicas": s.replicas}}}, nil
}

func TestTheChartRemovesNoRunningNode(t *testing.T) {
	chart, err := loader.LoadDir(chartDir)
	require.NoError(t, err)
	options := common.ReleaseOptions{Name: "logd", Namespace: "storage", Revision: 2, IsUpgrade: true}
	three, err := chartutil.ToRenderValues(chart, nil, options, common.DefaultCapabilities)
	require.NoError(t, err)
	for _, replicas := range []int64{0, 1, 3} {
		_, err = engine.RenderWithClientProvider(chart, three, runningSet{replicas: replicas})
		require.NoError(t, err, replicas)
	}
	_, err = engine.RenderWithClientProvider(chart, three, runningSet{replicas: 5})
	require.ErrorContains(t, err, "5 nodes run")
	_, err = engine.RenderWithClientProvider(chart, three, runningSet{replicas: 5, left: []string{"logd-3"}})
	require.ErrorContains(t, err, "kubectl -n storage annotate pod logd-4 logd.io/left=true")
	_, err = engine.RenderWithClientProvider(chart, three, runningSet{replicas: 5, left: []string{"logd-3", "logd-4"}})
	require.NoError(t, err)
}

func TestFiveNodesExpectEachOther(t *testing.T) {
	all := pods(userKustomization(t, "{resources: [deploy/k8s/overlays/production], components: [deploy/k8s/components/five-nodes]}"))
	node := all[4].load(t, all[4].agent(t)).node
	require.Equal(t, "logd-4", node.Name)
	require.Equal(t, 5, node.BootstrapExpect)
	require.Len(t, node.RetryJoin, 5)
}
