package main

import (
	"bufio"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
)

// startIntoPipe starts a command, and returns the pipe that has its output.
func (s shell) startIntoPipe(line string) (*process, *os.File) {
	r, w, err := os.Pipe()
	require.NoError(s.t, err)
	defer w.Close()
	s.t.Cleanup(func() { r.Close() })
	p := s.prepare(line)
	p.Stdout = w
	return p.start(), r
}

func TestACursorAndAPipe(t *testing.T) {
	_, user, _ := oneNode(t)
	user.ok("produce -topic t a b c d")
	take := func(t *testing.T, pipe *os.File, bytes int) {
		_, err := io.ReadFull(pipe, make([]byte, bytes))
		require.NoError(t, err)
	}
	user.run("the reader exits within a line", func(t *testing.T, s shell) {
		for _, cursor := range []string{"once", "tail -f"} {
			p, pipe := s.startIntoPipe("consume -topic t -timeout 2m -cursor " + cursor)
			take(t, pipe, len("a\nb\nc"))
			require.NoError(t, pipe.Close())
			p.waitExit(1)
			require.Regexp(t, `(?s)broken pipe: the reader took offsets 0 to 1 .*logd cursor rewind -topic t -to 0 `, p.stderr.String())
			require.Equal(t, "c\nd\n", s.ok("consume -topic t -n 2 -cursor "+cursor))
		}
	})
	user.run("the reader's buffer could hold everything", func(t *testing.T, s shell) {
		p, pipe := s.startIntoPipe("consume -topic t -timeout 2m -cursor buffered")
		waitMatch(t, "x{6}", func() string { return strings.Repeat("x", cli.InputStream(pipe).Pipe().Unread) })
		_, err := pipe.Read(make([]byte, 4096))
		require.NoError(t, err)
		require.NoError(t, pipe.Close())
		p.waitExit(1)
		require.Contains(t, p.stderr.String(), "took offsets 0 to 2 ")
	})
	user.run("a crash leaves the records in the pipe uncommitted", func(t *testing.T, s shell) {
		p, pipe := s.startIntoPipe("consume -topic t -cursor killed -f")
		take(t, pipe, len("a\n"))
		s.waitOutput("cursor list", `killed +1 `)
		require.NoError(t, p.Process.Kill())
		p.waitExit(-1)
		require.Equal(t, "b\nc\nd\n", s.ok("consume -topic t -cursor killed"))
	})
	user.run("a standby replaces an owner whose reader hangs", func(t *testing.T, s shell) {
		const consume, records = "consume -topic hung -cursor c -exclusive", 100
		line := strings.Repeat("x", 4000) // a pipe takes it whole or not at all
		s.ok("produce -topic hung" + strings.Repeat(" "+line, records))
		owner, pipe := s.startIntoPipe(consume + " -f")
		take(t, pipe, len(line)+1)
		s.waitOutput("cursor list -topic hung", `c +1 `)
		s.exitsWith(2, consume+" -take-over-after 0s")
		require.Equal(t, records-1, strings.Count(s.ok(consume+" -take-over-after 1s"), "\n"))

		take(t, pipe, len(line)+1)
		owner.waitOutput("taken over")
		s.ok("produce -topic hung last")
		repeated, lines := 0, bufio.NewScanner(pipe)
		for lines.Scan() && lines.Text() == line {
			repeated++
		}
		require.Equal(t, "last", lines.Text(), "the former owner has become a standby")
		require.Less(t, repeated, records/2, "it drops the rest of its old stream")

		s.waitOutput("cursor list -topic hung", `c +101 `)
		s.ok("produce -topic hung unread")
		require.Equal(t, "unread\n", s.ok(consume+" -take-over"))
		require.NoError(t, pipe.Close())
		owner.waitExit(1)
	})
	user.run("the reader takes everything", func(t *testing.T, s shell) {
		p, pipe := s.startIntoPipe("consume -topic t -timeout 2m -cursor all")
		take(t, pipe, len("a\nb\nc\nd\n"))
		require.NoError(t, pipe.Close())
		p.waitExit(0)
		require.Empty(t, p.stderr.String()+s.ok("consume -topic t -cursor all"))
	})
	user.run("the reader waits for the command to exit", func(t *testing.T, s shell) {
		p, _ := s.startIntoPipe("consume -topic t -timeout 5s -cursor late")
		p.waitExit(1)
		require.Contains(t, p.stderr.String(), "offsets 0 to 2 are still in the pipe, and are not committed")
		require.Equal(t, "a\nb\nc\nd\n", s.ok("consume -topic t -cursor late"))
	})
	user.run("the reader is slower than the default timeout", func(t *testing.T, s shell) {
		p, pipe := s.startIntoPipe("consume -topic t -cursor slow")
		p.waitOutput("waiting for the reader")
		require.Regexp(t, `slow +0 `, s.ok("cursor list"))
		take(t, pipe, len("a\nb\nc\nd\n"))
		p.waitExit(0)
		require.Empty(t, s.ok("consume -topic t -cursor slow"))
	})
}

func TestProduceFailsForInputThatItWouldDrop(t *testing.T) {
	for script, want := range map[string]struct {
		code             int
		records, message string
	}{
		`"$0" produce orders <file`:                                    {2, "", "write -topic orders"},
		`cat file | "$0" produce orders`:                               {2, "", "write -topic orders"},
		`mkfifo idle; "$0" produce orders <>idle`:                      {0, "orders\n", "add </dev/null"},
		`"$0" produce orders </dev/null`:                               {0, "orders\n", "^$"},
		`"$0" produce -file - <file`:                                   {0, "1\n2\n\n", "^$"},
		`while read x; do "$0" produce $x; done <file`:                 {0, "1\n2\n", "^$"},
		`cat file | while read x; do "$0" produce "a $x"; done`:        {0, "a 1\na 2\n", "add </dev/null"},
		`cat file | while read x; do "$0" produce $x </dev/null; done`: {0, "1\n2\n", "^$"},
	} {
		_, addr := startLog(t)
		s := shell{t, []string{"LOGD_ADDR=" + addr}}
		p := s.prepare("")
		p.Path, p.Args = "/bin/sh", []string{"sh", "-c", "seq 2 >file; " + script, p.Path}
		p.start().waitExit(want.code)
		require.Regexp(t, want.message, p.stderr.String(), script)
		require.Equal(t, want.records, s.ok("consume"), script)
	}
}
