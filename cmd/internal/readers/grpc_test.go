package readers_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/audit"
	"github.com/logd-io/logd/pkg/client"
)

// A call is a reader that needs only a Go client. So it can also run at a node, or in a copy of the cluster.
type call func(*client.Client, *query) (cell, error)

func throughProxy(read call) func(*round, *query) (cell, error) {
	return func(r *round, q *query) (cell, error) { return read(r.proxy, q) }
}

// atEachNode makes a call at the leader and at both followers, which must agree.
func atEachNode(read call) func(*round, *query) (cell, error) {
	return func(r *round, q *query) (cell, error) {
		var cells []cell
		for _, n := range r.Nodes() {
			got, err := cellOf(read(r.direct(n), q))
			if err != nil {
				return "", fmt.Errorf("%s: %w", n.Name, err)
			}
			cells = append(cells, got)
		}
		if slices.Min(cells) != slices.Max(cells) {
			return "", fmt.Errorf("the nodes disagree: %q", cells)
		}
		return cells[0], nil
	}
}

func readOffset(c *client.Client, q *query) (cell, error) {
	r, err := c.Topic(q.topicName).Read(q.ctx, subjectOffset)
	if err != nil {
		return "", err
	}
	return q.ofSubject(r)
}

func readStream(c *client.Client, q *query) (cell, error) {
	var all results
	err := c.Topic(q.topicName).ConsumeRange(q.ctx, subjectOffset, endOffset, func(r *logv1.Record) error {
		all = append(all, result{Record: r})
		return nil
	})
	if err != nil {
		return "", err
	}
	return q.ofRange(all)
}

// readHoles reads a stream as a plain gRPC client does: one record in each response. It asks to be told of holes.
func readHoles(c *client.Client, q *query) (cell, error) {
	ctx, cancel := context.WithCancel(q.ctx)
	defer cancel()
	stream, err := logv1.NewTopicsClient(c.Conn()).ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: q.topicName, Offset: subjectOffset, WithHoles: true})
	if err != nil {
		return "", err
	}
	var all results
	var holeEnd uint64
	for !slices.ContainsFunc(all, q.isLast) {
		resp, err := stream.Recv()
		if err != nil {
			return "", err
		}
		holeEnd = max(holeEnd, resp.GetHoleEnd())
		if resp.GetRecord() != nil {
			all = append(all, result{resp.Partition, resp.GetRecord()})
		}
	}
	got, err := q.ofRange(all)
	if got == gotSkipped && holeEnd == nextOffset {
		return gotHole, nil
	}
	return got, err
}

// readScan reads the whole topic, as logd consume does.
func readScan(c *client.Client, q *query) (cell, error) {
	var all results
	err := c.Topic(q.topicName).ScanPartitions(q.ctx, client.Range{}, func(partition *uint32, r *logv1.Record) error {
		all = append(all, result{partition, r})
		return nil
	})
	if err != nil {
		return "", err
	}
	return q.ofRange(all)
}

// readFollow follows the whole topic, as logd consume -follow does.
func readFollow(c *client.Client, q *query) (cell, error) {
	var all results
	err := c.Topic(q.topicName).FollowPartitions(q.ctx, client.Bound{}, func(partition *uint32, r *logv1.Record) error {
		all = append(all, result{partition, r})
		if q.isLast(result{partition, r}) {
			return errEnough
		}
		return nil
	})
	if !errors.Is(err, errEnough) {
		return "", err
	}
	return q.ofRange(all)
}

func searchTime(c *client.Client, q *query) (cell, error) {
	offset, err := c.Topic(q.topicName).OffsetAt(q.ctx, q.appended)
	if err != nil {
		return "", err
	}
	return ofSearch(offset)
}

// searchQueueTime is the search for a purge or a rewind, which also sees pinned records.
func searchQueueTime(c *client.Client, q *query) (cell, error) {
	offset, err := c.Topic(q.topicName).Queue(workQueue).OffsetAt(q.ctx, q.appended)
	if err != nil {
		return "", err
	}
	return ofSearch(offset)
}

// readDigest makes the first digest of the topic. That has a hash of each record, and lists the offsets without one.
func readDigest(r *round, q *query) (cell, error) {
	digest, err := audit.Digest(q.ctx, r.proxy.Topic(q.topicName), q.t.TempDir(), audit.DigestOptions{})
	if err != nil {
		return "", err
	}
	hasSubject := func(r audit.Range) bool { return r.First <= subjectOffset && subjectOffset < r.Next }
	switch {
	case digest.Next != endOffset:
		return "", fmt.Errorf("the digest ends at offset %d", digest.Next)
	case digest.From > subjectOffset:
		return gotSkipped, nil
	case slices.ContainsFunc(digest.Gone.Ranges, hasSubject):
		return gotGone, nil
	}
	return gotFound, nil
}

