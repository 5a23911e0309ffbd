package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/mirror"
)

func TestAMirrorsStatusNamesUncheckedTopics(t *testing.T) {
	s := &mirror.Status{State: "promoted", SourceAnswers: true, SourceSealed: true, Unchecked: []string{"orders"}}
	var text, json strings.Builder
	require.NoError(t, writeMirror(&text, cli.Table, s))
	require.Contains(t, text.String(), "Unchecked: orders")
	require.Contains(t, text.String(), "may have other records")
	require.NoError(t, writeMirror(&json, cli.JSON, s))
	require.Regexp(t, `"unchecked_topics":\s*\[\s*"orders"`, json.String())
}

// skipOnTerminal skips one gap of the topic orders, and confirms if it is asked.
func skipOnTerminal(t *testing.T, format cli.Format, yes bool) (stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	env := cli.Env{Stdin: strings.NewReader("skip\n"), Stdout: &out, Stderr: &errs, Interactive: true}
	gaps := []mirror.SkipResult{{Topic: "orders", From: 3, To: 7}}
	require.NoError(t, skipGaps(env, format, yes, func(approve gapApproval) ([]mirror.SkipResult, error) { return gaps, approve(gaps) }))
	return out.String(), errs.String()
}

func TestMirrorSkipListsEachGapOnce(t *testing.T) {
	for _, yes := range []bool{false, true} {
		stdout, stderr := skipOnTerminal(t, cli.Table, yes)
		require.Equal(t, 1, strings.Count(stdout+stderr, "skips the offsets 3 to 6"), stdout)
	}
}

func TestMirrorSkipAsksBesideTheJSON(t *testing.T) {
	stdout, stderr := skipOnTerminal(t, cli.JSON, false)
	want, _ := skipOnTerminal(t, cli.JSON, true)
	require.JSONEq(t, want, stdout)
	require.Regexp(t, `(?s)skips the offsets 3 to 6.*Type skip to continue`, stderr)
}
