package k8s_test

import (
	"fmt"
	"path/filepath"
	"testing"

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
