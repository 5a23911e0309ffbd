package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// applyDirective carries out a runbook's <!-- test: … --> comment, which describes an event that the operator does not
// type, such as the loss of a machine. previous is the block before the comment.
func (s *site) applyDirective(what string, previous docBlock) {
	s.t.Helper()
	verb, place, _ := strings.Cut(what, " ")
	data := filepath.Join(s.dir, place, "var/lib/logd/data")
	switch verb {
	case "play": // run the chapter that this chapter builds on
		s.runChapter(place)
	case "save": // save the previous block as a file of the workstation
		testutil.ReplaceFile(s.t, filepath.Join(s.dir, "operator", place), strings.Join(previous.body, "\n")+"\n")
	case "edit": // add the settings of the previous block to files of the workstation
		addSettings(s.t, filepath.Join(s.dir, "operator", place), strings.Join(previous.body, "\n")+"\n")
	case "lose": // lose the machine and its disk
		s.kill(place)
		require.NoError(s.t, os.RemoveAll(filepath.Join(s.dir, place)))
		s.createMachine(place)
	case "readdress": // give the machine another address
		s.hostNumbers[place] += 50
		s.writeSCPShim()
	case "fill": // simulate a full disk with a reserve of 1.5 times the free space
		var disk syscall.Statfs_t
		require.NoError(s.t, syscall.Statfs(s.dir, &disk))
		s.env[place] = append(s.env[place], fmt.Sprintf("LOGD_LOG_RESERVE=%dMiB", disk.Bavail*uint64(disk.Bsize)*3/2>>20))
		require.NoError(s.t, s.systemctl(place, "restart", "logd"))
		s.awaitReady(place)
	case "free":
		s.env[place] = slices.DeleteFunc(s.env[place], func(v string) bool { return strings.HasPrefix(v, "LOGD_LOG_RESERVE=") })
		require.NoError(s.t, s.systemctl(place, "restart", "logd"))
		s.awaitReady(place)
	case "damage": // flip a bit in the middle of the written data
		names, err := filepath.Glob(filepath.Join(data, "raft", "log", "*.seg"))
		require.NoError(s.t, err)
		require.NotEmpty(s.t, names)
		text := testutil.ReadFile(s.t, names[0])
		at := strings.Index(text, "first")
		require.Positive(s.t, at, "the first record is in the first segment")
		overwriteAt(s.t, names[0], int64(at), []byte{text[at] ^ 16})
	case "diverge": // write the file with which internal/replica marks a diverged node
		s.kill(place)
		id := s.id(place)
		mark := fmt.Sprintf(`{"node":%q,"index":7,"own":1,"majority":2,"votes":2,"voters":3}`+"\n", id)
		require.NoError(s.t, os.WriteFile(filepath.Join(data, "raft", "diverged"), []byte(mark), 0o600))
		s.awaitOtherLeader(id) // a real diverged leader does a handover before it exits
	default:
		s.t.Fatalf("%s: the test does not know how to %s", s.doc, what)
	}
}

func (s *site) awaitReady(place string) {
	s.t.Helper()
	s.until(place+" is ready", func() error {
		out, err := s.shell(place, s.localize(place, "curl -s 127.0.0.1:8402/readyz"))
		if err == nil && out != "ready\n" {
			err = errors.New(out)
		}
		return err
	})
}

// matchOutput returns an error unless the output contains all expected lines of a `text` block, in order.
func matchOutput(want []string, got string) error {
	rest := got
	for _, line := range want {
		words := strings.Fields(line)
		for i := range words {
			words[i] = strings.ReplaceAll(regexp.QuoteMeta(words[i]), "…", ".*")
		}
		at := regexp.MustCompile(`(?m)^\s*` + strings.Join(words, `[ \t]+`) + `\s*$`).FindStringIndex(rest)
		if at == nil {
			return fmt.Errorf("missing line\n%s\nin the output\n%s", line, got)
		}
		rest = rest[at[1]:]
	}
	return nil
}

