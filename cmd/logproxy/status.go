package main

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/cmd/internal/admincmd"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/pkg/proxy"
)

func statusCommand() cli.Command {
	return cli.Command{
		Name:     "status",
		Synopsis: "Show how the proxy sees the cluster",
		Long: `Asks the proxy's admin server, which serves only its own machine or, with TLS, holders
of a certificate of role admin. ROLE is what the proxy uses a node for: it sends produces
to the leader, and reads to followers.

With -watch, new events follow, one per line: changes of the leader, delayed produces,
ejected and slow nodes, retries, refusals, certificates. In JSON, each line is an object with
either an event or, once a second, the status.`,
		Examples: `status
status -watch
status -format json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			admin := adminFlags(fs, env)
			format := cli.FormatFlag(fs)
			follow := fs.Bool("watch", false, "also show new events, until you stop the command or the proxy ends")
			return func(ctx context.Context, _ []string) error {
				if *follow {
					return watch(ctx, env, admin, *format == cli.JSON)
				}
				return admincmd.ShowStatus(ctx, env, admin, *format, writeStatus)
			}
		},
	}
}

// watch shows the status and then new events.
func watch(ctx context.Context, env cli.Env, admin *cli.AdminConnect, asJSON bool) error {
	a, err := admin.Open()
	if err != nil {
		return err
	}
	statusShown := false
	lines := json.NewEncoder(env.Stdout)
	err = a.Events(ctx, func(kind string, data []byte) error {
		if asJSON {
			return lines.Encode(map[string]json.RawMessage{kind: data})
		}
		switch kind {
		case "status":
			if statusShown {
				return nil
			}
			statusShown = true
			var st proxy.Status
			if err := json.Unmarshal(data, &st); err != nil {
				return fmt.Errorf("decode the proxy's status: %w", err)
			}
			if err := writeStatus(env, st); err != nil {
				return err
			}
			_, err := fmt.Fprintln(env.Stdout)
			return err
		case "event":
			var e proxy.Event
			if err := json.Unmarshal(data, &e); err != nil {
				return fmt.Errorf("decode an event of the proxy: %w", err)
			}
			_, err := fmt.Fprintln(env.Stdout, formatEvent(e))
			return err
		case "gone":
			_, err := fmt.Fprintln(env.Stdout, "(some events are missing: they came faster than they were read)")
			return err
		}
		return nil
	})
	if err == nil && ctx.Err() == nil {
		fmt.Fprintln(env.Stderr, "The proxy has stopped.")
	}
	return err
}

// formatEvent formats an event for people.
func formatEvent(e proxy.Event) string {
	text := e.Text
	if e.Node != "" {
		text = e.Node + " " + text
	}
	if e.Times > 1 {
		text += fmt.Sprintf(" (%d times)", e.Times)
	}
	return fmt.Sprintf("%s  %-7s  %s", e.Time.Local().Format(time.TimeOnly), e.Severity, text)
}

func formatCapability(c proxy.Availability) string {
	if c.OK {
		return "yes: " + c.Why
	}
	return "no: " + c.Why
}

func writeStatus(env cli.Env, st proxy.Status) error {
	facts := admincmd.StatusFacts(st.ID, st.Version, st.Ready, st.Reasons)
	facts.Add("Can write", formatCapability(st.Write))
	facts.Add("Can read", formatCapability(st.Read))
	for _, n := range st.Nodes {
		if why := n.Avoidance(); why != "" {
			facts.Add("Avoided", why)
		}
	}
	facts.Add("Listener", st.Addrs.Listener)
	facts.Add("Gossip", st.Addrs.Gossip)
	facts.Add("Cluster", st.ClusterID)
	if st.FormerID != "" {
		facts.Add("Before", st.FormerID+" was served before this proxy was restarted")
	}
	if st.OtherID != "" {
		facts.Add("Not served", st.OtherID+", which nodes belong to")
	}
	facts.Add("Leader", st.LeaderID)
	facts.Add("Term", st.Term)
	if err := facts.Write(env.Stdout); err != nil {
		return err
	}
	fmt.Fprintln(env.Stdout)
	nextColumn := "NEXT OFFSET"
	if slices.ContainsFunc(st.Nodes, func(n proxy.NodeStatus) bool { return n.Next == nil && n.Position != nil }) {
		nextColumn = "POSITION" // the cluster has topics
	}
	rows := cli.NewRows("NODE", "ADDRESS", "ROLE", "CONNECTION", nextColumn, "LAG", "IN FLIGHT", "STATE")
	for _, n := range st.Nodes {
		rows.Add(n.ID, n.Address, n.Role(), n.Connection, cmp.Or(optionalCell(n.Next), optionalCell(n.Position)), optionalCell(n.Lag), n.InFlight, n.State())
	}
	return rows.Write(env.Stdout)
}

// optionalCell returns the cell for a number that may be unknown.
func optionalCell[T ~uint64](n *T) any {
	if n == nil {
		return nil
	}
	return uint64(*n)
}
