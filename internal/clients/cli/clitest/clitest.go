// Package clitest runs commands for tests, and checks the rules that all commands follow.
package clitest

import (
	"flag"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
)

// Commands fails the test if a command has no synopsis or no valid example, or if a group has no
// description. A command without -format has to be in formatless, with the reason why no program
// reads its result.
func Commands(t *testing.T, commands []cli.Command, formatless map[string]string) {
	t.Helper()
	checkFlags(t, commands, formatless)
	byName := map[string]cli.Command{}
	for _, c := range commands {
		byName[c.Name] = c
	}
	for _, c := range commands {
		require.NotEmpty(t, c.Synopsis, c.Name)
		require.NotEmpty(t, c.Task, c.Name)
		require.LessOrEqual(t, len(c.Synopsis), 50, c.Name)
		require.NotContains(t, c.Long, "Examples:", "%s: put examples in the field Examples", c.Name)
		for line := range strings.Lines(c.Long) {
			require.LessOrEqual(t, len(line), 100, "%s: this line is too long for a terminal: %s", c.Name, line)
		}
		if i := strings.LastIndex(c.Name, " "); i >= 0 {
			group, ok := byName[c.Name[:i]]
			require.True(t, ok, "%s: the command's group has no description", c.Name)
			require.Empty(t, group.Args, "%s: an argument of its parent could have this name", c.Name)
		}
		if c.Setup == nil {
			continue
		}
		require.NotEmpty(t, c.Examples, "%s: no example", c.Name)
		for line := range strings.Lines(c.Examples) {
			checkExample(t, c, strings.TrimSpace(line))
		}
	}
}

// checkFlags checks that every command with a result has -format, and that the help of every -admin flag names its
// environment variable.
func checkFlags(t *testing.T, commands []cli.Command, formatless map[string]string) {
	t.Helper()
	without := map[string]bool{}
	for _, c := range commands {
		if c.Setup == nil {
			continue
		}
		fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
		c.Setup(fs, cli.Env{})
		if f := fs.Lookup("admin"); f != nil {
			require.Regexp(t, "LOG(D|PROXY)_ADMIN_ADDR", f.Usage, "%s: the help of -admin must name its environment variable (cli.AdminFlags)", c.Name)
		}
		if fs.Lookup("format") == nil {
			without[c.Name] = true
			require.NotEmpty(t, formatless[c.Name], "%s: the command lacks -format; add it (cli.FormatFlag), or give the reason why programs do not need its output", c.Name)
		}
	}
	for name := range formatless {
		require.True(t, without[name], "%s: there is no such command without -format", name)
	}
}

var shellWord = regexp.MustCompile(`'[^']*'|"[^"]*"|\S+`)

func checkExample(t *testing.T, c cli.Command, line string) {
	t.Helper()
	line, _, _ = strings.Cut(line, " | ") // the rest of a pipeline belongs to another program
	rest, ok := strings.CutPrefix(line, c.Name)
	require.True(t, ok, "%s: %q is an example of another command", c.Name, line)
	var words []string
	for _, w := range shellWord.FindAllString(rest, -1) {
		if !strings.HasPrefix(w, "<") && !strings.HasPrefix(w, ">") { // skip the shell's redirections
			words = append(words, strings.Trim(w, `'"`))
		}
	}
	fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	c.Setup(fs, cli.Env{})
	args, err := cli.Parse(fs, words)
	require.NoError(t, err, line)
	if !strings.HasPrefix(c.Args, "[") { // brackets mean that the arguments are optional
		require.Equal(t, c.Args != "", len(args) > 0, "%q: the arguments do not match the command's Args", line)
	}
}
