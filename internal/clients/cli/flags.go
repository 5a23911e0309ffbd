package cli

import (
	"flag"
	"fmt"
	"slices"
	"strings"
)

// ChoiceVar adds a flag that takes one of the choices. Without the flag, p keeps its value.
func ChoiceVar[T ~string](fs *flag.FlagSet, p *T, name, usage string, choices ...string) {
	fs.Func(name, "`"+strings.Join(choices, "|")+"`: "+usage, func(s string) error {
		if !slices.Contains(choices, s) {
			return fmt.Errorf("write %s", strings.Join(choices, " or "))
		}
		*p = T(s)
		return nil
	})
}

// Excludes returns a usage error if the command line has the named flag together with one of the others.
func Excludes(fs *flag.FlagSet, name string, others ...string) error {
	for _, other := range others {
		if IsSet(fs, name) && IsSet(fs, other) {
			return Usagef("-%s and -%s cannot be combined", name, other)
		}
	}
	return nil
}

// Unescape replaces \n, \r, \t, \0 and \\ in a flag's value, since these characters are hard to type in a shell.
func Unescape(text string) string {
	return strings.NewReplacer(`\n`, "\n", `\r`, "\r", `\t`, "\t", `\0`, "\x00", `\\`, `\`).Replace(text)
}
