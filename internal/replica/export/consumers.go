package export

import (
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// Consumer is a cursor or a queue of an export.
type Consumer struct {
	entry.Progress
	Pages []jobs.Page // a queue of format 3 has at least one, in place of Open
}

// NewConsumer copies the jobs of table, which is nil for a cursor and in format 2.
func NewConsumer(p entry.Progress, table *jobs.Table) Consumer {
	if table == nil {
		return Consumer{Progress: p}
	}
	return Consumer{p, slices.Collect(pagesOf(table, p.Next))}
}

// Rows yields the rows of c's pages, by offset.
func (c *Consumer) Rows(yield func(*jobs.Job) bool) {
	for _, p := range c.Pages {
		for i := range p.Rows {
			if !yield(&p.Rows[i]) {
				return
			}
		}
	}
}

// FirstOpen returns the offset of the first unfinished record.
func (c *Consumer) FirstOpen() record.Offset {
	for j := range c.Rows {
		if j.State != jobs.Dead {
			return j.Offset
		}
	}
	return c.Progress.FirstOpen()
}

// cut moves c back to an offset below Next. It leaves the slices that c had unchanged.
func (c *Consumer) cut(next record.Offset) {
	c.Next = next
	c.Committed.Outside = 0 // the group would skip the records that a restored cluster appends
	c.Open = slices.DeleteFunc(slices.Clone(c.Open), func(o entry.Open) bool { return o.Offset >= next })
	if i := slices.IndexFunc(c.Pages, func(p jobs.Page) bool { return p.To >= next && p.Settled == nil }); i >= 0 {
		last := jobs.New(0)
		last.Replace(c.Pages[i])
		c.Pages = append(c.Pages[:i:i], last.Page(c.Pages[i].From, next))
	}
}

// check returns an error unless c is valid. A missing page would finish its jobs.
func (c *Consumer) check() error {
	var covered record.Offset
	for _, p := range c.Pages {
		if p.From != covered {
			return fmt.Errorf("jobs from offset %d on, where %d must come next", p.From, covered)
		}
		covered = p.To
	}
	if c.Pages != nil && (len(c.Pages) == 0 || covered != c.Next) {
		return fmt.Errorf("its jobs end at offset %d instead of %d", covered, c.Next)
	}
	return c.Check()
}

// findTopic returns the topic with that name among sorted ones, or nil.
func findTopic(topics []Topic, name string) *Topic {
	if i, ok := slices.BinarySearchFunc(topics, name, func(t Topic, name string) int { return strings.Compare(t.Name, name) }); ok {
		return &topics[i]
	}
	return nil
}

// fitConsumers returns the consumers that belong to the given topics. A consumer that is past the end of its topic is
// moved back to that end, since a restored cluster gives the later offsets to other records. A queue whose dead-letter
// topic is missing is left out. That happens only on a mirror's target, until the mirror has copied the dead-letter
// topic again. So is a queue that a copy still has although it keeps only the newest records.
func fitConsumers(topics []Topic, consumers []Consumer) (fitted []Consumer) {
	holdsJobs := func(t *Topic) bool { return t != nil && t.Config.Keys != record.KeysNewest }
	for _, p := range consumers {
		t := findTopic(topics, p.Topic)
		if t == nil {
			continue
		}
		if p.Queue && (!holdsJobs(t) || !holdsJobs(findTopic(topics, p.Topic+record.DeadSuffix))) {
			continue
		}
		p.Clean = min(p.Clean, t.Clean, t.Next)
		if p.Next > t.Next {
			p.cut(t.Next)
		}
		fitted = append(fitted, p)
	}
	return fitted
}

// checkConsumers returns an error unless an import can create the consumers of h.
func (h Header) checkConsumers() error {
	for i, p := range h.Consumers {
		t := findTopic(h.Topics, p.Topic)
		switch err := p.check(); {
		case err != nil:
			return fmt.Errorf("%s: %w", p.Consumer, err)
		case i > 0 && p.Compare(h.Consumers[i-1].Consumer) <= 0:
			return fmt.Errorf("%s follows %s", p.Consumer, h.Consumers[i-1].Consumer)
		case t == nil:
			return fmt.Errorf("%s lacks its topic", p.Consumer)
		case p.Queue && findTopic(h.Topics, p.Topic+record.DeadSuffix) == nil:
			return fmt.Errorf("%s lacks the topic for its dead letters", p.Consumer)
		case p.Next > t.Next:
			return fmt.Errorf("%s is at offset %d, but the topic's next offset is only %d", p.Consumer, p.Next, t.Next)
		}
	}
	return nil
}
