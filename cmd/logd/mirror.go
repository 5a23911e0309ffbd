package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/cmd/internal/daemon"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/mirror"
)

func mirrorCommand(build telemetry.Build) cli.Command {
	return cli.Command{
		Name:        "mirror",
		LongRunning: true,
		Synopsis:    "Copy topics to a second cluster for failover",
		Long: `Copies topics with their offsets, keys, headers, times, cursors and queues, until SIGTERM or
SIGINT. The target refuses other writers to these topics until 'logd mirror promote'; the
mirror then exits with 1. It keeps no state, so you may kill it, or run two.

It needs a certificate of role admin for each cluster. Flags take precedence over the
environment (like LOGD_MIRROR_RATE), then comes the mirror block of -config.`,
		Examples: `mirror -config mirror.hcl
mirror -from a1:8400 -to b1:8400 -topic 'orders.*' -rate 20MiB`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			flags := bindMirror(fs, env, map[string]string{
				"mirror.topics":        "`pattern` of the topics to copy, with * for any text; repeatable. The target remembers it.\nDefault: the remembered ones, or all topics",
				"mirror.rate":          "`size` of the records to copy in a second, like 20MiB. Default: any",
				"mirror.max_lag":       maxLagUsage,
				"mirror.admin_address": "`host:port` for the page, /metrics and /readyz. Default: 127.0.0.1:8422",
				"log_level":            agentSettings()["log_level"],
				"log_format":           agentSettings()["log_format"],
			})
			return func(ctx context.Context, _ []string) error {
				conf, err := flags.load(needsSource | needsTarget)
				if err != nil {
					return err
				}
				return runMirror(ctx, conf, build, env)
			}
		},
	}
}

const maxLagUsage = "`duration` that the target may lag before the mirror reports a problem. Default: 1m"

func runMirror(ctx context.Context, conf config.MirrorFile, build telemetry.Build, env cli.Env) error {
	defer daemon.TuneRuntime()()
	registry := telemetry.NewRegistry("logd_mirror", build)
	logger, err := telemetry.NewLogger(telemetry.LogOptions{Name: "mirror", Level: conf.LogLevel, Format: conf.LogFormat, Output: env.Stderr})
	if err != nil {
		return err
	}
	m, err := mirror.Open(conf, logger)
	if err != nil {
		return err
	}
	defer m.Close()
	p, err := m.Listen(registry)
	if err != nil {
		return err
	}
	return daemon.Serve(ctx, env, daemon.Service{Title: "logd mirror running!", Process: p, Facts: []cli.Fact{
		{Name: "Version", Value: build.String()},
		{Name: "Source", Value: strings.Join(conf.Mirror.From.Addresses, ", ")},
		{Name: "Target", Value: strings.Join(conf.Mirror.To.Addresses, ", ")},
		{Name: "Admin", Value: p.AdminAddr()},
	}})
}

// mirrorFlags are the flags that all mirror commands share.
type mirrorFlags struct {
	from config.From
	env  cli.Env
}

// mirrorNeeds says which clusters a command requires.
type mirrorNeeds int

const (
	needsSource mirrorNeeds = 1 << iota
	needsTarget
)

// bindMirror adds the flags for both clusters. It also adds a flag for each setting in the given map, which maps HCL
// paths to usage texts.
func bindMirror(fs *flag.FlagSet, env cli.Env, more map[string]string) *mirrorFlags {
	f := &mirrorFlags{config.From{Environ: env.Environ}, env}
	settings := map[string]string{"mirror.timeout": "`duration` after which a cluster without a leader counts as unavailable. Default: 15s"}
	for block, role := range map[string]string{"mirror.from": "source", "mirror.to": "target"} {
		settings[block+".addresses"] = "`host:port` of a node of the " + role + "; repeatable"
		settings[block+".tls.ca_file"] = "`file` with the CA certificates of the " + role + ". Default: LOGD_CACERT"
		settings[block+".tls.cert_file"] = "`file` with your certificate for the " + role + ". Default: LOGD_CERT"
		settings[block+".tls.key_file"] = "`file` with its key. Default: LOGD_KEY"
	}
	maps.Copy(settings, more)
	f.from.Bind(fs, settings)
	return f
}

func (f *mirrorFlags) load(n mirrorNeeds) (config.MirrorFile, error) {
	mirrorConfigKind().WarnOfTypos(f.env)
	conf, err := loadMirror(f.from)
	switch {
	case err != nil:
	case n&needsSource != 0 && len(conf.Mirror.From.Addresses) == 0:
		err = cli.Usagef("name the source: -from, or -config with a mirror block")
	case n&needsTarget != 0 && len(conf.Mirror.To.Addresses) == 0:
		err = cli.Usagef("name the target: -to, or -config with a mirror block")
	}
	return conf, err
}

