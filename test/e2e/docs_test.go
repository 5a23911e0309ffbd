package e2e_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

const repo = "../.."

// docRuns are the documents that tests run, each with the folder and name of its test. Every other shell block
// of the documentation says `sh not run: <reason>`.
var docRuns = map[string]struct {
	folder, test string
	markers      []string // the markers after "sh" of the blocks that it runs; nil: the test checks them itself
}{
	"README.md":              {"test/e2e", "TestSystemReadmeCluster", nil}, // and TestSmokeReadmeIsRun
	"docs/clients.md":        {"test/e2e", "TestSystemHTTP", []string{"dev", "program"}},
	"docs/http.md":           {"test/e2e", "TestSystemHTTP", []string{"dev"}},
	"docs/ops/security.md":   {"test/e2e", "TestSystemHTTP", []string{"token"}},
	"docs/ops/cluster.md":    {"test/e2e", "TestLongClusterRunbook", nil},
	"docs/ops/docker.md":     {"test/e2e", "TestSystemPackagedCompose", []string{"docker", "docker trouble"}},
	"docs/ops/kubernetes.md": {"test/deploy/k8s", "TestThePagesCommands", nil},
	"docs/ops/mirror.md":     {"test/e2e", "TestSystemMirrorRunbook", []string{"mirror", "mirror until"}},
	"docs/ops/nomad.md":      {"test/deploy/nomad", "TestThePagesCommands", nil},
}

// commandStart matches the beginning of a shell command.
var commandStart = regexp.MustCompile(`^(\$ )?((make|logd|logproxy|grpcurl|curl|echo|cat|docker|go|for|export|sudo|scp|ssh|systemctl|journalctl|kubectl|nomad) |bin/|\./)`)

// docBlock is a fenced block, or a comment for the test: <!-- test: words -->.
type docBlock struct {
	chapter string // the heading of level two above it
	line    int    // the number of its opening line in the document
	info    string // what follows the fence; "test" for a comment
	body    []string
}

// shell returns where and how a shell block is run. ok is false for other blocks.
func (b docBlock) shell() (marker string, ok bool) {
	lang, rest, _ := strings.Cut(b.info, " ")
	switch lang {
	case "sh", "shell", "bash", "console", "shell-session", "zsh":
		return rest, true
	}
	return "", false
}

// commands returns the block's lines, with continuation lines joined.
func (b docBlock) commands() []string {
	return strings.Split(strings.ReplaceAll(strings.Join(b.body, "\n"), "\\\n", ""), "\n")
}

var testDirective = regexp.MustCompile(`^<!-- test: (.+) -->$`)

// docBlocks returns the blocks of a document, in order.
func docBlocks(t *testing.T, doc string) (all []docBlock) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repo, doc))
	require.NoError(t, err)
	var open *docBlock
	fence, chapter := "", ""
	for i, line := range strings.Split(string(text), "\n") {
		trimmed := strings.TrimLeft(line, " >")
		switch {
		case open != nil && strings.TrimSpace(trimmed) == fence:
			all = append(all, *open)
			open = nil
		case open != nil:
			open.body = append(open.body, line)
		case strings.HasPrefix(trimmed, "```"), strings.HasPrefix(trimmed, "~~~"):
			fence = trimmed[:len(trimmed)-len(strings.TrimLeft(trimmed, trimmed[:1]))]
			open = &docBlock{chapter: chapter, line: i + 1, info: strings.TrimSpace(trimmed[len(fence):])}
		case strings.HasPrefix(line, "## "):
			chapter = line[len("## "):]
		default:
			if m := testDirective.FindStringSubmatch(line); m != nil {
				all = append(all, docBlock{chapter: chapter, line: i + 1, info: "test", body: []string{m[1]}})
			}
		}
	}
	require.Nil(t, open, "%s: a code fence is not closed", doc)
	return all
}

// Every block of commands in the documentation is run by a test, or says why not.
func TestSmokeDocumentedCommandsAreRun(t *testing.T) {
	t.Parallel()
	for doc, run := range docRuns {
		require.FileExists(t, filepath.Join(repo, doc))
		sources, err := filepath.Glob(filepath.Join(repo, run.folder, "*_test.go"))
		require.NoError(t, err)
		require.True(t, slices.ContainsFunc(sources, func(name string) bool {
			return strings.Contains(testutil.ReadFile(t, name), "\nfunc "+run.test+"(t *testing.T) {")
		}), "%s: there is no %s", doc, run.test)
	}
	checked := 0
	err := filepath.WalkDir(repo, func(path string, entry fs.DirEntry, err error) error {
		name := entry.Name()
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == "bin" || name == "node_modules" || strings.HasPrefix(name, ".") && path != repo):
			return filepath.SkipDir
		case entry.IsDir() || filepath.Ext(name) != ".md":
			return nil
		}
		doc, err := filepath.Rel(repo, path)
		require.NoError(t, err)
		for _, b := range docBlocks(t, filepath.ToSlash(doc)) {
			marker, isShell := b.shell()
			if !isShell {
				if b.info == "python" { // its loops begin like a shell's
					continue
				}
				for _, line := range b.body {
					require.NotRegexp(t, commandStart, line, "%s:%d: a command in a block that no test runs", doc, b.line)
				}
				continue
			}
			checked++
			if why, isSkipped := strings.CutPrefix(marker, "not run: "); isSkipped {
				require.NotEmpty(t, why, "%s:%d: the reason is missing", doc, b.line)
				continue
			}
			run, known := docRuns[filepath.ToSlash(doc)]
			require.True(t, known, "%s:%d: no test runs this document's commands; say `sh not run: <reason>`, or add it to docRuns", doc, b.line)
			require.NotEmpty(t, marker, "%s:%d: the block has no marker that says where it runs", doc, b.line)
			if run.markers != nil {
				require.Contains(t, run.markers, marker, "%s:%d: %s does not run this", doc, b.line, run.test)
			}
		}
		return nil
	})
	require.NoError(t, err)
	require.Greater(t, checked, 10)
}

