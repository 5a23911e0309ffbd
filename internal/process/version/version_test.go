package version

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryBuildHasANumber(t *testing.T) {
	const commit = "1a2b3c4d5e6f708192a3b4c5d6e7f8091a2b3c4d"
	for name, c := range map[string]struct {
		module, commit string
		isDirty        bool
		want           string
	}{
		"a tagged checkout":            {"v1.2.3", commit, false, "v1.2.3"},
		"a changed tagged checkout":    {"v1.2.3+dirty", commit, true, Number + "+1a2b3c4d.dirty"},
		"a checkout without tags":      {"v0.0.0-20270103134134-1a2b3c4d5e6f", commit, false, Number + "+1a2b3c4d"},
		"a checkout after a tag":       {"v0.4.1-0.20270103134134-1a2b3c4d5e6f", commit, false, Number + "+1a2b3c4d"},
		"a changed checkout":           {"v0.0.0-20270103134134-1a2b3c4d5e6f+dirty", commit, true, Number + "+1a2b3c4d.dirty"},
		"a checkout without a version": {"(devel)", commit, false, Number + "+1a2b3c4d"},
		"go install of a tag":          {"v1.2.3", "", false, "v1.2.3"},
		"go install of a candidate":    {"v1.2.3-rc.1", "", false, "v1.2.3-rc.1"},
		"go install of a commit":       {"v0.0.0-20270103134134-1a2b3c4d5e6f", "", false, Number + "+1a2b3c4d"},
		"no git":                       {"(devel)", "", false, Number + "+unknown"},
	} {
		info := &debug.BuildInfo{Main: debug.Module{Version: c.module}}
		if c.commit != "" {
			info.Settings = []debug.BuildSetting{{Key: "vcs.revision", Value: c.commit}, {Key: "vcs.modified", Value: strconv.FormatBool(c.isDirty)}}
		}
		require.Equal(t, c.want, Of(info), name)
	}
	require.Equal(t, Number+"+unknown", Of(nil))
}

// source is a folder with this package's version.go, in which version.sh runs.
type source struct {
	t   *testing.T
	dir string
}

func newSource(t *testing.T) source {
	s := source{t, t.TempDir()}
	require.NoError(t, os.CopyFS(filepath.Join(s.dir, "internal/process/version"), os.DirFS(".")))
	return s
}

func (s source) run(program string, args ...string) string {
	s.t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = s.dir
	// The user's settings stay out, and so does GIT_DIR, which a hook would set to the project's own repository.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
	out, err := cmd.CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return strings.TrimSpace(string(out))
}

func (s source) version(args ...string) string {
	s.t.Helper()
	return s.run("sh", append([]string{"internal/process/version/version.sh"}, args...)...)
}

// commit makes the source a checkout, and returns its commit.
func (s source) commit() string {
	if _, err := exec.LookPath("git"); err != nil {
		s.t.Skip("git is not installed")
	}
	s.run("git", "init", "-q")
	s.run("git", "add", ".")
	s.run("git", "-c", "user.name=test", "-c", "user.email=test@example.net", "commit", "-qm", "test")
	return s.run("git", "rev-parse", "HEAD")
}

// listTag makes every "git tag" of this test list one tag.
func (s source) listTag(tag string) {
	git, err := exec.LookPath("git")
	require.NoError(s.t, err)
	dir := s.t.TempDir()
	script := "#!/bin/sh\nif [ \"$1\" = tag ]; then echo " + tag + "; else exec '" + git + "' \"$@\"; fi\n"
	require.NoError(s.t, os.WriteFile(filepath.Join(dir, "git"), []byte(script), 0o755))
	s.t.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH"))
}

// Otherwise a cluster with programs from make and from go build would seem to run two versions.
func TestMakeNamesABuildAsGoDoes(t *testing.T) {
	s := newSource(t)
	require.Equal(t, Of(nil), s.version())

	commit := s.commit()
	info := &debug.BuildInfo{Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: commit}}}
	require.Equal(t, Of(info), s.version())

	s.listTag("v1.2.3")
	info.Main.Version = "v1.2.3"
	require.Equal(t, Of(info), s.version())

	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "new.go"), nil, 0o644))
	info.Settings = append(info.Settings, debug.BuildSetting{Key: "vcs.modified", Value: "true"})
	require.Equal(t, Of(info), s.version())
}

func TestDebianVersionsRise(t *testing.T) {
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("dpkg is not installed")
	}
	s := newSource(t)
	rising := []string{
		"0~20270101000000.b4272ff0", // the form up to v0.4.0
		s.version("deb", Number+"+unknown", "19700101000001"),
	}
	s.commit()
	rising = append(rising,
		s.version("deb", Number+"+ffffffff", "20270102000000"),
		s.version("deb", Number+"+00000000.dirty", "20270103000000"),
		s.version("deb", "my-build", "20270104000000"),
		s.version("deb", Number, "20270105000000"),
	)
	require.Equal(t, Number, "v"+rising[len(rising)-1])
	s.listTag(Number)
	rising = append(rising, s.version("deb", Number+"+00000000", "20270106000000"), s.version("deb", "v99.0.0", "20270107000000"))
	for i, later := range rising[1:] {
		require.NotContains(t, later, "-")
		require.NoError(t, exec.Command("dpkg", "--compare-versions", rising[i], "lt", later).Run(), "%s must sort before %s", rising[i], later)
	}
}

func readProjectFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../..", name))
	require.NoError(t, err)
	return string(text)
}

// firstGroups returns the first group of each match.
func firstGroups(pattern, text string) (found []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

func TestTheChangelogHasEveryRelease(t *testing.T) {
	releases := firstGroups(`(?m)^\| (v[\d.]+) \| (?:[0-9a-f]{7,}|this release) \|`, readProjectFile(t, "docs/ops/upgrade.md"))
	require.Equal(t, releases, firstGroups(`(?m)^## (.+)`, readProjectFile(t, "CHANGELOG.md")))
	require.Equal(t, Number, releases[0], "the table of docs/ops/upgrade.md begins with the current number")
	require.Contains(t, releases, firstGroups(`(?m)^RELEASED *:= (.+)`, readProjectFile(t, "Makefile"))[0])
}

// After Number has changed, this test lists the files that must follow.
func TestChartsAndExamplesHaveTheNumber(t *testing.T) {
	// An image's tag, a chart's version, or the version of a chart as a dependency.
	const pattern = `(?m)(?:\blogd:|image\.tag=|newTag: |^version: |^appVersion: |name: logproxy, version: )"?v?(\d+\.\d+\.\d+)\b`
	seen := 0
	for _, glob := range []string{"README.md", "docs/*.md", "docs/*/*.md", "deploy/helm/*/*.yaml", "deploy/k8s/*/*/*.yaml", "deploy/nomad/*.hcl"} {
		files, err := filepath.Glob(filepath.Join("../../..", glob))
		require.NoError(t, err)
		for _, file := range files {
			name := strings.TrimPrefix(file, "../../../")
			for _, number := range firstGroups(pattern, readProjectFile(t, name)) {
				seen++
				if "v"+number != Number {
					t.Errorf("%s has the version %s, but the current number is %s", name, number, Number)
				}
			}
		}
	}
	require.NotZero(t, seen)
}
