package main

import (
	"context"
	"flag"
	"fmt"
	"strings"

	"github.com/logd-io/logd/cmd/internal/nodes"
	"github.com/logd-io/logd/cmd/internal/standalone"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/pkg/apierr"
)

type upgradeResult struct {
	Previous uint32 `json:"previous_format"`
	Format   uint32 `json:"format"`
	DryRun   bool   `json:"dry_run"`
	// Effects are sentences for a person.
	Effects []string `json:"effects,omitempty"`
}

func (r *upgradeResult) effectsText() string {
	if len(r.Effects) == 0 {
		return ""
	}
	return "What the switch affects:\n  - " + strings.Join(r.Effects, "\n  - ") + "\n"
}

func upgradeCommand() cli.Command {
	return cli.Command{
		Name:     "operator upgrade",
		Synopsis: "Switch the cluster to the newest storage format",
		Long: `Switches a running cluster to the newest format of this version. This cannot be undone:
older versions can no longer read the data. Clients keep working. First upgrade the proxies,
mirrors and backup programs. The switch deletes nothing, and a new cluster needs none.
docs/ops/upgrade.md has the steps.

The command first names the queues, topics and lines of the policy for which the new format
has other rules, each with the step to take.

Every node must be running a version that reads the format, whichever of them leads. Otherwise
the command names the nodes that are old or do not respond, changes nothing, and exits with 1.

Data from before format 6 is migrated when a majority of its nodes starts with this version.
If that changes rules which the cluster uses, the nodes serve no clients until this command
confirms it.

Give the address of any node and a certificate of role admin, or -data-dir.`,
		Examples: "operator upgrade -address node1:8400 -dry-run\noperator upgrade -data-dir data",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			format := cli.FormatFlag(fs)
			yes := yesFlag(fs)
			dryRun := fs.Bool("dry-run", false, "only check the nodes, and name what the switch affects")
			dir := fs.String("data-dir", "", "`directory` of a running logd serve or logd dev. It replaces the address and the certificates")
			return func(ctx context.Context, _ []string) (err error) {
				if *dir != "" {
					address, admin, err := standalone.FindNode(*dir)
					if err != nil {
						return err
					}
					connect.UseNode(address, admin)
				}
				err = upgrade(ctx, env, connect, *format, *yes, *dryRun)
				if *dir == "" && mayBeWrongServer(err) {
					return fmt.Errorf("%w\nFor logd serve or logd dev, run this on its machine: logd operator upgrade -data-dir <directory>", err)
				}
				return err
			}
		},
	}
}

// mayBeWrongServer reports whether err may come from a listener for clients, or from an address without a node.
func mayBeWrongServer(err error) bool {
	switch cli.Code(err) {
	case "PermissionDenied", "Unauthenticated", "Unimplemented":
		return true
	case "Unavailable":
		return apierr.ReasonOf(err) == ""
	}
	return false
}

func upgrade(ctx context.Context, env cli.Env, connect *cli.Connect, format cli.Format, yes, dryRun bool) error {
	plan, err := nodes.PlanUpgrade(ctx, connect)
	if err != nil {
		return err
	}
	r := upgradeResult{Previous: plan.GetPreviousFormat(), Format: plan.GetFormat(), DryRun: dryRun, Effects: plan.GetEffects()}
	switch {
	case r.Previous == r.Format:
		return format.Answer(env.Stdout, r, fmt.Sprintf("==> The cluster already has format %d\n", r.Format))
	case dryRun:
		result := fmt.Sprintf("==> The cluster can switch from format %d to format %d; nothing was changed\n", r.Previous, r.Format)
		return format.Answer(env.Stdout, r, r.effectsText()+result)
	case !yes:
		warning := fmt.Sprintf("The switch from format %d to format %d cannot be undone: you can no longer roll back to an older version.\n"+
			"First upgrade all proxies, mirrors and backup programs.", r.Previous, r.Format)
		if err := confirm(env, format, r.effectsText()+warning, "upgrade"); err != nil {
			return err
		}
	}
	if err := nodes.Upgrade(ctx, connect, r.Format); err != nil {
		return err
	}
	result := fmt.Sprintf("==> The cluster has switched permanently to format %d\n", r.Format)
	if yes { // otherwise the question has shown them
		result = r.effectsText() + result
	}
	return format.Answer(env.Stdout, r, result)
}
