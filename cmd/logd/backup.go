package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/rpc/apiconf"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/export"
)

func backupCommand() cli.Command {
	return cli.Command{
		Name:     "backup",
		Synopsis: "Back up the records of a running cluster",
		Long: `Writes all records that were acknowledged before the backup began, with their offsets, keys,
headers and times, to a file. 'logd inspect import' makes a new cluster from it, and 'logd
inspect verify' checks that it is complete. The file has all topics as of one moment, with
their ages, cursors and queues, or only the one in -topic.

The command reads from the node at -address, preferably a follower, while the cluster keeps
working. If that node restarts or is behind, the command waits up to -timeout for the next
record. It needs a certificate of role admin and, if there is an acl, the action consume on
each topic. If a topic or a record cannot be read, it ends with 1 and writes no file.`,
		Examples: `backup -o records.logd
backup -topic orders -from 1000 -to 2000 | zstd >part.zst`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Node)
			file := fs.String("o", "-", "new `file` to write; - is stdout. Default: -")
			topic := topicFlag(fs, "the only `topic` to back up; -from and -to need it if there are several. Default: all")
			from := fs.Uint64("from", 0, "first `offset`; 0: the lowest in the log. Default: 0")
			to := fs.Uint64("to", math.MaxUint64, "`offset` after the last record. Default: the current end of the log")
			return func(ctx context.Context, _ []string) error {
				c, err := connect.Dial()
				if err != nil {
					return err
				}
				defer c.Close()
				// The node waits less than the command does, so that it can explain why there is no answer.
				node := topicSource{nodev1.NewNodeClient(c.Conn()), uint32((connect.Timeout / 4 * 3).Milliseconds())}
				b := &backup{
					node: node, topic: string(*topic), reconnect: c.Conn().ResetConnectBackoff, timeout: connect.Timeout,
					from: record.Offset(*from), to: record.Offset(*to),
				}
				return b.run(ctx, env, *file)
			}
		},
	}
}

// backup is one run of the command.
type backup struct {
	node      topicSource
	topic     string        // "": all
	reconnect func()        // reconnects at once after a failure
	timeout   time.Duration // how long to wait for the next record
	from, to  record.Offset // the range from the command line

	source       backupSource
	plan         *nodev1.BackupPlan
	topics       []export.Topic // the topics and offset ranges of the finished file
	header       export.Header
	records      uint64          // the number of records in those ranges
	out          *export.Writer  // nil before the first answer of a stream
	written      atomic.Uint64   // records
	sentPosition record.Position // the position up to which the node has sent the records
	nodePosition uint64          // the highest position that the node has reported while it was behind
}

func (b *backup) run(ctx context.Context, env cli.Env, file string) error {
	err := cli.MakeFile(env, file, func(w io.Writer) error {
		p := cli.ShowProgress(env, func() string { return fmt.Sprintf("backing up: %d records", b.written.Load()) })
		defer p.Stop()
		if err := b.copy(ctx, w); err != nil {
			return err
		}
		return b.out.End()
	})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(env.Stderr, "==> Backed up %s of cluster %s in %d batches.\n%s",
		contentsText(b.topics), b.plan.GetClusterId(), b.out.Batches(), savedConsumersLine(b.header.Consumers))
	return err
}

// backupRetryInterval is the shortest time between two attempts.
const backupRetryInterval = 250 * time.Millisecond

