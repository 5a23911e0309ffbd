package k8s_test

import (
	"fmt"
	"path/filepath"
	"testing"

	monv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestTheMirrorsPodHasTheConfiguredFilesAndPort(t *testing.T) {
	dir := filepath.Join(repo, "deploy/mirror")
	text, err := kustomize(dir)
	require.NoError(t, err)
	container := pods(rendering{objects: decode(t, text)})[0].spec.Containers[0]
	flags, _, err := programs.Check(container.Command)
	require.NoError(t, err)
	c, err := config.LoadMirror(config.From{Paths: []string{filepath.Join(dir, filepath.Base(flags["config"][0]))}}, config.TLS{})
	require.NoError(t, err)
	require.Equal(t, c.Mirror.AdminAddress, fmt.Sprint("0.0.0.0:", portOf(t, container, container.ReadinessProbe)))
	for path, want := range map[string]string{flags["config"][0]: "config", c.Mirror.From.TLS.KeyFile: "tls", c.Mirror.To.TLS.KeyFile: "tls"} {
		volume, _ := volumeOf(container, path)
		require.Equal(t, want, volume, path)
	}
}

func TestMonitorsFindTheMirror(t *testing.T) {
	text, err := kustomize(filepath.Join(repo, "deploy/mirror"))
	require.NoError(t, err)
	mirror := pods(rendering{objects: decode(t, text)})[0]
	for _, name := range []string{"overlays/monitoring", "helm, cert-manager"} {
		var targets []map[string]string
		for _, m := range objectsOf[*monv1.PodMonitor](rendered(t, name)) {
			endpoint := m.Spec.PodMetricsEndpoints[0]
			if _, ok := mirror.port(*endpoint.Port); ok && isSelected(t, &m.Spec.Selector, mirror.meta.Labels) {
				targets = append(targets, relabels(endpoint.RelabelConfigs))
			}
		}
		require.Equal(t, []map[string]string{{"job": "logd-mirror", "cluster": "k8s"}}, targets, name)
	}
}
