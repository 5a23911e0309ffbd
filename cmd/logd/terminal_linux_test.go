package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
)

// U+202E reverses the rest of a line, so that "a\u202egpj.exe" looks like "aexe.jpg".
func TestUsersTextCannotReorderATerminal(t *testing.T) {
	_, user, _ := oneNode(t)
	user.ok("topic create t")
	user.ok("queue create -topic t q")
	user.ok("produce -topic t -record-key k\u202ey -header h=\u202e v\u202ew")
	for _, line := range []string{"key list -topic t", "queue jobs -topic t q", "queue job -topic t q 0", "consume -topic t"} {
		shown := clitest.OnTerminal(t, func(terminal io.Writer) {
			env := cli.Env{Stdin: strings.NewReader(""), Stdout: terminal, Stderr: terminal, Environ: user.environ}
			require.Zero(t, runMain(t.Context(), env, strings.Fields(line)), line)
		})
		require.Contains(t, shown, `\u202e`, line)
		require.NotContains(t, shown, "\u202e", line)
		require.Contains(t, user.ok(line), "\u202e", "a pipe gets the text of %q as it is", line)
	}
}