// readKey asks for the newest record of the subject's key. A topic without keys is scanned for it.
func readKey(c *client.Client, q *query) (cell, error) {
	found, err := c.Topic(q.topicName).Key(subjectKey).Find(q.ctx)
	if err != nil {
		return "", err
	}
	return q.ofNewest(result{found.Partition, found.GetRecord()})
}

func lookUpKey(c *client.Client, q *query) (cell, error) {
	for {
		// A response without any result asks for another call.
		found, _, err := c.Topic(q.topicName).Keys(subjectKey).Find(q.ctx)
		if err != nil {
			return "", err
		}
		if len(found) > 0 {
			return q.ofNewest(result{found[0].Partition, found[0].GetRecord()})
		}
	}
}

func historyWith(opt client.HistoryOptions) call {
	return func(c *client.Client, q *query) (cell, error) {
		var all results
		for found, err := range c.Topic(q.topicName).Key(subjectKey).FindHistory(q.ctx, opt) {
			if err != nil {
				return "", err
			}
			all = append(all, result{found.Partition, found.GetRecord()})
		}
		if opt.NewestFirst {
			slices.Reverse(all)
		}
		return q.ofSelection(all)
	}
}

// readCursor reads a new cursor with one call for each record.
func readCursor(c *client.Client, q *query) (cell, error) {
	cursor := c.Topic(q.topicName).Cursor(rand.Text())
	var all results
	for done := ""; !slices.ContainsFunc(all, q.isLast); {
		resp, err := cursor.Next(q.ctx, done, timeout)
		if err != nil {
			return "", err
		}
		done = resp.GetDone()
		if resp.GetRecord() != nil {
			all = append(all, result{resp.Partition, resp.GetRecord()})
		}
	}
	return q.ofRange(all)
}

// followCursor reads a new cursor as a stream.
func followCursor(c *client.Client, q *query) (cell, error) {
	var all results
	err := c.Topic(q.topicName).Cursor(rand.Text()).Follow(q.ctx, client.FollowOptions{}, func(resp *logv1.ConsumeResponse) error {
		all = append(all, result{resp.Partition, resp.GetRecord()})
		if slices.ContainsFunc(all, q.isLast) {
			return errEnough
		}
		return nil
	})
	if !errors.Is(err, errEnough) {
		return "", err
	}
	return q.ofRange(all)
}

// readJob describes the subject's job in the queue that has always had it.
func readJob(c *client.Client, q *query) (cell, error) {
	job, err := c.Topic(q.topicName).Queue(workQueue).Job(q.ctx, subjectOffset)
	if err != nil {
		return "", err
	}
	if job.GetState() == logv1.JobState_JOB_STATE_FINISHED {
		return gotFinished, nil
	}
	return q.ofSubject(job.GetRecord())
}

func readJobsOfKey(c *client.Client, q *query) (cell, error) {
	var all results
	for job, err := range c.Topic(q.topicName).Queue(workQueue).JobsOfKey(q.ctx, subjectKey, client.JobFilter{}) {
		if err != nil {
			return "", err
		}
		all = append(all, result{job.Partition, job.GetRecord()})
	}
	return q.ofSelection(all)
}

func readWorkQueue(c *client.Client, q *query) (cell, error) {
	return receiveAll(c.Topic(q.topicName).Queue(workQueue), q)
}

func readNewQueue(c *client.Client, q *query) (cell, error) {
	queue := c.Topic(q.topicName).Queue(rand.Text())
	_, err := queue.Ensure(q.ctx, longLeases())
	if status.Code(err) == codes.FailedPrecondition && !q.allowsQueues() {
		return gotRefused, nil
	}
	if err != nil {
		return "", err
	}
	return receiveAll(queue, q)
}

// receiveAll leases all jobs of an existing queue, and gives them back for the next reader.
func receiveAll(queue *client.Queue, q *query) (cell, error) {
	var all results
	var receipts []string
	for {
		// An empty response would not prove that no job is left: the leader may be waiting for the bucket.
		described, err := queue.Describe(q.ctx)
		if err != nil {
			return "", err
		}
		if described.GetJobs().GetReady()+described.GetJobs().GetDelayed()+described.GetHeld() == 0 {
			break
		}
		jobs, err := queue.Receive(q.ctx, client.ReceiveOptions{Max: 100, Wait: 10 * time.Millisecond})
		if err != nil {
			return "", err
		}
		for _, job := range jobs {
			all = append(all, result{job.Partition, job.GetRecord()})
			receipts = append(receipts, job.GetReceipt())
		}
	}
	if _, err := queue.Release(q.ctx, 0, receipts...); err != nil {
		return "", err
	}
	// A queue promises no order for the jobs that were given back.
	slices.SortFunc(all, func(a, b result) int { return cmp.Compare(a.GetOffset(), b.GetOffset()) })
	return q.ofRange(all)
}
