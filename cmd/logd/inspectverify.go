package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"sync/atomic"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/bootstrap"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/replica/offline"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

func inspectVerifyCommand() cli.Command {
	return cli.Command{
		Name:     "inspect verify",
		Synopsis: "Check a stopped node's directory or a backup",
		Args:     "<data dir or backup>",
		Long: `Reads every byte of the log, its checkpoints and Raft's state, and replays the entries to
check the offset index and the checkpoints. It also checks the small files, such as the ids.
It shows each piece of damage with its file, place and entry, and what the next start will do
about it. The node must be stopped. The command changes nothing.

If there is damage, it exits with 1. It also shows an unfinished write at the end of the log,
which a power loss leaves and which is harmless.

For a file from logd backup or logd inspect export, the command shows which records it
contains, or exits with 1 if the file is incomplete. The file - is stdin.`,
		Examples: `inspect verify /var/lib/logd/data
inspect verify backup.logd
inspect verify -format json /var/lib/logd/data`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			return func(ctx context.Context, args []string) error {
				if len(args) == 1 && isBackup(args[0]) {
					return verifyBackup(env, args[0], *format)
				}
				o, err := openOffline(args)
				if err != nil {
					return err
				}
				return errors.Join(inspectVerify(ctx, env, o, args[0], *format), o.Close())
			}
		},
	}
}

type verifyResult struct {
	Entries uint64            `json:"entries"`
	Records uint64            `json:"records"`
	Bytes   int64             `json:"payload_bytes"`
	Refused string            `json:"refused,omitempty"`
	Warning string            `json:"warning,omitempty"`
	Damage  []inspectedDamage `json:"damage"`
}

// verify runs o.Verify, and shows its progress.
func verify(ctx context.Context, env cli.Env, o *offline.Node) (*offline.Verdict, error) {
	meter := showEntryProgress(env, "verifying")
	defer meter.Stop()
	return o.Verify(func(index, last uint64) error {
		meter.set(index, last)
		return context.Cause(ctx)
	})
}

func inspectVerify(ctx context.Context, env cli.Env, o *offline.Node, dir string, format cli.Format) error {
	v, err := verify(ctx, env, o)
	if err != nil {
		return err
	}
	v.Findings = append(v.Findings, verifyAgentFiles(dir)...)
	out := verifyResult{Entries: v.Entries, Records: v.Records, Bytes: v.Bytes, Warning: v.RebuildRisk, Damage: listDamage(v)}
	if v.Next.Refused != nil {
		out.Refused = v.Next.Refused.Error()
	}
	if format == cli.JSON {
		err = cli.WriteJSON(env.Stdout, out)
	} else {
		writeDamages(env, out.Damage)
		if out.Warning != "" {
			fmt.Fprintf(env.Stdout, "Warning: %s\n", out.Warning)
		}
		if out.Refused != "" {
			fmt.Fprintf(env.Stdout, "A start now would find: %s\n", out.Refused)
		}
		_, err = fmt.Fprintf(env.Stdout, "==> %d entries, %d records, %d bytes; %d damaged places\n", out.Entries, out.Records, out.Bytes, len(out.Damage))
	}
	if err == nil && (len(out.Damage) > 0 || out.Refused != "") {
		err = cli.ErrReported
	}
	return err
}

// verifyAgentFiles checks the files of a data directory that do not belong to the replica.
func verifyAgentFiles(dir string) (found []commitlog.Finding) {
	_, err := bootstrap.Open(overlay.New(vfs.OS{}), dir)
	if corrupt, ok := errors.AsType[*bootstrap.CorruptError](err); ok {
		found = append(found, commitlog.Finding{Kind: offline.FindPromise, Path: corrupt.Path, What: corrupt.Reason})
	}
	keyring := filepath.Join(dir, "gossip.keyring")
	if err := membership.CheckKeyring(keyring); err != nil {
		found = append(found, commitlog.Finding{Kind: offline.FindKeyring, Path: keyring, What: err.Error()})
	}
	return found
}

// entryMeter shows how many entries of the log have been processed.
type entryMeter struct {
	*cli.Progress
	index, last atomic.Uint64
}

func showEntryProgress(env cli.Env, label string) *entryMeter {
	m := &entryMeter{}
	m.Progress = cli.ShowProgress(env, func() string {
		return fmt.Sprintf("%s: entry %d of %d", label, m.index.Load(), m.last.Load())
	})
	return m
}

func (m *entryMeter) set(index, last uint64) {
	m.index.Store(index)
	m.last.Store(last)
}
