package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cli"
)

// requireAsksBesideJSON runs a command on a terminal and types the answer. It checks that stdout holds only JSON.
func (s shell) requireAsksBesideJSON(line, answer string) {
	s.t.Helper()
	var out, errs strings.Builder
	env := cli.Env{Stdin: strings.NewReader(answer + "\n"), Stdout: &out, Stderr: &errs, Environ: s.environ, Interactive: true}
	require.Zero(s.t, runMain(s.t.Context(), env, strings.Fields(line)), errs.String())
	require.True(s.t, json.Valid([]byte(out.String())), out.String())
	require.Contains(s.t, errs.String(), "Type "+answer+" to continue")
}

func TestAQuestionStaysOutOfTheJSON(t *testing.T) {
	_, user, admin := oneNode(t)
	user.ok("produce -topic t a")
	user.ok("consume -topic t -cursor c")
	user.run("cursor", func(_ *testing.T, s shell) { s.requireAsksBesideJSON("cursor delete -format json -topic t c", "c") })
	admin.run("topic", func(_ *testing.T, s shell) { s.requireAsksBesideJSON("topic delete -format json t", "t") })
}
