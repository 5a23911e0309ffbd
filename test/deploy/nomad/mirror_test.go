package nomad_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestTheMirrorsJobHasTheConfiguredFilesAndPort(t *testing.T) {
	job, err := parse(folder+"/../mirror/mirror.nomad.hcl", "image=logd:dev")
	require.NoError(t, err)
	g := group(t, job)
	flags, _, err := programs.Check(jobTask{Task: g.Tasks[0]}.argv(t))
	require.NoError(t, err)
	c, err := config.LoadMirror(config.From{Paths: []string{folder + "/../mirror/mirror.hcl"}}, config.TLS{})
	require.NoError(t, err)
	require.Equal(t, portOf(t, c.Mirror.AdminAddress), ports(t, g)[g.Services[0].PortLabel])
	require.Contains(t, services, g.Services[0].Name, "Prometheus scrapes this service")

	from, to := c.Mirror.From.TLS, c.Mirror.To.TLS
	items := map[string]string{ // each value is the path of the file that the item must be rendered to
		"source_ca": from.CAFile, "source_cert": from.CertFile, "source_key": from.KeyFile,
		"target_ca": to.CAFile, "target_cert": to.CertFile, "target_key": to.KeyFile,
	}
	files := map[string]string{}
	for _, tmpl := range g.Tasks[0].Templates {
		files["/"+*tmpl.DestPath] = render(t, *tmpl.EmbeddedTmpl, map[string]map[string]string{"nomad/jobs/" + *job.ID: items})
	}
	require.Contains(t, files[flags["config"][0]], "mirror {")
	for _, path := range items {
		require.Equal(t, path, files[path])
	}
}
