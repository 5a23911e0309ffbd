package promises

import (
	"flag"
	"regexp"

	"github.com/logd-io/logd/internal/clients/cli"
)

// variable matches an environment variable in a flag's usage.
var variable = regexp.MustCompile(`\bLOG(D|PROXY)_[A-Z_]+\b`)

// Commands lists a program's commands, the flags of each, and the environment variables that can set those flags.
func Commands(program string, commands []cli.Command) (lines []string) {
	for _, c := range commands {
		if c.Setup == nil { // a group
			continue
		}
		name := program + " " + c.Name
		lines = append(lines, name)
		if c.Args != "" {
			lines = append(lines, name+" <arguments>")
		}
		fs := flag.NewFlagSet(c.Name, flag.ContinueOnError)
		c.Setup(fs, cli.Env{})
		fs.VisitAll(func(f *flag.Flag) {
			line := name + " -" + f.Name
			if b, ok := f.Value.(interface{ IsBoolFlag() bool }); !ok || !b.IsBoolFlag() {
				line += " <value>"
			}
			lines = append(lines, line)
			for _, v := range variable.FindAllString(f.Usage, -1) {
				lines = append(lines, line+" or "+v)
			}
		})
	}
	return lines
}
