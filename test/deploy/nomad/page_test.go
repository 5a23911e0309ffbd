package nomad_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// The commands in docs/ops/nomad.md store every Nomad variable that the templates read, and the page names every file
// in deploy/nomad.
func TestThePage(t *testing.T) {
	text, err := os.ReadFile(repo + "/docs/ops/nomad.md")
	require.NoError(t, err)
	page := string(text)
	files, err := os.ReadDir(folder)
	require.NoError(t, err)
	for _, f := range files {
		require.Contains(t, page, "`"+f.Name()+"`")
	}
	for _, m := range regexp.MustCompile(`\]\(([^)#]+)`).FindAllStringSubmatch(page, -1) {
		_, err := os.Stat(filepath.Join(repo, "docs/ops", m[1]))
		require.NoError(t, err)
	}
	put := regexp.MustCompile(`(?m)^nomad var put -force (nomad/jobs/\S+)(.*)$`)
	items := map[string][]string{}
	for _, m := range put.FindAllStringSubmatch(page, -1) {
		for item := range strings.FieldsSeq(m[2]) {
			key, from, ok := strings.Cut(item, "=")
			require.True(t, ok, item)
			require.True(t, strings.HasPrefix(from, "@"), item)
			items[m[1]] = append(items[m[1]], key)
		}
	}
	for _, p := range agents(t) {
		vars := map[string]map[string]string{}
		for path, keys := range items {
			vars[path] = map[string]string{"host": "CERT", "host-key": "KEY"} // the page's hosts are node1 and so on
			for _, key := range keys {
				vars[path][key] = key
			}
		}
		for _, tmpl := range p.Templates {
			require.NotEmpty(t, strings.TrimSpace(render(t, *tmpl.EmbeddedTmpl, vars)), *tmpl.DestPath)
		}
	}
	for _, host := range []string{"node1", "node2", "node3"} {
		require.Contains(t, items["nomad/jobs/logd"], host)
		require.Contains(t, items["nomad/jobs/logd"], host+"-key")
	}
}

// The test runs the logd commands of docs/ops/nomad.md. The page's nomad commands must name shipped jobs, variables
// that those jobs declare, and files that exist by then.
//
//docs:run docs/ops/nomad.md
func TestThePagesCommands(t *testing.T) {
	text, err := os.ReadFile(repo + "/docs/ops/nomad.md")
	require.NoError(t, err)
	workDir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(workDir, "credentials"), nil, 0o600)) // the reader brings it
	n := 0
	parts := strings.Split("\n"+string(text), "\n```")
	require.Equal(t, 1, len(parts)%2, "a code fence is not closed")
	for i := 1; i < len(parts); i += 2 {
		info, body, _ := strings.Cut(parts[i], "\n")
		require.Equal(t, "sh nomad", info, "the page has a code block that no test runs")
		for line := range strings.SplitSeq(body, "\n") {
			n++
			words := strings.Fields(line)
			switch {
			case strings.HasPrefix(line, "nomad var put -force nomad/jobs/"): // without -force, it works only once
				for _, item := range words[5:] {
					_, file, ok := strings.Cut(item, "=@")
					require.True(t, ok, item)
					require.FileExists(t, filepath.Join(workDir, file))
				}
			case strings.HasPrefix(line, "nomad job run "):
				var vars []string
				for words = words[3:]; words[0] == "-var"; words = words[2:] {
					vars = append(vars, strings.Trim(words[1], "'"))
				}
				require.Len(t, words, 1)
				_, err := parse(filepath.Join(folder, words[0]), vars...)
				require.NoError(t, err)
			case strings.HasPrefix(line, "nomad alloc exec -job -task "):
				require.Greater(t, len(words), 6)
				require.Contains(t, tasksOf(t, words[6]), words[5], line)
				_, _, err := programs.Check(words[7:])
				require.NoError(t, err)
			case strings.HasPrefix(line, "logd operator "): // needs a cluster
				_, _, err := programs.Check(words)
				require.NoError(t, err)
			default:
				cmd := exec.Command("/bin/sh", "-ec", line)
				cmd.Dir, cmd.Env = workDir, []string{"PATH=" + programs.Dir()}
				out, err := cmd.CombinedOutput()
				require.NoError(t, err, "%s\n%s", line, out)
			}
		}
	}
	require.Greater(t, n, 10)
}

// tasksOf returns the names of those tasks of a job that run an agent.
func tasksOf(t *testing.T, job string) (names []string) {
	t.Helper()
	for _, p := range agents(t) {
		if p.id == job {
			names = append(names, p.Name)
		}
	}
	return names
}
