package main

import (
	"context"
	"flag"
	"strings"

	"github.com/logd-io/logd/cmd/internal/aclcheck"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
)

func aclCheckCommand() cli.Command {
	return cli.Command{
		Name:     "acl check",
		Synopsis: "Ask a policy about a call, without a cluster",
		Args:     "<principal> <action> <topic>",
		Long: `Decides as a node with these files would. -config takes the files of 'logd agent' or
'logd serve', and only their acl block has to be valid. As for a node, flags take precedence
over variables like LOGD_ACL_POLICY, and those over the files.

The topic may be * for all. For consume.group and produce.transaction, give the group or the
transactional id in its place, as in a rule.

The command exits with 0 if the call is allowed. If it is refused, the command names the first
missing rule and exits with 1. It exits with 2 if the question or a file is malformed.`,
		Examples: `acl check -config logd.hcl alice produce orders
acl check -config logd.hcl -via gateway -consumer billing alice consume.commit orders
acl check -acl-policy policy.csv -acl-consumer-names enforce alice consume.group billing`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			from := config.From{Environ: env.Environ}
			from.Bind(fs, map[string]string{
				"acl.policy":         "`file` with the rules",
				"acl.model":          "`file` with the casbin model. Default: the configuration's, or the built-in one",
				"acl.consumer_names": "`off|warn|enforce`. Default: the configuration's, or off",
				"revoked_file":       "`file` with revoked principals. Default: the configuration's, or none",
			})
			var q aclcheck.Question
			fs.StringVar(&q.Via, "via", "", "`name` of the proxy that makes the call; that of logd serve is named proxy. Default: the principal calls a node")
			fs.StringVar(&q.Consumer, "consumer", "", "`name` of the cursor or queue that the call uses")
			fs.StringVar(&q.Role, "role", "", "`client|admin`: the role of the principal's certificate, without -via. Default: the least that can have the action")
			format := cli.FormatFlag(fs)
			return func(_ context.Context, args []string) error {
				if len(args) != 3 {
					return cli.Usagef("give a principal, an action and a topic, like: alice produce orders")
				}
				q.Principal, q.Action, q.Object = strings.TrimSpace(args[0]), strings.TrimSpace(args[1]), strings.TrimSpace(args[2])
				result, err := aclcheck.Ask(from, q)
				if err != nil {
					// Exit code 1 means a refusal, so a script must not get it for a file that does not load.
					return &cli.UsageError{Err: err}
				}
				return writeACLResult(env, *format, result)
			}
		},
	}
}

func writeACLResult(env cli.Env, format cli.Format, r aclcheck.Result) error {
	text := "Refused"
	if r.Allowed {
		text = "Allowed"
	}
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	if err := format.Answer(env.Stdout, r, text+"\n"); err != nil || r.Allowed {
		return err
	}
	return cli.ErrReported
}
