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
