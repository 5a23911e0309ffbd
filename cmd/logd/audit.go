package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/audit"
	"github.com/logd-io/logd/pkg/client"
)

func auditDigestCommand() cli.Command {
	return cli.Command{
		Name:     "audit digest",
		Synopsis: "Store the hashes of a topic's new records",
		Args:     "<dir>",
		Long: `Adds one numbered file to the directory, with a hash of each new record. The output is that file's
SHA-256, the head, which covers all earlier files too. Keep it where the cluster's operators
cannot change it. Without new records or a raised retention period, the command adds nothing and
prints the same head.

Pass the last head as -head, or the new one vouches for whatever is in the directory.
-address is a proxy or any node. You need only the permission consume.read.`,
		Examples: `audit digest -topic audit digests
audit digest -topic audit -format json digests`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := auditFlags(fs, env)
			var o audit.DigestOptions
			fs.Func("head", "`hash` that the last run has printed; the newest file must have it", onlyOnce(parseInto(&o.Head, audit.ParseHash)))
			return func(ctx context.Context, args []string) error {
				if len(args) != 1 || *c.topic == "" {
					return cli.Usagef("give -topic, and name the directory of the digests")
				}
				return c.withTopic(ctx, func(t *client.Topic) error { return c.digest(ctx, t, args[0], o) })
			}
		},
	}
}

func auditVerifyCommand() cli.Command {
	return cli.Command{
		Name:     "audit verify",
		Synopsis: "Compare a topic or an export with its digests",
		Args:     "<dir>",
		Long: `Checks the digests in the directory against -head, and each record against its digest. A record
that is absent or erased must be listed in -erased, or have expired: it is gone from the topic's
start, and past the retention period in its digest, or a longer one that the topic has got since.
Otherwise the command names the offsets, and exits with 1.

The records come from -topic, which may be a restored or mirrored copy. Or they come from -i, the
output of 'logd consume -with-times', which needs no server. Nothing is proved about a record
before its digest. -address is a proxy or any node. You need only the permission consume.read.`,
		Examples: `audit verify -topic audit -head 7c361ddd854f7038a1bd9210ae7eae9fd08669571241026727042e1d616805b1 digests
audit verify -i audit.jsonl -head 7c361ddd854f7038a1bd9210ae7eae9fd08669571241026727042e1d616805b1 -erased 3,20-29 digests`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := auditFlags(fs, env)
			input := fs.String("i", "", "read the records from this `file` of JSON lines in place of -topic; - is stdin")
			o := verifyFlags(fs)
			return func(ctx context.Context, args []string) error {
				switch {
				case len(args) != 1:
					return cli.Usagef("name the directory of the digests")
				case len(o.Heads) == 0:
					return cli.Usagef("give -head with the hash that 'logd audit digest' has printed: without it, the digests could be forged too")
				case *input == "" && *c.topic == "":
					return cli.Usagef("give -topic, or -i with an export")
				case *input != "" && cli.IsSet(fs, "topic"):
					return cli.Usagef("give either -topic or -i: an export proves nothing about the topic as it is now")
				case *input == "":
					return c.withTopic(ctx, func(t *client.Topic) error {
						return c.verify(func() (*audit.Report, error) { return audit.VerifyTopic(ctx, t, args[0], *o) })
					})
				}
				lines, err := cli.OpenInput(env, *input)
				if err != nil {
					return err
				}
				defer lines.Close()
				cli.ResetSignals() // nothing needs a cleanup, and a read of stdin would not notice an interrupt
				return c.verify(func() (*audit.Report, error) { return audit.Verify(ctx, audit.ReadLines(lines), args[0], *o) })
			}
		},
	}
}

func verifyFlags(fs *flag.FlagSet) *audit.VerifyOptions {
	o := new(audit.VerifyOptions)
	fs.Func("head", "`hash` that 'logd audit digest' has printed, or a list of them; repeatable", func(text string) error {
		heads, err := audit.ParseHeads(text)
		o.Heads = append(o.Heads, heads...)
		return err
	})
	fs.Func("erased", "`list` of the offsets of approved erasures, like 3,17,20-29; repeatable", func(text string) error {
		erased, err := audit.ParseErased(text)
		o.Erased = append(o.Erased, erased...)
		return err
	})
	return o
}