// Each message that the runbook explains exists in a program.
func TestSmokeExplainedMessagesExist(t *testing.T) {
	t.Parallel()
	text := testutil.ReadFile(t, filepath.Join(repo, "docs/ops/cluster.md"))
	_, table, ok := strings.Cut(text, "\n## What the log says\n")
	require.True(t, ok)
	var all strings.Builder
	for _, dir := range []string{"cmd", "pkg", "config", "internal"} {
		err := filepath.WalkDir(filepath.Join(repo, dir), func(path string, entry fs.DirEntry, err error) error {
			if err == nil && strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				all.WriteString(testutil.ReadFile(t, path))
			}
			return err
		})
		require.NoError(t, err)
	}
	// A message may be written in pieces.
	sources := regexp.MustCompile(`"\s*\+\s*"`).ReplaceAllString(all.String(), "")
	rows := regexp.MustCompile("(?m)^\\| (`.+?`) \\|").FindAllStringSubmatch(table, -1)
	require.Greater(t, len(rows), 20)
	for _, row := range rows {
		for _, message := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(row[1], -1) {
			require.True(t, strings.Contains(sources, message[1]), "no source file contains the message %q", message[1]) // require.Contains would print all sources
		}
	}
}

// Links inside a runbook lead somewhere.
func TestSmokeRunbookLinks(t *testing.T) {
	t.Parallel()
	text := testutil.ReadFile(t, filepath.Join(repo, "docs/ops/cluster.md"))
	anchors := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^#+ (.+)$`).FindAllStringSubmatch(text, -1) {
		slug := regexp.MustCompile(`[^a-z0-9 -]`).ReplaceAllString(strings.ToLower(m[1]), "")
		anchors[strings.ReplaceAll(slug, " ", "-")] = true
	}
	for _, m := range regexp.MustCompile(`\]\(#([^)]+)\)`).FindAllStringSubmatch(text, -1) {
		require.True(t, anchors[m[1]], "no heading matches the link #%s", m[1])
	}
}

// readmeCommandStart matches the beginning of a command.
var readmeCommandStart = regexp.MustCompile(`^((make|logd|logproxy|grpcurl|curl|echo|cat|docker|go|for|export) |bin/|\./)`)

// readmeCommands returns README.md's commands by marker, one string per command.
func readmeCommands(t *testing.T) map[string][]string {
	t.Helper()
	found := make(map[string][]string)
	for _, b := range docBlocks(t, "README.md") {
		marker, isShell := b.shell()
		if !isShell || strings.HasPrefix(marker, "not run: ") {
			continue
		}
		for _, line := range b.commands() {
			require.Regexp(t, readmeCommandStart, line, "each line of a runnable block must be a command")
			found[marker] = append(found[marker], line)
		}
	}
	return found
}

// Every shell block of README.md has a marker that a test in readme_test.go runs.
func TestSmokeReadmeIsRun(t *testing.T) {
	t.Parallel()
	known := map[string]bool{"make": true, "dev": true, "local": true, "credentials": true, "node": true, "sidecar": true, "operator": true}
	found := readmeCommands(t)
	for marker := range found {
		require.True(t, known[marker], "no test runs `sh %s`", marker)
	}
	require.Len(t, found, len(known))

	// CI runs these make targets, except dev, which TestSystemReadmeDev covers.
	makefile, err := os.ReadFile(filepath.Join(repo, "Makefile"))
	require.NoError(t, err)
	ci, err := os.ReadFile(filepath.Join(repo, ".ci", "run"))
	require.NoError(t, err)
	for _, line := range found["make"] {
		target := strings.Fields(line)[1]
		require.Contains(t, string(makefile), "\n"+target+": ", line)
		if target != "dev" {
			require.Regexp(t, `(?m)^\s*stage .*\bmake `+target+`( |$)`, string(ci), line)
		}
	}
	require.Contains(t, string(makefile), "$(BIN)/logd dev $(DEV_FLAGS)\n")
}
