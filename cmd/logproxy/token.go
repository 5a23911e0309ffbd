package main

import (
	"context"
	"flag"
	"time"

	"github.com/logd-io/logd/cmd/internal/tokenfile"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// addedToken is the result of the command token add.
type addedToken struct {
	Token     string    `json:"token"`
	Principal string    `json:"principal"`
	Expires   time.Time `json:"expires,omitzero"`
}

func tokenAddCommand() cli.Command {
	return cli.Command{
		Name:     "token add",
		Args:     "<principal>",
		Synopsis: "Make a bearer token, and add it to a token file",
		Long: `Prints a new random token, and appends its hash to the file of listener.token_file. The token
itself is stored nowhere. A running proxy accepts it within two seconds. To revoke a token,
remove its line.`,
		Examples: "token add -file tokens shop\ntoken add -file tokens -expires 90d shop",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			file := fs.String("file", "", "the token `file`, which is created if it is missing. Required")
			expires := fs.String("expires", "", "when the token expires: a `duration` like 90d, or a time like 2030-12-31T12:00:00Z. Default: never")
			format := cli.FormatFlag(fs)
			return func(_ context.Context, args []string) (err error) {
				if len(args) != 1 {
					return cli.Usagef("name one principal, like shop")
				}
				if *file == "" {
					return cli.Usagef("-file is required: the file of listener.token_file")
				}
				added := addedToken{Principal: args[0]}
				if err := tlsconf.CheckName(added.Principal); err != nil {
					return cli.Usagef("the principal's %v", err)
				}
				// A script's unset variable must not make a token that lasts for ever.
				if cli.IsSet(fs, "expires") {
					added.Expires, err = parseExpiry(*expires, time.Now())
					if err != nil {
						return err
					}
				}
				added.Token, err = tokenfile.Add(*file, added.Principal, added.Expires)
				if err != nil {
					return err
				}
				return format.Answer(env.Stdout, added, added.Token+"\n")
			}
		},
	}
}

// parseExpiry returns the time that -expires names, in whole seconds.
func parseExpiry(text string, now time.Time) (time.Time, error) {
	delay, at, err := syntax.ParseDue(text, now)
	if err != nil {
		return time.Time{}, cli.Usagef("-expires: %v", err)
	}
	expires := now.Add(delay)
	if at != nil {
		expires = *at
	}
	expires = expires.UTC().Truncate(time.Second)
	if !expires.After(now) {
		return time.Time{}, cli.Usagef("-expires: %q is not in the future: write a duration like 90d, or leave the flag out", text)
	}
	return expires, nil
}
