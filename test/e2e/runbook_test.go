package e2e_test

import (
	"bytes"
	"errors"
	"fmt"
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
)

// happen carries out a runbook's <!-- test: … --> comment, which describes an event that the operator does not type,
// such as the loss of a machine.
func (s *site) happen(what string) {
	s.t.Helper()
	verb, place, _ := strings.Cut(what, " ")
	data := filepath.Join(s.dir, place, "var/lib/logd/data")
	switch verb {
	case "play": // run the chapter that this chapter builds on
		s.play(place)
	case "lose": // lose the machine and its disk
		s.kill(place)
		require.NoError(s.t, os.RemoveAll(filepath.Join(s.dir, place)))
		s.machine(place)
	case "readdress": // give the machine another address
		s.at[place] += 50
		s.names()
	case "fill": // simulate a full disk with a reserve of 1.5 times the free space
		var fs syscall.Statfs_t
		require.NoError(s.t, syscall.Statfs(s.dir, &fs))
		s.env[place] = append(s.env[place], fmt.Sprintf("LOGD_LOG_RESERVE=%dMiB", fs.Bavail*uint64(fs.Bsize)*3/2>>20))
		require.NoError(s.t, s.unit(place, "restart", "logd"))
		s.ready(place)
	case "free":
		s.env[place] = slices.DeleteFunc(s.env[place], func(v string) bool { return strings.HasPrefix(v, "LOGD_LOG_RESERVE=") })
		require.NoError(s.t, s.unit(place, "restart", "logd"))
		s.ready(place)
	case "damage": // flip a bit in the middle of the written data
		names, err := filepath.Glob(filepath.Join(data, "raft", "log", "*.seg"))
		require.NoError(s.t, err)
		require.NotEmpty(s.t, names)
		text := testutil.ReadFile(s.t, names[0])
		at := strings.Index(text, "first")
		require.Positive(s.t, at, "the first record is in the first segment")
		write(s.t, names[0], int64(at), []byte{text[at] ^ 16})
	case "diverge": // write the file with which pkg/replica marks a diverged node
		s.kill(place)
		id := s.id(place)
		mark := fmt.Sprintf(`{"node":%q,"index":7,"own":1,"majority":2,"votes":2,"voters":3}`+"\n", id)
		require.NoError(s.t, os.WriteFile(filepath.Join(data, "raft", "diverged"), []byte(mark), 0o600))
		s.ledWithout(id) // a real diverged leader does a handover before it exits
	default:
		s.t.Fatalf("%s: the test does not know how to %s", s.doc, what)
	}
}

func (s *site) ready(place string) {
	s.t.Helper()
	s.until(place+" is ready", func() error {
		out, err := s.shell(place, s.here(place, "curl -s 127.0.0.1:8402/readyz"))
		if err == nil && out != "ready\n" {
			err = errors.New(out)
		}
		return err
	})
}

// shows returns an error unless the output contains all expected lines of a `text` block, in order.
func shows(want []string, got string) error {
	rest := got
	for _, line := range want {
		words := strings.Fields(line)
		for i := range words {
			words[i] = strings.ReplaceAll(regexp.QuoteMeta(words[i]), "…", ".*")
		}
		at := regexp.MustCompile(`(?m)^\s*` + strings.Join(words, `[ \t]+`) + `\s*$`).FindStringIndex(rest)
		if at == nil {
			return fmt.Errorf("it does not show\n%s\nin\n%s", line, got)
		}
		rest = rest[at[1]:]
	}
	return nil
}

// play runs a chapter of the document. "" means the text before the first chapter.
func (s *site) play(chapter string) {
	s.t.Helper()
	blocks := slices.DeleteFunc(docBlocks(s.t, s.doc), func(b docBlock) bool { return b.chapter != chapter })
	require.NotEmpty(s.t, blocks, "%s: there is no chapter %q with commands", s.doc, chapter)
	shown := "" // the output of the last commands
	for i, b := range blocks {
		if b.info == "test" {
			s.happen(b.body[0])
			continue
		}
		if b.info == "text" {
			require.NoError(s.t, shows(b.body, shown), "%s:%d", s.doc, b.line)
			continue
		}
		place, isShell := b.shell()
		if !isShell || strings.HasPrefix(place, "not run: ") {
			continue
		}
		places := strings.Fields(place)
		how := places[len(places)-1]
		if how == "until" || how == "fails" {
			places = places[:len(places)-1]
		} else {
			how = ""
		}
		once := func() (string, error) {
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
		switch how {
		case "until":
			require.Equal(s.t, "text", blocks[i+1].info, "%s:%d: until what?", s.doc, b.line)
			s.until(fmt.Sprintf("%s:%d", s.doc, b.line), func() error {
				if shown, err = once(); err != nil {
					return err
				}
				return shows(blocks[i+1].body, shown)
			})
		case "fails":
			shown, err = once()
			require.Error(s.t, err, "%s:%d: it does not fail:\n%s", s.doc, b.line, shown)
		default:
			shown, err = once()
			require.NoError(s.t, err)
		}
		s.t.Logf("%s:%d on %s, %.1f s\n%s", s.doc, b.line, place, time.Since(began).Seconds(), shown)
	}
}

// TestLongClusterRunbook runs the procedures in docs/ops/cluster.md. A reader may begin at any chapter, so each
// chapter runs on a new cluster, without leftovers from other chapters.
func TestLongClusterRunbook(t *testing.T) {
	t.Parallel()
	long(t)
	const doc, first = "docs/ops/cluster.md", "The first cluster"
	var chapters []string
	for _, b := range docBlocks(t, doc) {
		place, isShell := b.shell()
		if isShell && b.chapter != "" && !strings.HasPrefix(place, "not run: ") && !slices.Contains(chapters, b.chapter) {
			chapters = append(chapters, b.chapter)
		}
	}
	require.Equal(t, first, chapters[0])
	require.Greater(t, len(chapters), 12)
	for _, chapter := range chapters[1:] {
		t.Run(chapter, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, doc, 4*time.Minute)
			s.play("")
			s.play(first)
			s.play(chapter)
		})
	}
}
