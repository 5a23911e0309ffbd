package mirror

import (
	"bytes"
	"cmp"
	"iter"
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxPageBytes bounds the pages of a description, since the mirror holds them in memory. The next one has the rest.
	maxPageBytes = 32 << 20
	// maxHeldSums bounds the memory of a request. A queue whose sums exceed it is sent whole.
	maxHeldSums = 1 << 21
	// sumsPerMessage keeps a MirrorQueue small.
	sumsPerMessage = 4096
)

// heldQueue is the target's copy of a queue.
type heldQueue struct {
	entry.CopiedConsumer
	sums jobs.Sums // nil: there were too many
}

// consumerWriter writes the topics of one description with their consumers.
type consumerWriter struct {
	*descriptionWriter
	detail    nodev1.QueueDetail
	held      map[record.Consumer]*heldQueue // has a key for each queue of this cluster
	heldSums  int
	pageBytes int
	topic     *nodev1.MirrorTopic // the last one on the current page
}

func newConsumerWriter(w *descriptionWriter, req *nodev1.DescribeRequest, state *snapshot) *consumerWriter {
	held := map[record.Consumer]*heldQueue{}
	for _, c := range state.Consumers {
		if c.Queue {
			held[c.Consumer] = nil
		}
	}
	return &consumerWriter{descriptionWriter: w, detail: req.GetQueueDetail(), held: held}
}

// noteHeld notes the queues in one page of the request.
func (w *consumerWriter) noteHeld(queues []*nodev1.MirrorQueue) error {
	for _, q := range queues {
		head, err := entry.DecodeCopiedConsumer(q.GetHead())
		if err != nil || head.Pages != nil {
			return apierr.Invalid{Field: "held", Why: "this version of logd cannot read a queue of the target"}
		}
		h, exists := w.held[head.Consumer]
		if !exists {
			// Keeping queues that this cluster lacks would let a request take any amount of memory.
			continue
		} else if h == nil {
			h = &heldQueue{head, jobs.Sums{}}
			w.held[head.Consumer] = h
		}
		w.heldSums += len(q.GetSums())
		if w.heldSums > maxHeldSums {
			h.sums = nil
			continue
		}
		maps.Copy(h.sums, q.GetSums())
	}
	return nil
}

// writeTopic writes a topic with its consumers, which may continue on later pages.
func (w *consumerWriter) writeTopic(t *nodev1.MirrorTopic, consumers []*machine.Consumer) {
	page := w.Page(proto.Size(t))
	page.Topics = append(page.Topics, t)
	w.topic = t
	for _, c := range consumers {
		if c.Queue {
			w.writeQueue(c, t)
			continue
		}
		row := c.Progress.Append(nil)
		part := w.continueTopic(len(row))
		part.Consumers = append(part.Consumers, row)
		if c.Clean != 0 {
			part = w.continueTopic(len(row))
			if part.CursorCleans == nil {
				part.CursorCleans = map[string]uint64{}
			}
			part.CursorCleans[c.Name] = uint64(c.Clean)
		}
		if committed := c.Committed.Encode(); len(committed) > 0 {
			part = w.continueTopic(len(row) + len(committed))
			if part.CursorCommits == nil {
				part.CursorCommits = map[string][]byte{}
			}
			part.CursorCommits[c.Name] = committed
		}
	}
}

// continueTopic returns the message to which the caller adds a row of that size.
func (w *consumerWriter) continueTopic(size int) *nodev1.MirrorTopic {
	if page := w.Page(size); page.Topics == nil {
		w.topic = &nodev1.MirrorTopic{Id: w.topic.GetId()}
		page.Topics = append(page.Topics, w.topic)
	}
	return w.topic
}

func (w *consumerWriter) add(q *nodev1.MirrorQueue) {
	part := w.continueTopic(proto.Size(q))
	part.Queues = append(part.Queues, q)
}

func (w *consumerWriter) writeQueue(c *machine.Consumer, t *nodev1.MirrorTopic) {
	sums := c.Jobs.Sums()
	head := entry.CopiedConsumer{Progress: c.Progress, CopiedJobs: entry.CopiedJobs{Run: c.Run, Sum: sums.Total(), MayRepeat: c.MayRepeat}}
	first, _ := c.Unfinished(record.Offset(*cmp.Or(t.FirstPin, &t.Lowest)), record.Offset(t.GetNext()))
	encoded := head.Encode()
	q := &nodev1.MirrorQueue{Head: encoded, FirstUnfinished: uint64(first)}
	switch w.detail {
	case nodev1.QueueDetail_QUEUE_DETAIL_SUMS:
		maps.Copy(sums, c.Jobs.SettledSums()) // the head has no sum of them
		q.Sums = map[uint64]uint64{}
		for block, sum := range sums {
			q.Sums[block] = sum
			if len(q.Sums) == sumsPerMessage {
				w.add(q)
				q = &nodev1.MirrorQueue{Head: encoded, FirstUnfinished: uint64(first), Sums: map[uint64]uint64{}}
			}
		}
	case nodev1.QueueDetail_QUEUE_DETAIL_PAGES:
		// After a promotion the flag is history, which a failback must not inherit.
		head.MayRepeat = head.MayRepeat && !t.GetOrigin().GetPromoted()
		w.writeChanges(c, head)
	default:
	}
	w.add(q)
}

// writeChanges writes what the target lacks of a queue.
func (w *consumerWriter) writeChanges(c *machine.Consumer, change entry.CopiedConsumer) {
	h := cmp.Or(w.held[c.Consumer], new(heldQueue))
	// The letters go first. Otherwise a promotion amid the snapshot could find a cancelled job gone, and its letter not settled.
	w.writePages(change, c.Jobs.SettledDiff(h.sums))
	switch {
	case c.Run.Replaces(h.Run):
		// A new generation replaces the target's jobs, so the sums of the old one must not spare any page.
		w.writePages(change, c.Jobs.Diff(nil))
	case !bytes.Equal(h.Encode(), change.Encode()):
		w.writePages(change, c.Jobs.Diff(h.sums))
	}
}

func (w *consumerWriter) writePages(change entry.CopiedConsumer, pages iter.Seq[jobs.Page]) {
	for p := range pages {
		if w.pageBytes >= maxPageBytes {
			// Without the flag, the mirror would vouch for a snapshot that lacks jobs.
			w.Page(0).Partial = true
			return
		}
		change.Pages = []jobs.Page{p}
		row := change.Encode()
		part := w.continueTopic(len(row))
		part.Changes = append(part.Changes, row)
		w.pageBytes += len(row)
	}
}