// action returns an action that opens the mirror configured by the flags, runs the callback, and closes the mirror.
func (f *mirrorFlags) action(n mirrorNeeds, do func(context.Context, *mirror.Mirror, []string) error) cli.Action {
	return func(ctx context.Context, args []string) error {
		conf, err := f.load(n)
		if err != nil {
			return err
		}
		m, err := mirror.Open(conf, hclog.NewNullLogger())
		if err != nil {
			return err
		}
		defer m.Close()
		return do(ctx, m, args)
	}
}

const sourceUsage = "`uuid` of the source, if it does not respond and the target has several"

func mirrorStatusCommand() cli.Command {
	return cli.Command{
		Name:     "mirror status",
		Synopsis: "Show how far the target is behind",
		Long: `Compares the clusters topic by topic, with or without a running mirror. It exits with 1 if a
topic is stopped, the source does not respond, or the target is more than -max-lag behind.`,
		Examples: `mirror status -config mirror.hcl`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			peer := fs.String("cluster", "", sourceUsage)
			flags := bindMirror(fs, env, map[string]string{"mirror.max_lag": maxLagUsage})
			return flags.action(needsTarget, func(ctx context.Context, m *mirror.Mirror, _ []string) error {
				s, err := m.Status(ctx, *peer)
				if err == nil {
					err = writeMirror(env.Stdout, *format, &s)
				}
				if err == nil && len(s.Problems) > 0 {
					return cli.ErrReported
				}
				return err
			})
		},
	}
}

func mirrorPromoteCommand() cli.Command {
	return cli.Command{
		Name:     "mirror promote",
		Synopsis: "End the mirror, and fail over to the target",
		Long: `Seals the mirror's topics in the source, so that it refuses producers, and copies the rest.
The target then has every record that the source has acknowledged. It accepts producers and
consumers, and refuses mirrors from this source. You may retry the command, but not undo it.

If the source does not respond or a topic is stopped, the command prints for each topic the last
offset copied and the last one seen in the source. It then promotes only with -force, and the
topics leave a gap, so that no new record gets the offset of a lost one.`,
		Examples: `mirror promote -config mirror.hcl
mirror promote -to b1:8400 -force`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			peer := fs.String("cluster", "", sourceUsage)
			force := fs.Bool("force", false, "promote even if the target may lack records")
			jumpTo := gapFlag(fs)
			return bindMirror(fs, env, nil).action(needsTarget, func(ctx context.Context, m *mirror.Mirror, _ []string) error {
				if jumpTo() == 0 {
					m.LeaveNoGap()
				}
				progress := cli.ShowElapsed(env, "copying the last records and promoting")
				s, err := m.Promote(ctx, *peer, *force)
				progress.Stop()
				if errors.Is(err, mirror.ErrIncomplete) {
					err = fmt.Errorf("%w\nWith -force, the target is promoted with the records that it has", err)
				} else if err != nil {
					return err
				}
				err = errors.Join(writeMirror(env.Stdout, *format, &s), err)
				if s.NextOffsetsFrom != 0 && *format == cli.Table {
					fmt.Fprintf(env.Stdout, "Next offsets: %s.\n", nextOffsetFact(record.Offset(s.NextOffsetsFrom)).Value)
				}
				return err
			})
		},
	}
}

func mirrorSealCommand() cli.Command {
	return cli.Command{
		Name:     "mirror seal",
		Synopsis: "Make the source refuse producers",
		Long: `Seals the mirror's topics in the source, and shows which records the target lacks. Use it when
a source comes back after 'logd mirror promote -force'.`,
		Examples: `mirror seal -config mirror.hcl`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			return bindMirror(fs, env, nil).action(needsSource|needsTarget, func(ctx context.Context, m *mirror.Mirror, _ []string) error {
				s, err := m.Seal(ctx)
				if err != nil {
					return err
				}
				return writeMirror(env.Stdout, *format, &s)
			})
		},
	}
}

func mirrorUnsealCommand() cli.Command {
	return cli.Command{
		Name:     "mirror unseal",
		Synopsis: "Make a sealed source accept producers again",
		Long: `Cancels a promotion that has failed halfway. It needs only the source. If the target is
promoted, both clusters accept records afterwards, and their topics differ permanently.`,
		Examples: `mirror unseal -from a1:8400`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			peer := fs.String("cluster", "", "`uuid` of the target, if the source is sealed for several")
			return bindMirror(fs, env, nil).action(needsSource, func(ctx context.Context, m *mirror.Mirror, _ []string) error {
				patterns, err := m.Unseal(ctx, *peer)
				if err != nil {
					return err
				}
				return format.Answer(env.Stdout, map[string]any{"patterns": patterns}, "==> Unsealed the topics "+strings.Join(patterns, " ")+"\n")
			})
		},
	}
}

