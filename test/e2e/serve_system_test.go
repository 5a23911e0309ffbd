package e2e_test

import (
	"crypto/rand"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// The README's container keeps its records and its token when it is killed and replaced. The commands run as written,
// but with the test's own names and loopback address, so that they cannot touch a developer's server or volume.
//
// It is not parallel, because TestSystemPackagedCompose builds the same programs.
//
//docs:run README.md docker
//docs:run docs/ops/serve.md docker
func TestSystemPackagedServe(t *testing.T) {
	suite.Join(t, "packages")
	testutil.NeedDocker(t)
	name := "logd-test-" + strings.ToLower(rand.Text())
	own := strings.NewReplacer("--name logd ", "--name "+name+" ", "exec logd ", "exec "+name+" ", "-v logd:", "-v "+name+":",
		"logd:dev", name+":dev", "127.0.0.1:8410", testutil.UnusedAddr(t))
	sh := func(lines ...string) string {
		t.Helper()
		return testutil.CombinedOutput(t, exec.Command("sh", "-euc", own.Replace(strings.Join(lines, "\n"))))
	}
	commands := func(doc string) (lines []string) {
		for _, b := range docBlocks(t, doc) {
			if b.info == "sh docker" {
				lines = append(lines, b.commands()...)
			}
		}
		require.NotEmpty(t, lines, doc)
		return lines
	}
	const (
		showToken = "docker exec logd logd serve token -data-dir /var/lib/logd/data"
		record    = " 127.0.0.1:8410/v1/topics/orders/records/0"
	)
	sh("make -s -C " + repo + " images IMAGE_FLAGS=--network=none IMAGE=logd:dev CLIENT_IMAGE=" + name + ":client")
	t.Cleanup(func() {
		sh("docker rm -f "+name, "docker volume rm -f "+name, "docker rmi logd:dev "+name+":client")
	})

	require.Contains(t, sh(commands("docs/ops/serve.md")...), `{"topic":"orders","offset":0}`)
	token := strings.TrimSpace(sh(showToken))
	require.NotContains(t, sh("docker logs "+name, "docker inspect "+name), token)

	sh("docker rm -f " + name)
	sh(commands("README.md")...)
	sh("docker exec logd logd wait")
	require.Equal(t, "401", sh("curl -s -o /dev/null -w %{http_code}"+record))
	require.Equal(t, "hello", sh("curl -s -H 'Authorization: Bearer "+token+"'"+record))
	require.Equal(t, "hello\n", sh("LOGD_TOKEN="+token+" "+bin+"/logd consume -address 127.0.0.1:8410 -topic orders"))

	sh("docker stop --time 45 " + name)
	require.Equal(t, "0\n", sh("docker wait "+name))
}