// auditCall has the flags that both audit commands share.
type auditCall struct {
	topicCall
	topic *string
}

func auditFlags(fs *flag.FlagSet, env cli.Env) auditCall {
	return auditCall{topicFlags(fs, env, cli.Sidecar), fs.String("topic", "", "`name` of the topic")}
}

// withTopic connects to a proxy or the leader, since only the leader describes topics.
func (c auditCall) withTopic(ctx context.Context, use func(*client.Topic) error) error {
	if err := record.CheckTopic(*c.topic); err != nil {
		return &cli.UsageError{Err: err}
	}
	server, err := c.connect.FindLeader(ctx, c.connect.CallTimeout())
	if err != nil {
		return err
	}
	defer server.Close()
	return use(server.Topic(*c.topic))
}

func (c auditCall) digest(ctx context.Context, t *client.Topic, dir string, o audit.DigestOptions) error {
	progress := cli.ShowElapsed(c.env, "hashing")
	d, err := audit.Digest(ctx, t, dir, o)
	progress.Stop()
	if err != nil {
		return err
	}
	if !d.IsAppendOnly {
		warnf(c.env)("topic %s is not append-only, so its writers can be forged and erased records guessed; run logd topic set -append-only %s", d.Topic, cli.WholeTopicArg(d.Topic))
	}
	if d.Gone.Count > 0 {
		warnf(c.env)("the offsets %s were erased or deleted before this digest; 'logd audit verify' needs them in -erased", d.Gone)
	}
	switch {
	case *c.format == cli.JSON:
	case d.IsNew:
		fmt.Fprintf(c.env.Stderr, "==> Added %s: offsets [%d, %d), retention period %s\n", d.Path, d.From, d.Next, cmp.Or(cli.AgeText(float64(d.RetainSeconds)), "none"))
	default:
		fmt.Fprintf(c.env.Stderr, "==> No new records since %s\n", d.Path)
	}
	return c.format.Answer(c.env.Stdout, d, d.Head.String()+"\n")
}

func (c auditCall) verify(compare func() (*audit.Report, error)) error {
	progress := cli.ShowElapsed(c.env, "verifying")
	report, err := compare()
	progress.Stop()
	if report == nil {
		return err
	}
	if report.IsAgeRaised {
		warnf(c.env)("topic %s has a longer retention period than its digests, and is a copy or was in format 5 at the raise, so a record that was "+
			"trimmed since can pass as expired; run 'logd audit digest' now, and verify with its head from then on", report.Topic)
	}
	if report.Removed.Count+report.Undigested.Count > 0 {
		err = fmt.Errorf("%w; list approved erasures in -erased", err)
	}
	return errors.Join(err, writeAuditReport(c.env.Stdout, *c.format, auditResult{err == nil, report}))
}

type auditResult struct {
	IsVerified bool `json:"verified"`
	*audit.Report
}

// writeAuditReport leaves the mismatches out of the text, since the command's error names them.
func writeAuditReport(w io.Writer, format cli.Format, r auditResult) error {
	if format == cli.JSON {
		return cli.WriteJSON(w, r)
	}
	facts := []cli.Fact{{Name: "Offsets", Value: fmt.Sprintf("[%d, %d)", r.From, r.Next)}, {Name: "Matching Records", Value: fmt.Sprint(r.Matched)}}
	add := func(name string, o audit.Offsets) {
		if o.Count > 0 {
			facts = append(facts, cli.Fact{Name: name, Value: "offsets " + o.String()})
		}
	}
	add("Erased", r.Erased)
	add("Listed, Not Erased", r.NotErased)
	add("Expired", r.Expired)
	add("Not Covered", r.Uncovered)
	if r.NewerFiles > 0 {
		facts = append(facts, cli.Fact{Name: "Unused Files", Value: fmt.Sprint(r.NewerFiles, " after the given head")})
	}
	if !r.IsVerified {
		return cli.WriteFacts(w, "Topic "+r.Topic+" does not match its digests", facts)
	}
	return cli.WriteFacts(w, "Verified topic "+r.Topic, facts)
}
