package cli

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/posener/complete"
)

// isCompleting returns whether a shell asks for completions, as bash does with complete -C.
// hashicorp/cli then responds, whatever the arguments are.
func isCompleting() bool { return os.Getenv("COMP_LINE") != "" }

// AutocompleteFlags returns the possible values of each flag.
func (a *adapter) AutocompleteFlags() complete.Flags {
	fs, _ := a.cmd.flags(a.env)
	flags := complete.Flags{"-h": complete.PredictNothing}
	fs.VisitAll(func(f *flag.Flag) { flags["-"+f.Name] = predict(f) })
	for _, kind := range namedKinds {
		if fs.Lookup(kind) != nil {
			flags["-"+kind] = a.predictNames(kind)
		}
	}
	return flags
}

// AutocompleteArgs returns the possible arguments after the flags.
func (a *adapter) AutocompleteArgs() complete.Predictor {
	first, _, _ := strings.Cut(a.cmd.Args, " ")
	switch kind := strings.Trim(first, "<>"); {
	case slices.Contains(namedKinds, kind):
		return a.predictNames(kind)
	case strings.Contains(a.cmd.Args, "|"):
		return complete.PredictSet(strings.Split(strings.Trim(a.cmd.Args, "<>"), "|")...)
	case strings.Contains(a.cmd.Args, "path"), strings.Contains(a.cmd.Args, "file"), strings.Contains(a.cmd.Args, "dir"):
		return complete.PredictFiles("*")
	}
	return complete.PredictNothing
}

// namedKinds are the flags and arguments whose values a server lists.
var namedKinds = []string{"topic", "cursor", "queue"}

// completionTimeout is how long a shell may wait for the names of topics, cursors or queues.
const completionTimeout = 2 * time.Second

// predictNames completes the names of topics, cursors or queues, depending on kind. It asks the server given by the
// flags typed so far, or by the environment. After an error it offers no names, since a shell cannot show a message
// during completion.
func (a *adapter) predictNames(kind string) complete.PredictFunc {
	return func(line complete.Args) (names []string) {
		fs, _ := a.cmd.flags(a.env)
		if fs.Lookup("address") == nil || strings.HasPrefix(line.Last, "-") {
			return nil
		}
		_, _ = Parse(fs, line.Completed) // the last flag may lack its value
		value := func(name string) string { return fs.Lookup(name).Value.String() }
		c := Connect{
			Certs:   Certs{value("ca-cert"), value("cert"), value("key"), SPIFFERoles(value("spiffe-roles"))},
			Address: value("address"), Token: a.env.Getenv("LOGD_TOKEN"), Timeout: completionTimeout,
		}
		if fs.Lookup("token-file") != nil {
			c.TokenFile = value("token-file")
		}
		switch kind {
		case "topic":
			topics, _ := c.Topics(a.ctx, line.Last)
			names = Names(topics)
		case "cursor":
			cursors, _ := c.Cursors(a.ctx, value("topic"))
			names = Names(cursors)
		case "queue":
			queues, _ := c.Queues(a.ctx, value("topic"))
			names = Names(queues)
		}
		// Drop names that need quoting, since the shell inserts a completion without quotes.
		return slices.DeleteFunc(names, func(name string) bool { return ShellQuote(name) != name })
	}
}

// predict returns the possible values of a flag, judging by the name of the value in its usage.
func predict(f *flag.Flag) complete.Predictor {
	value, _ := flag.UnquoteUsage(f)
	switch {
	case value == "":
		return complete.PredictNothing // the flag takes no value
	case strings.Contains(value, "directory"):
		return complete.PredictDirs("*")
	case strings.Contains(value, "file"), strings.Contains(value, "path"):
		return complete.PredictFiles("*")
	case strings.Contains(value, "|"):
		words := slices.DeleteFunc(strings.Split(value, "|"), func(w string) bool { return w == "offset" || w == "time" }) // placeholders, not literal values
		return complete.PredictSet(words...)
	}
	return complete.PredictAnything
}

// completionScripts make a shell ask the program for completions. %[1]s is the quoted path of the program, and
// %[2]s its name. %[3]s is the path quoted twice, since the shell parses it again as a command.
var completionScripts = map[string]string{
	"bash": "complete -o default -C %[3]s %[2]s\n",
	"zsh":  "autoload -U +X bashcompinit && bashcompinit\ncomplete -o nospace -C %[3]s %[2]s\n",
	"fish": `function __complete_%[2]s
    set -lx COMP_LINE (commandline -cp)
    test -z (commandline -ct)
    and set COMP_LINE "$COMP_LINE "
    %[1]s
end
complete -f -c %[2]s -a "(__complete_%[2]s)"
`,
}

// CompletionCommand prints the lines that make a shell complete the commands of program.
func CompletionCommand(program string) Command {
	return Command{
		Name:     "completion",
		Synopsis: "Print a script for completion in a shell",
		Args:     "<bash|zsh|fish>",
		Long: `Prints a few lines for the named shell. In bash, for one session:
source <(` + program + ` completion bash). For all sessions, write them to the file that the shell reads:
~/.local/share/bash-completion/completions/` + program + `, ~/.zshrc, or
~/.config/fish/completions/` + program + `.fish.`,
		Examples: "completion bash",
		Setup: func(_ *flag.FlagSet, env Env) Action {
			return func(_ context.Context, args []string) error {
				if len(args) != 1 || completionScripts[args[0]] == "" {
					return Usagef("name one shell: bash, zsh or fish")
				}
				self, err := os.Executable()
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(env.Stdout, completionScripts[args[0]], ShellQuote(self), program, ShellQuote(ShellQuote(self)))
				return err
			}
		},
	}
}

// ShellQuote returns s as a single word for bash, zsh and fish.
func ShellQuote(s string) string {
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool { return !strings.ContainsRune(shellSafeChars, r) }) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// shellSafeChars lists the characters without a special meaning in any shell.
const shellSafeChars = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"
