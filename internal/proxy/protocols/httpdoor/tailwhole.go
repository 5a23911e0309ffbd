package httpdoor

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// coverAllPartitions makes the tail read all partitions from now on. Without a bookmark, it begins at sel.
func (t *liveTail) coverAllPartitions(bookmark string) {
	t.whole = &scan.Whole{Source: t.followWhole, Query: t.sel.Query, Bookmark: bookmark}
}

// followWhole is the tail's scan.WholeSource.
func (t *liveTail) followWhole(ctx context.Context, req *logv1.TopicConsumeRequest, each func([]byte) error) error {
	req.Topic = t.x.topic
	req.WithTimes = true
	return t.source.follow(ctx, req, t.out.flush, func(response, _ []byte) error { return each(response) })
}

// bookmarkID returns the event id that resumes at a bookmark: <bookmark>@<topic's id>.<cluster>.
func (t *liveTail) bookmarkID(bookmark string) string {
	return fmt.Sprintf("%s@%d.%s", bookmark, t.sel.TopicID, t.cluster)
}

// deliverWhole sends the records of one stream of all partitions. It returns scan.ErrStop after the last record.
func (t *liveTail) deliverWhole(ctx context.Context) error {
	if t.whole.Query.From == (syntax.Start{FromEnd: true}) && t.out.isOpen() {
		t.whole.Query.From = syntax.Start{Time: t.began} // the client expects the records appended since it connected
	}
	unmatched := 0
	err := t.whole.Follow(ctx, func(step scan.Step) error {
		switch {
		case step.Response == nil:
			return t.sendStart(step.Bookmark)
		case t.matcher.Match(step.Response):
			return t.sendStep(ctx, step)
		}
		unmatched++
		if unmatched%idInterval != 0 {
			return ctx.Err() // no write would notice that the client has gone
		}
		return t.out.add("", t.bookmarkID(step.Bookmark), nil)
	})
	// A node refuses the bookmark of another cluster as invalid, but a browser needs a reset.
	if changed := t.checkCluster(); changed != nil {
		return changed
	}
	return err
}

// sendStart tells the client where a stream begins. A browser that connects again before its first record must not begin at a
// later "latest".
func (t *liveTail) sendStart(bookmark string) error {
	if err := t.checkCluster(); err != nil {
		return err
	}
	t.sel.TopicID = t.whole.Query.TopicID
	t.fromEventID = true
	return t.out.send("", t.bookmarkID(bookmark), nil)
}

func (t *liveTail) sendStep(ctx context.Context, step scan.Step) error {
	err := t.x.memory.withRecord(ctx, step.Response, func(r *logv1.Record) error {
		t.sel.n--
		return t.out.add("", t.bookmarkID(step.Bookmark), partitionRecord{step.Partition, r})
	})
	if err == nil && t.sel.n == 0 {
		return scan.ErrStop
	}
	return err
}