// runChapter runs a chapter of the document.
func (s *site) runChapter(chapter string) {
	s.t.Helper()
	blocks := slices.DeleteFunc(docBlocks(s.t, s.doc), func(b docBlock) bool { return b.chapter != chapter })
	require.NotEmpty(s.t, blocks, "%s: there is no chapter %q with commands", s.doc, chapter)
	output := ""     // the output of the last commands
	skipped := false // whether the last commands belong to another test, or to none
	for i, b := range blocks {
		if b.info == "test" {
			s.applyDirective(b.body[0], blocks[max(i, 1)-1])
			continue
		}
		if b.info == "text" && !skipped {
			require.NoError(s.t, matchOutput(b.body, output), "%s:%d", s.doc, b.line)
			continue
		}
		place, isShell := b.shell()
		if !isShell {
			continue
		}
		skipped = !machineMarker.MatchString(place)
		if skipped {
			continue
		}
		if place == "credentials" || place == "workstation" {
			place = "operator"
		}
		places := strings.Fields(place)
		mode := places[len(places)-1]
		if mode == "until" || mode == "fails" {
			places = places[:len(places)-1]
		} else {
			mode = ""
		}
		runBlock := func() (string, error) {
			var out bytes.Buffer
			for _, place := range places {
				require.DirExists(s.t, filepath.Join(s.dir, place), "%s:%d: no such machine", s.doc, b.line)
				for _, line := range b.commands() {
					text, err := s.run(place, line)
					out.WriteString(text)
					if err != nil {
						return out.String(), fmt.Errorf("%s:%d: on %s: %s\n%s%w", s.doc, b.line, place, line, out.String(), err)
					}
				}
			}
			return out.String(), nil
		}
		began := time.Now()
		var err error
		switch mode {
		case "until":
			require.Equal(s.t, "text", blocks[i+1].info, "%s:%d: a text block must follow an `until` block", s.doc, b.line)
			s.until(fmt.Sprintf("%s:%d", s.doc, b.line), func() error {
				output, err = runBlock()
				if err != nil {
					return err
				}
				return matchOutput(blocks[i+1].body, output)
			})
		case "fails":
			output, err = runBlock()
			require.Error(s.t, err, "%s:%d: the block must fail:\n%s", s.doc, b.line, output)
		default:
			output, err = runBlock()
			require.NoError(s.t, err)
		}
		s.t.Logf("%s:%d on %s, %.1f s\n%s", s.doc, b.line, place, time.Since(began).Seconds(), output)
	}
}

// TestLongClusterRunbook runs the procedures of the runbooks, which are the pages with commands for the machines of a
// cluster. A reader may begin at any chapter, so each one gets a new cluster and a new shell. They are prepared only by
// the page's first chapter with such commands, which is usually "What you need".
//
//docs:run docs/ops/cluster.md credentials, workstation
//docs:run docs/*/*.md operator, operator until, operator fails, proxy1
//docs:run docs/*/*.md node1, node1 until, node2, node2 until, node2 fails, node3, node3 until, node3 fails
//docs:run docs/*/*.md node1 node2, node1 node2 node3, node4 node5
func TestLongClusterRunbook(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	const setup, setupChapter = "docs/ops/cluster.md", "Set up the cluster"
	const single = "docs/ops/serve.md" // it begins without a cluster, and has its own test
	pages, err := fs.Glob(os.DirFS(repo), "docs/*/*.md")
	require.NoError(t, err)
	require.Contains(t, pages, setup)
	for _, doc := range pages {
		chapters := runbookChapters(t, doc)
		if len(chapters) == 0 || doc == single {
			continue
		}
		if doc == setup {
			require.Equal(t, setupChapter, chapters[0])
			chapters = chapters[1:]
		}
		require.Greater(t, len(chapters), 1, "%s: a runbook has a chapter that prepares, and at least one procedure", doc)
		for _, chapter := range chapters[1:] {
			t.Run(chapter, func(t *testing.T) {
				t.Parallel()
				s := newSite(t, setup, 4*time.Minute)
				s.runChapter(setupChapter)
				s.doc = doc
				s.runChapter(chapters[0])
				s.runChapter(chapter)
			})
		}
	}
}

// machineMarker matches the marker of a shell block that runs on the machines of a cluster.
var machineMarker = regexp.MustCompile(`^(credentials|workstation|operator|node\d|proxy\d)( |$)`)

// runbookChapters returns the chapters of a page that have commands for the machines of a cluster.
func runbookChapters(t *testing.T, doc string) (chapters []string) {
	t.Helper()
	for _, b := range docBlocks(t, doc) {
		if marker, isShell := b.shell(); isShell && machineMarker.MatchString(marker) {
			chapters = append(chapters, b.chapter)
		}
	}
	return slices.Compact(chapters)
}

// Operators search the troubleshooting page for a message, so it has to quote each one as the programs write it.
func TestSmokeTroubleshootingMessagesExist(t *testing.T) {
	t.Parallel()
	_, tables, ok := strings.Cut(testutil.ReadFile(t, filepath.Join(repo, "docs/ops/troubleshooting.md")), "\n## Log messages\n")
	require.True(t, ok)
	var all strings.Builder
	for _, dir := range []string{"cmd", "pkg", "config", "internal"} {
		err := filepath.WalkDir(filepath.Join(repo, dir), func(path string, _ os.DirEntry, err error) error {
			if err == nil && strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				all.WriteString(testutil.ReadFile(t, path))
			}
			return err
		})
		require.NoError(t, err)
	}
	// A message may be written in pieces. A comment that quotes it does not count.
	sources := regexp.MustCompile(`(?m)"\s*\+\s*"|^\s*//.*`).ReplaceAllString(all.String(), "")
	rows := regexp.MustCompile("(?m)^\\| `(.+?)` \\|").FindAllStringSubmatch(tables, -1)
	require.Greater(t, len(rows), 20)
	var missing []string
	for _, row := range rows {
		for message := range strings.SplitSeq(row[1], "`, `") {
			if !strings.Contains(sources, message) {
				missing = append(missing, message)
			}
		}
	}
	require.Empty(t, missing, "no source file contains these messages")
}
