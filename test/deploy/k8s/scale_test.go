package k8s_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

// runningSet is a fake Kubernetes client that answers every lookup with a StatefulSet of the given number of replicas.
type runningSet struct {
	dynamic.NamespaceableResourceInterface
	replicas int64
}

func (s runningSet) GetClientFor(_, _ string) (dynamic.NamespaceableResourceInterface, bool, error) {
	return s, true, nil
}

func (s runningSet) Namespace(string) dynamic.ResourceInterface { return s }

func (s runningSet) Get(context.Context, string, metav1.GetOptions, ...string) (*unstructured.Unstructured, error) {
	return &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"replicas": s.replicas}}}, nil
}

func TestTheChartRemovesNoRunningNode(t *testing.T) {
	chart, err := loader.LoadDir(chartDir)
	require.NoError(t, err)
	options := chartutil.ReleaseOptions{Name: "logd", Namespace: "storage", Revision: 2, IsUpgrade: true}
	three, err := chartutil.ToRenderValues(chart, nil, options, chartutil.DefaultCapabilities)
	require.NoError(t, err)
	for _, replicas := range []int64{0, 1, 3} {
		_, err = engine.RenderWithClientProvider(chart, three, runningSet{replicas: replicas})
		require.NoError(t, err, replicas)
	}
	_, err = engine.RenderWithClientProvider(chart, three, runningSet{replicas: 5})
	require.ErrorContains(t, err, "5 nodes run")
}