// copy writes the records. After a transient error it tries again, until there has been no
// progress for b.timeout.
func (b *backup) copy(ctx context.Context, w io.Writer) error {
	tick := time.NewTicker(backupRetryInterval)
	defer tick.Stop()
	for lastProgress := time.Now(); ; {
		before := b.progress()
		transient, err := b.try(ctx, w)
		if b.progress() > before {
			lastProgress = time.Now()
		}
		if err == nil || !transient || time.Since(lastProgress) > b.timeout {
			return err
		}
		select {
		case <-tick.C:
			b.reconnect()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// progress returns a number that grows while the backup, or its node, advances.
func (b *backup) progress() uint64 { return b.written.Load() + uint64(b.sentPosition) + b.nodePosition }

// isTransient returns whether err may go away on retry, as it does after a restart, an election, or a slow read of the
// command's output. A certificate error is not transient. If the node is behind, isTransient also stores the node's
// position in b.nodePosition.
func (b *backup) isTransient(err error) bool {
	info, _ := apierr.From(err)
	switch info.Reason {
	case apierr.ReasonBehind:
		if at, ok := info.Uint(apierr.KeyVisible); ok {
			b.nodePosition = max(b.nodePosition, at)
		}
		return true
	case apierr.ReasonNotLeader, apierr.ReasonPositionUnknown, apierr.ReasonDraining, apierr.ReasonOverloaded:
		return true
	}
	return !apierr.Answered(err) && !client.RefusedByTLS(err)
}

// try makes one attempt to continue the backup. Until the file's header is written, each attempt asks the node for a
// new plan.
func (b *backup) try(ctx context.Context, w io.Writer) (transient bool, err error) {
	if b.out == nil {
		if transient, err := b.makePlan(ctx); err != nil {
			return transient, err
		}
	}
	return b.stream(ctx, w)
}

// makePlan asks the node which topics, offsets, cursors and queues the backup will contain.
func (b *backup) makePlan(ctx context.Context) (transient bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()
	for _, b.source = range []backupSource{b.node, logSource(b.node)} {
		if b.plan, err = b.source.plan(ctx, b.topic); cli.Code(err) != "Unimplemented" {
			break
		}
	}
	if err != nil {
		return b.isTransient(err), fmt.Errorf("find the end of the log: %w", err)
	}
	b.topics = nil
	for _, t := range b.plan.GetTopics() {
		b.topics = append(b.topics, exportTopic(t))
	}
	if err := export.Narrow(b.topics, b.from, b.to); err != nil {
		return false, err
	}
	b.records = export.Records(b.topics)
	b.header, err = backupHeader(b.plan, b.topics)
	b.plan.Consumers = nil // the node does not need them back
	return false, err
}

func exportTopic(t *nodev1.BackupTopic) export.Topic {
	return export.Topic{
		Name: t.GetName(), First: record.Offset(t.GetFirst()), Next: record.Offset(t.GetNext()),
		Config: apiconf.FromNode(t), ID: t.GetId(),
	}
}

// backupHeader returns the header of a backup file that contains the given topics and the plan's consumers.
func backupHeader(plan *nodev1.BackupPlan, topics []export.Topic) (_ export.Header, err error) {
	consumers := make([]entry.Progress, len(plan.GetConsumers()))
	for i, b := range plan.GetConsumers() {
		if consumers[i], err = export.ParseConsumer(b); err != nil {
			return export.Header{}, fmt.Errorf("%w: use a logd of the nodes' version", err)
		}
	}
	if dead := plan.GetDeadLetters(); dead != nil {
		topics = append(slices.Clip(topics), exportTopic(dead))
	}
	return export.NewHeader(plan.GetClusterId(), topics, consumers...), nil
}

// remaining cuts the plan down to the records that the file lacks, and returns it.
func (b *backup) remaining() *nodev1.BackupPlan {
	b.plan.Begin = max(b.plan.GetBegin(), uint64(b.sentPosition))
	for i, t := range b.plan.GetTopics() {
		t.First, t.Next = uint64(b.topics[i].First), uint64(b.topics[i].Next)
		if b.out != nil {
			t.First = uint64(b.out.Next(t.GetName()))
		}
	}
	return b.plan
}

// stream writes the records from a node until the backup is complete.
func (b *backup) stream(ctx context.Context, w io.Writer) (transient bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s, err := b.source.fetch(ctx, b.remaining())
	if err != nil {
		return b.isTransient(err), err
	}
	for lastProgress := time.Now(); b.out == nil || b.written.Load() < b.records; {
		idleTimer := time.AfterFunc(b.timeout, func() { cancel(fmt.Errorf("the node has sent nothing for %v", b.timeout)) })
		resp, err := s.Recv()
		idleTimer.Stop() // the time spent writing to w does not count towards the timeout
		switch {
		case ctx.Err() != nil:
			return false, context.Cause(ctx)
		case errors.Is(err, io.EOF):
			return false, io.ErrUnexpectedEOF // records of the plan are missing
		case isDeleted(err):
			// If nothing is written yet, the backup can start again with a new plan, unless the user set -from.
			return b.out == nil && b.from == 0, fmt.Errorf("records were deleted before the backup read them; run it again: %w", err)
		case err != nil:
			return b.isTransient(err), err
		}
		progressed := len(resp.GetBatches()) > 0 || record.Position(resp.GetPosition()) > b.sentPosition
		if !progressed && time.Since(lastProgress) > b.timeout {
			return false, fmt.Errorf("the node has only the records up to %d, and has received no more for %v", resp.GetPosition(), b.timeout)
		}
		if err := b.writeResponse(resp, w); err != nil {
			return false, err
		}
		if progressed {
			lastProgress = time.Now()
		}
	}
	return false, nil
}

// isDeleted returns whether err says that retention, or the deletion of a topic, has removed records of the plan.
func isDeleted(err error) bool {
	reason := apierr.ReasonOf(err)
	return reason == apierr.ReasonOutOfRange || reason == apierr.ReasonTopicNotFound
}

func (b *backup) writeResponse(resp *nodev1.FetchBackupResponse, w io.Writer) (err error) {
	if b.out == nil {
		b.header.Cluster = b.plan.GetClusterId() // a logSource learns it only from its stream
		if b.out, err = export.NewWriter(w, b.header); err != nil {
			return err
		}
	}
	for _, r := range resp.GetBatches() {
		e := export.Batch{
			Topic: r.GetTopic(), FirstOffset: record.Offset(r.GetFirstOffset()), Count: r.GetCount(), Timestamp: r.GetTimestamp(), Records: r.GetRecords(),
		}
		if err := b.out.Batch(&e); err != nil {
			return err
		}
		b.written.Add(uint64(e.Count))
	}
	b.sentPosition = max(b.sentPosition, record.Position(resp.GetPosition()))
	return nil
}
