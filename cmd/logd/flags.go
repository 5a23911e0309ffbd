package main

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
)

// defaultAdminAddr is the default address of a node's admin server.
const defaultAdminAddr = "127.0.0.1:8402"

// adminFlags adds -admin and the flags for TLS. The default of -admin is LOGD_ADMIN_ADDR.
func adminFlags(fs *flag.FlagSet, env cli.Env) *cli.AdminConnect {
	return cli.AdminFlags(fs, env, "logd", "node", "LOGD_ADMIN_ADDR", defaultAdminAddr)
}

// topicName is the value of -topic. It is empty only if the flag is absent: Set refuses an empty value, so that an
// unset variable in a script does not send records to another topic.
type topicName string

func topicFlag(fs *flag.FlagSet, usage string) *string {
	name := new(string)
	fs.Var((*topicName)(name), "topic", usage)
	return name
}

// defaultTopicUsage ends the usage of -topic for commands that talk to a proxy.
const defaultTopicUsage = `. Default: "default", or the topic of the proxy's listener`

func (n *topicName) String() string { return string(*n) }

// Set implements flag.Value.
func (n *topicName) Set(s string) error {
	*n = topicName(s)
	return record.CheckTopic(s)
}

// startUsage describes a flag that says where reading begins.
const startUsage = "`earliest|latest|offset|time`; -5 means the last five records. A time is like 2006-01-02 or\n2006-01-02T15:04:05Z, or an age like 10m"

// parseFrom parses the -from flag of consume. The default is the beginning of the log or, with -follow, its end.
func parseFrom(text string, follow bool) (syntax.Start, error) {
	if text == "" {
		return syntax.Start{FromEnd: follow}, nil
	}
	return parseStart("-from", text)
}

func parseStart(flag, text string) (syntax.Start, error) {
	at, err := syntax.ParseStart(text, time.Now())
	if err != nil {
		return at, cli.Usagef("%s %q: %w", flag, text, err)
	}
	return at, nil
}

func yesFlag(fs *flag.FlagSet) *bool { return fs.Bool("yes", false, "do not ask for confirmation") }

// confirm makes the user type id, such as a node's id or a topic's name, before a change that cannot be undone.
// It prints the warning before the question. Both go to stderr if stdout is for a program.
func confirm(env cli.Env, format cli.Format, warning, id string) error {
	w := env.Stdout
	if format == cli.JSON || env.IsRedirected {
		w = env.Stderr
	}
	fmt.Fprintf(w, "%s\nType %s to continue: ", warning, id)
	line, err := bufio.NewReader(env.Stdin).ReadString('\n')
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if strings.TrimSpace(line) != id {
		return errors.Join(errors.New("nothing was changed: the answer did not match (-yes skips the question)"), err)
	}
	return nil
}

// withStoppedNode runs the callback with the node whose data directory is the command's argument.
func withStoppedNode(args []string, use func(*inspect.Node) error) error {
	if len(args) != 1 {
		return cli.Usagef("give exactly one data directory: data_dir in the node's configuration")
	}
	return inspect.With(args[0], use)
}
