package e2e_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

const repo = "../.."

// runDirective matches the line with which a test, in any module, declares the shell blocks that it runs:
//
//	//docs:run docs/ops/docker.md docker, docker trouble
//
// The page may be a glob. The rest lists the markers that follow "sh". Without markers, the test runs every block.
var runDirective = regexp.MustCompile(`(?m)^//docs:run (\S+) ?(.*)$`)

// repoFiles returns the files whose names have one of the suffixes, as paths from the repository's root.
func repoFiles(t *testing.T, suffixes ...string) (found []string) {
	t.Helper()
	require.NoError(t, fs.WalkDir(os.DirFS(repo), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		if entry.IsDir() && (path == "data" || name == "bin" || name == "node_modules" || name[0] == '.' && path != ".") {
			return fs.SkipDir
		}
		if entry.Type().IsRegular() && name != ".git" && slices.ContainsFunc(suffixes, func(s string) bool { return strings.HasSuffix(name, s) }) {
			found = append(found, path)
		}
		return nil
	}))
	require.NotEmpty(t, found)
	return found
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
	markers := map[string][]string{} // by page; "" stands for any marker
	for _, file := range repoFiles(t, "_test.go") {
		for _, m := range runDirective.FindAllStringSubmatch(testutil.ReadFile(t, filepath.Join(repo, file)), -1) {
			docs, err := fs.Glob(os.DirFS(repo), m[1])
			require.NoError(t, err)
			assert.NotEmpty(t, docs, "%s runs %s, which does not exist", file, m[1])
			for _, doc := range docs {
				markers[doc] = append(markers[doc], strings.Split(m[2], ", ")...)
			}
		}
	}
	for _, doc := range repoFiles(t, ".md") {
		for _, b := range docBlocks(t, doc) {
			marker, isShell := b.shell()
			switch {
			case slices.Contains([]string{"python", "go", "python program"}, b.info): // their loops begin like a shell's
			case !isShell:
				for _, line := range b.body {
					assert.NotRegexp(t, commandStart, line, "%s:%d: a command in a block that no test runs", doc, b.line)
				}
			case strings.HasPrefix(marker, "not run: "):
			case marker == "" || !slices.Contains(markers[doc], marker) && !slices.Contains(markers[doc], ""):
				t.Errorf("%s:%d: no test runs `%s`; say `sh not run: <reason>`, or give its test a //docs:run line", doc, b.line, b.info)
			}
		}
	}
}

// docCommands returns the commands of a page's shell blocks with that marker.
func docCommands(t *testing.T, doc, marker string) (found []string) {
	t.Helper()
	for _, b := range docBlocks(t, doc) {
		if b.info == "sh "+marker {
			found = append(found, b.commands()...)
		}
	}
	require.NotEmpty(t, found, "%s has no block `sh %s`", doc, marker)
	return found
}

// CI runs the make targets that README.md shows.
//
//docs:run README.md make
func TestSmokeReadmeTargetsAreRun(t *testing.T) {
	t.Parallel()
	makefile, err := os.ReadFile(filepath.Join(repo, "Makefile"))
	require.NoError(t, err)
	ci, err := os.ReadFile(filepath.Join(repo, ".ci", "run"))
	require.NoError(t, err)
	for _, line := range docCommands(t, "README.md", "make") {
		target := strings.Fields(line)[1]
		require.Contains(t, string(makefile), "\n"+target+":", line)
		require.Regexp(t, `(?m)^\s*stage .*\bmake `+target+`( |$)`, string(ci), line)
	}
}
