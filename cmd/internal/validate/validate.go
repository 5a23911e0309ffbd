// Package validate is the validate command of both programs. It also shows the problems of a
// configuration with which an agent cannot start.
//
// The caller's Check decides whether a configuration is valid.
package validate

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
)

// Kind describes a program whose configuration can be checked.
type Kind struct {
	Name     string // "node"
	Long     string
	Examples string
	// Check returns everything that is wrong with the configuration and, if files is set, with
	// the files that it names.
	Check func(from config.From, files bool) error
	// Typos returns variables that are probably misspelled.
	Typos func(environ []string) []config.Typo
	// Settings returns all settings with their values.
	Settings func(from config.From) ([]config.Setting, error)
	// Warnings returns warnings about probable mistakes in the files that a valid configuration names. It may be nil.
	Warnings func(from config.From) []string

	// Others are further kinds that the same command checks. Each must set Is or Command, and may leave Name, Long and
	// Examples empty.
	Others []Kind
	// Is returns whether the files are of this kind.
	Is func(from config.From) bool
	// Command names the command that reads this kind, and the flag that selects it. It serves a kind for which an empty
	// file is valid: if that were detected, a truncated file of the main kind would pass.
	Command string
}

// detect returns the kind of a configuration: the first of k.Others that a flag or its function Is selects, or else k.
func (k Kind) detect(from config.From, flags map[string]*bool) Kind {
	for _, other := range k.Others {
		isChosen := other.Command != "" && *flags[other.Command]
		if isChosen || other.Is != nil && other.Is(from) {
			return other
		}
	}
	return k
}

// Command returns the validate command for k.
func Command(k Kind) cli.Command {
	return cli.Command{
		Name:     "validate",
		Synopsis: "Check a " + k.Name + "'s configuration",
		Args:     "<path>...",
		Long:     k.Long,
		Examples: k.Examples,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			noFiles := fs.Bool("no-files", false, "do not open the files that the configuration names, for checks on machines without them, such as in CI")
			show := fs.Bool("show", false, "show the value and the origin of each setting instead of a verdict")
			kinds := map[string]*bool{}
			for _, other := range k.Others {
				if other.Command != "" {
					kinds[other.Command] = fs.Bool(other.Command, false, "check the files as the command "+other.Command+" would read them")
				}
			}
			return func(_ context.Context, args []string) error {
				if len(args) == 0 {
					return cli.Usagef("at least one path is needed")
				}
				from := config.From{Paths: args, Environ: env.Environ}
				k := k.detect(from, kinds)
				if *show {
					settings, err := k.Settings(from)
					if err != nil {
						return Show(env, err)
					}
					return writeSettings(env, *format, settings)
				}
				err := k.Check(from, !*noFiles)
				var warnings []string
				if err == nil && !*noFiles && k.Warnings != nil {
					warnings = k.Warnings(from)
				}
				if *format == cli.JSON {
					return writeVerdict(env, k.Typos(env.Environ), warnings, err)
				}
				k.WarnOfTypos(env)
				for _, warning := range warnings {
					fmt.Fprintf(env.Stderr, "Warning: %s\n", warning)
				}
				if err != nil {
					return Show(env, err)
				}
				_, err = fmt.Fprintln(env.Stdout, "Configuration is valid!")
				return err
			}
		},
	}
}

func writeSettings(env cli.Env, format cli.Format, settings []config.Setting) error {
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, settings)
	}
	rows := cli.NewRows("SETTING", "VALUE", "FROM")
	for _, s := range settings {
		rows.Add(s.Path, s.Value, s.From)
	}
	return rows.Write(env.Stdout)
}

// The types for -format json.
type (
	verdict struct {
		Valid    bool      `json:"valid"`
		Problems []problem `json:"problems"`
		Warnings []string  `json:"warnings"` // about things that are valid but probably wrong
	}
	problem struct {
		File    string `json:"file,omitempty"` // empty: it comes from no file
		Line    int    `json:"line,omitempty"`
		Setting string `json:"setting,omitempty"` // by HCL path
		Message string `json:"message"`
	}
)

func writeVerdict(env cli.Env, typos []config.Typo, warnings []string, err error) error {
	v := verdict{Valid: err == nil, Problems: []problem{}, Warnings: []string{}}
	for _, typo := range typos {
		v.Warnings = append(v.Warnings, typo.String())
	}
	v.Warnings = append(v.Warnings, warnings...)
	var configErr *config.Error
	switch {
	case errors.As(err, &configErr):
		for _, p := range configErr.Problems {
			file, line := p.Position()
			message := p.Message
			if file == "" && p.Where != "" {
				message += " (" + p.Where + ")"
			}
			v.Problems = append(v.Problems, problem{file, line, p.Path, message})
		}
	case err != nil:
		v.Problems = append(v.Problems, problem{Message: err.Error()})
	}
	if werr := cli.WriteJSON(env.Stdout, v); werr != nil {
		return errors.Join(err, werr)
	}
	if err != nil {
		return cli.ErrReported
	}
	return nil
}

// WarnOfTypos prints a warning for each variable that is probably misspelled.
func (k Kind) WarnOfTypos(env cli.Env) {
	for _, typo := range k.Typos(env.Environ) {
		fmt.Fprintf(env.Stderr, "Warning: %v\n", typo)
	}
}

// Refuse prints err, the reason why an agent cannot start with the given configuration.
func (k Kind) Refuse(env cli.Env, from config.From, err error) error {
	if len(from.Paths) == 0 {
		fmt.Fprint(env.Stderr, "There is no -config <path>, so settings come only from flags and the environment.\n\n")
	}
	k.WarnOfTypos(env) // a typo may be the cause
	return Show(env, err)
}

// diagnosticWidth is the line length of diagnostics.
const diagnosticWidth = 100

// Show prints the problems of a configuration with the lines that cause them.
func Show(env cli.Env, err error) error {
	if rerr := config.Render(env.Stderr, err, diagnosticWidth, env.Terminal); rerr != nil {
		return errors.Join(err, rerr)
	}
	return cli.ErrReported
}