func mirrorSkipCommand() cli.Command {
	return cli.Command{
		Name:     "mirror skip",
		Synopsis: "Skip records that the source dropped",
		Args:     "<pattern>...",
		Long: `A copy stops if the source has dropped records that the target lacks. The command resumes such
copies at the source's lowest offset, and copies until the target has caught up. Offsets have no
holes, so these copies lose their records before the gap; 'logd backup -topic' can save them
first. On a terminal the command asks before it skips; elsewhere it needs -yes.`,
		Examples: `mirror skip -config mirror.hcl orders`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			yes := yesFlag(fs)
			return bindMirror(fs, env, nil).action(needsSource|needsTarget, func(ctx context.Context, m *mirror.Mirror, args []string) error {
				if len(args) == 0 {
					return cli.Usagef("name at least one topic")
				}
				return skipGaps(env, *format, *yes, func(approve gapApproval) ([]mirror.SkipResult, error) {
					stop := func() {}
					defer func() { stop() }()
					return m.Skip(ctx, args, func(gaps []mirror.SkipResult) error {
						stop()
						err := approve(gaps) // progress would overwrite the question
						stop = cli.ShowElapsed(env, "copying").Stop
						return err
					})
				})
			})
		},
	}
}

// gapApproval returns nil if the copies may skip those gaps.
type gapApproval func([]mirror.SkipResult) error

// skipGaps calls skip with the user's approval, and prints the result.
func skipGaps(env cli.Env, format cli.Format, yes bool, skip func(gapApproval) ([]mirror.SkipResult, error)) error {
	gaps, err := skip(func(gaps []mirror.SkipResult) error {
		if yes {
			return nil
		}
		if !env.Interactive {
			return cli.Usagef("the copies would give up records that the source has dropped: confirm with -yes")
		}
		return confirm(env, format, gapsText(gaps), "skip")
	})
	if gaps == nil {
		return err
	}
	text := "==> Skipped the gaps\n" // the question has listed them
	if yes {
		text = gapsText(gaps)
	}
	return errors.Join(format.Answer(env.Stdout, gaps, text), err)
}

func gapsText(gaps []mirror.SkipResult) string {
	var b strings.Builder
	for _, g := range gaps {
		fmt.Fprintf(&b, "==> The copy of %s skips the offsets %d to %d, and gives up its %d older records\n", g.Topic, g.From, g.To-1, g.From-g.Lowest)
	}
	return b.String()
}

func writeMirror(w io.Writer, format cli.Format, s *mirror.Status) error {
	if format == cli.JSON {
		return cli.WriteJSON(w, s)
	}
	source := s.Source
	lacks := fmt.Sprintf("%d records, %.1fs", s.LagRecords, s.LagSeconds)
	if s.SourceSealed {
		source += " (sealed)"
	}
	switch {
	case s.IsDrained() && len(s.Unchecked) > 0:
		lacks = fmt.Sprintf("no new offset, and %d old records; the unchecked topics may have other records than the source", s.Dropped)
	case s.IsComplete() && s.Dropped > 0:
		lacks = fmt.Sprintf("no new record, but %d old ones that it has dropped or left out", s.Dropped)
	case s.IsComplete():
		lacks = "nothing that the source has acknowledged"
	case !s.SourceAnswers:
		lacks = fmt.Sprintf("%d records, and all that the source took after a mirror last saw it", s.LagRecords)
	case !s.SourceSealed && s.State == string(mirror.Promoted):
		lacks = fmt.Sprintf("%d records, and all that the source takes until logd mirror seal", s.LagRecords)
	}
	facts := []cli.Fact{
		{Name: "Source", Value: source}, {Name: "Target", Value: s.Target},
		{Name: "Topics", Value: strings.Join(s.Patterns, " ")}, {Name: "Lacks", Value: lacks},
	}
	if len(s.Unchecked) > 0 {
		facts = append(facts, cli.Fact{Name: "Unchecked", Value: strings.Join(s.Unchecked, " ") + " (a cluster has dropped the last copied record, or a transaction hides it)"})
	}
	if len(s.Incomplete) > 0 {
		facts = append(facts, cli.Fact{Name: "Incomplete", Value: strings.Join(s.Incomplete, " ") + " (keys may be missing until a copy has passed the source's compaction)"})
	}
	for _, c := range s.MayRepeat {
		facts = append(facts, cli.Fact{Name: "May repeat", Value: c.String()})
	}
	for _, p := range s.Problems {
		facts = append(facts, cli.Fact{Name: "Problem", Value: p})
	}
	rows := cli.NewRows("TOPIC", "STATE", "LAST-COPIED", "LAST-SEEN", "LAG", "AGE")
	for _, t := range s.Topics {
		c := t.Cells()
		if !s.SourceAnswers {
			c[5] = ""
		}
		rows.Add(c[0], c[1], c[2], c[3], c[4], c[5])
	}
	return errors.Join(cli.WriteFacts(w, "The target is "+s.State, facts), rows.Write(w))
}
