package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
)

// runAsPrinted gives a command from logd's output to sh.
func (s shell) runAsPrinted(command, stdin string) string {
	p := s.prepare("")
	require.NoError(s.t, os.Symlink(p.Path, filepath.Join(p.Dir, "logd")))
	sh := exec.CommandContext(s.t.Context(), "sh", "-c", command)
	sh.Env = append(p.Env, "PATH="+p.Dir)
	sh.Stdin = strings.NewReader(stdin)
	return testutil.CombinedOutput(s.t, sh)
}

func (s shell) serveFrom(dir string) *process {
	return s.prepare("serve -listen 127.0.0.1:0 -ports-admin 0 -data-dir", dir).start()
}

// clientOf waits for a single server, and returns a shell whose commands use it.
func clientOf(t *testing.T, server *process) shell {
	const clients = `Clients:?\s+http://(\S+)\n`
	server.waitOutput(clients)
	output := server.stdout.String() + server.stderr.String()
	return shell{t, []string{"LOGD_ADDR=" + regexp.MustCompile(clients).FindStringSubmatch(output)[1]}}
}

func TestAFailedStartNamesTheCommandThatSavesTheRecords(t *testing.T) {
	for name, isSector := range map[string]bool{"a byte after a stop": false, "a sector after a kill": true} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "it's data")
			servers := shell{t, []string{"LOGD_LOG_SEGMENT_SIZE=4MiB"}}
			server := servers.serveFrom(dir)
			sh := clientOf(t, server)
			sh.ok("topic create -retain-age 7d -retain-size 1GiB -keys history audit")
			sh.ok("produce -topic audit -record-key k first")
			sh.ok("produce -topic clicks", strings.Repeat("x", 600)+"UNIMPORTANT")
			sh.ok("topic set -retain-age 30d audit")
			sh.ok("produce -topic clicks", strings.Repeat("x", 600))
			sh.ok("produce -topic clicks intact")
			sh.ok("produce -topic audit -record-key k last")
			if isSector {
				require.NoError(t, server.Process.Kill())
				server.waitExit(-1)
			} else {
				server.interrupt().waitExit(0)
			}
			segment := logFile(t, dir, "*.seg")
			data := []byte(testutil.ReadFile(t, segment))
			at := bytes.Index(data, []byte("UNIMPORTANT"))
			data[at] = 'X'
			if isSector {
				clear(data[at:][:512])
			}
			require.NoError(t, os.WriteFile(segment, data, 0o600))

			server = servers.serveFrom(dir)
			server.waitExit(3)
			command := regexp.MustCompile(`logd recover .*\n$`).FindString(server.stderr.String())
			require.NotEmpty(t, command, server.stderr.String())
			before := readFiles(t, dir)
			require.Contains(t, servers.ok("recover -dry-run -format json", dir), `"clicks"`)
			require.Contains(t, servers.exitsWith(1, "recover -yes", dir).stderr, "-accept-damage")
			servers.exitsWith(1, "recover -accept-damage", dir) // without an answer
			require.Equal(t, before, readFiles(t, dir))
			output := servers.runAsPrinted(command, "node1."+testutil.ReadFile(t, filepath.Join(dir, "node-id")))
			require.Regexp(t, `Lost: the records \[0, [12]\) of topic "clicks"`, output)
			kept, err := filepath.Glob(filepath.Join(dir, "corrupt-*"))
			require.NoError(t, err)
			require.Len(t, kept, 1)
			require.Contains(t, output, testutil.ReadFile(t, filepath.Join(kept[0], "lost.txt")))
			require.Contains(t, servers.exitsWith(1, "inspect dump -records", kept[0]).stdout, "intact")

			sh = clientOf(t, servers.serveFrom(dir))
			require.Equal(t, "first\nlast\n", sh.ok("consume -topic audit"))
			require.Equal(t, "intact\n", sh.ok("consume -topic clicks -from 2"))
			sh.waitOutput("key get -topic audit k", "last")
			if !isSector {
				require.Contains(t, sh.ok("topic describe audit"), "30d, up to 1GiB")
				return
			}
			require.Contains(t, sh.ok("topic describe audit"), "Retain: 100y")
			for _, command := range regexp.MustCompile(`logd topic set .*`).FindAllString(output, -1) {
				sh.runAsPrinted(command, "")
			}
			require.Contains(t, sh.ok("topic describe audit"), "7d, up to 1GiB")
		})
	}
}

func TestASingleServerThatHasLostItsTermFollowsTheAdvice(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	servers := shell{t, []string{"LOGD_LOG_SEGMENT_SIZE=4MiB"}}
	server := servers.serveFrom(dir)
	clientOf(t, server).ok("produce -topic orders first last")
	require.NoError(t, server.Process.Kill())
	server.waitExit(-1)
	state := filepath.Join(dir, datadir.Subdir, "raft-state")
	garbage := bytes.Repeat([]byte{'X'}, len(testutil.ReadFile(t, state)))
	require.NoError(t, os.WriteFile(state, garbage, 0o600))

	server = servers.serveFrom(dir)
	server.waitExit(3)
	require.Regexp(t, "logd inspect export -accept-damage .* logd inspect import", server.stderr.String())
	backup := filepath.Join(t.TempDir(), "records.logd")
	servers.ok("inspect export -accept-damage -o", backup, dir)
	require.NoError(t, os.Rename(dir, dir+".corrupt"))
	servers.ok("inspect import -name node1 -i", backup, dir)

	require.Equal(t, "first\nlast\n", clientOf(t, servers.serveFrom(dir)).ok("consume -topic orders"))
}
