package main

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/jobrange"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// previewMove fixes the offsets of a trim, a purge or a rewind, so that the command does what the user confirms. The preview is nil
// unless the command will ask.
func previewMove(ctx context.Context, connect *cli.Connect, move *jobrange.Move, at syntax.Start, willAsk bool) (preview *logv1.MovePreview, err error) {
	err = connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) error {
		if !willAsk {
			return move.Locate(ctx, jobrange.Over(leader.Conn()), at)
		}
		resp, err := move.Preview(ctx, jobrange.Over(leader.Conn()), at)
		preview = resp.GetPreview()
		return err
	})
	return preview, err
}

// counted returns a count of a preview, like "up to 3 records". Without a preview, that is only "the records".
func counted(p *logv1.MovePreview, n uint64, noun string) string {
	if p == nil {
		return "the " + noun + "s"
	}
	if n != 1 {
		noun += "s"
	}
	if p.GetAtMost() && n > 0 {
		return fmt.Sprintf("up to %d %s", n, noun)
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// pointText says where a move goes, like "before offset 7".
func pointText(move *jobrange.Move, preposition string) string {
	switch {
	case len(move.Offsets) == 1:
		return fmt.Sprintf("%s offset %d", preposition, move.Offsets[0])
	case move.Offset != nil:
		return fmt.Sprintf("%s offset %d", preposition, *move.Offset)
	}
	return preposition + " that point in all partitions"
}

func (c *consumerCall) purgeQueue(ctx context.Context, before syntax.Start, yes bool) error {
	move := jobrange.Move{Kind: jobrange.Purge, Topic: c.Topic, Name: c.Name}
	p, err := previewMove(ctx, c.connect, &move, before, c.env.Interactive && !yes)
	if err != nil {
		return err
	}
	const warning = "This cancels %s of queue %s, %s. Scheduled and leased ones are among them."
	if err := c.ask(yes, warning, counted(p, p.GetLost(), "unfinished job"), c.title(), pointText(&move, "before")); err != nil {
		return err
	}
	return c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) error {
		resp, err := logv1.NewJobsClient(leader.Conn()).Purge(ctx, move.PurgeRequest())
		if err != nil {
			return err
		}
		return c.writeCount("Jobs purged from", resp.GetCount())
	})
}

func (c *consumerCall) rewindQueue(ctx context.Context, to syntax.Start, yes bool) error {
	move := jobrange.Move{Kind: jobrange.QueueRewind, Topic: c.Topic, Name: c.Name}
	p, err := previewMove(ctx, c.connect, &move, to, c.env.Interactive && !yes)
	if err != nil {
		return err
	}
	err = c.ask(yes, "This moves queue %s %s. It drops %s before there, and runs %s from there on again. It forgets all attempts, and %s.",
		c.title(), pointText(&move, "to"), counted(p, p.GetLost(), "unfinished job"), counted(p, p.GetRepeated(), "finished job"), counted(p, p.GetDeadJobs(), "dead job"))
	if err != nil {
		return err
	}
	var q *logv1.Queue
	err = c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) (err error) {
		q, err = logv1.NewJobsClient(leader.Conn()).Rewind(ctx, move.QueueRequest())
		return err
	})
	if err != nil {
		return err
	}
	defer warnOfLoss(c.env, q)
	return writeQueue(c.env.Stdout, *c.format, "Rewound queue "+c.title(), q)
}
