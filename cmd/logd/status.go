package main

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/admincmd"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/agent"
)

func statusCommand() cli.Command {
	return cli.Command{
		Name:     "status",
		Synopsis: "Show the state of the node on this machine",
		Long: `Asks the node's admin server, which serves only its own machine or, with TLS, holders of a
certificate of role admin.

The column POLICY has a digest of each node's acl. The command warns if they differ. It also
lists the rules that calls at this node will need under consumer_names = "enforce".`,
		Examples: "status\nstatus -format json",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			admin := adminFlags(fs, env)
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, _ []string) error {
				return admincmd.ShowStatus(ctx, env, admin, *format, writeStatus)
			}
		},
	}
}

func writeStatus(env cli.Env, st agent.Status) error {
	facts := admincmd.StatusFacts(st.ID, st.Version, st.Ready, st.Reasons)
	for _, warning := range st.Warnings {
		facts.Add("Unhealthy", warning)
	}
	facts.Add("State", st.State)
	facts.Add("Leader", st.LeaderID)
	facts.Add("Term", st.Term)
	facts.Add("Cluster", st.ClusterID)
	switch {
	case st.Format >= protocol.Current:
		facts.Add("Format", st.Format)
	case !st.Ready: // the node may have yet to apply a switch
	case st.Format >= protocol.Oldest:
		facts.Add("Format", fmt.Sprintf("%d; logd operator upgrade switches to %d", st.Format, protocol.Current))
	case st.Format > 0:
		facts.Add("Format", fmt.Sprintf("%d; %v", st.Format, protocol.TooOld("this cluster")))
	}
	offsets := fmt.Sprintf("%d to %d", st.Lowest, st.Next)
	if st.Topics.Enabled {
		facts.Add("Position", st.Position)
		facts.Add("Topics", fmt.Sprintf("%d besides default", st.Topics.Count))
		offsets += " in default"
	}
	if !st.Ready && st.Next == 0 && st.Position > 0 {
		offsets = "unknown until the node is ready" // "0 to 0" would look like lost records
	}
	facts.Add("Offsets", offsets)
	disk := fmt.Sprintf("%d MiB free", st.DiskFree>>20)
	if st.DiskLow {
		disk += ", which is too little"
	}
	if t := st.Topics; t.Enabled && t.Holder != "" {
		disk += fmt.Sprintf("; topic %s holds %s", t.Holder, syntax.CompactSize(t.Held))
	}
	facts.Add("Disk", disk)
	addPackFacts(facts, &st.Packs)
	addBucketFacts(facts, &st.Bucket)
	for _, warning := range st.Topics.Warnings {
		facts.Add("Warning", warning)
	}
	addACLFacts(facts, &st.ACL)
	if st.Clock != "" {
		facts.Add("Clock", st.Clock)
	}
	if st.Repairs != "" {
		facts.Add("Repairs", "waits for "+st.Repairs)
	}
	if len(st.Unreached) > 0 {
		facts.Add("Unreached", strings.Join(st.Unreached, ", "))
	}
	if err := facts.Write(env.Stdout); err != nil {
		return err
	}
	fmt.Fprintln(env.Stdout)
	rows := cli.NewRows("MEMBER", "ROLE", "GOSSIP", "ADDRESS", "VOTER", "VERSION", "POLICY")
	for _, m := range st.Members {
		rows.Add(m.ID, m.Role, m.State, m.Address, voterCell(m.ID, m.Voter), m.Version, policyOf(m))
	}
	if err := writeMembers(env, rows, st); err != nil {
		return err
	}
	return writeMissingRules(env, st.ACL.MissingRules)
}

func addACLFacts(facts *cli.Rows, acl *agent.ACL) {
	if acl.ConsumerNames == "warn" || acl.ConsumerNames == "enforce" {
		facts.Add("Consumer names", acl.ConsumerNames)
	}
	for _, warning := range acl.Warnings {
		facts.Add("Warning", warning)
	}
}

// policyOf returns the digest of a node's policy. A proxy has none.
func policyOf(m agent.Member) string {
	if m.Policy == "" && m.Role == string(membership.RoleStorage) {
		return "unknown"
	}
	return m.Policy
}

// writeMissingRules prints the rules as lines of a policy, so that they can be pasted.
func writeMissingRules(env cli.Env, rules []string) error {
	if len(rules) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(env.Stdout, "\nCalls that this node has served lack these rules for the names of their cursors, queues and groups:\n%s\n", strings.Join(rules, "\n"))
	return err
}

func addPackFacts(facts *cli.Rows, p *agent.Packs) {
	if p.Bytes > 0 {
		facts.Add("Packs", fmt.Sprintf("%s, %s of them reclaimable", syntax.CompactSize(p.Bytes), syntax.CompactSize(p.Reclaimable)))
	}
	if p.Unpacked > 0 {
		facts.Add("Unpacked", fmt.Sprintf("%s, from the last %s", syntax.CompactSize(p.Unpacked), time.Duration(p.UnpackedAge)*time.Second))
	}
	if p.MissingBytes > 0 {
		facts.Add("To fetch", fmt.Sprintf("%s in %d packs", syntax.CompactSize(p.MissingBytes), p.Missing+p.Corrupt))
	}
	if p.PurgePending {
		facts.Add("Purge", "pending: deleted records may still be on this disk")
	}
}

func addBucketFacts(facts *cli.Rows, b *agent.Bucket) {
	if b.URL == "" {
		return
	}
	facts.Add("Bucket", b.URL)
	facts.Add("Uploaded", fmt.Sprintf("%s, %s of them evicted; %s to upload", syntax.CompactSize(b.Stored), syntax.CompactSize(b.Evicted), syntax.CompactSize(b.Pending)))
	switch at := b.RestorePoint.Format(time.RFC3339); {
	case b.RestorePoint.IsZero():
		facts.Add("Restore point", "none yet")
	case b.RestorePointAge == 0:
		facts.Add("Restore point", at+", up to date")
	default:
		facts.Add("Restore point", fmt.Sprintf("%s, %s behind", at, time.Duration(b.RestorePointAge)*time.Second))
	}
}

func waitCommand() cli.Command {
	return cli.Command{
		Name:     "wait",
		Synopsis: "Wait until the node on this machine can serve",
		Long: `Exits with 0 as soon as the node is ready. If the node is not ready in time, the command shows
why and exits with 1. It is meant for health checks, and for restarting one node after another.

A ready node does not always count for the majority: one that started empty votes some seconds
later, and one with an almost full disk refuses records. Use -voter before you stop another node.
It does not notice a disk that is only below its reserve.`,
		Examples: `wait -timeout 1m
wait -voter`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			return admincmd.WaitAction(fs, adminFlags(fs, env), fs.Bool("voter", false, "also wait until the node votes and does not refuse records"))
		},
	}
}
