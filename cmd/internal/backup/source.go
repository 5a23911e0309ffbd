package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/export"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// source is the node that a backup reads.
type source interface {
	// plan returns what a backup of the topic contains; "" means all topics.
	plan(ctx context.Context, topic string) (*nodev1.BackupPlan, error)
	// fetch opens a stream of the plan's records.
	fetch(ctx context.Context, plan *nodev1.BackupPlan) (stream, error)
}

type stream interface {
	Recv() (*nodev1.FetchBackupResponse, error)
}

// maxRequestBytes is the size of a request that all nodes and proxies accept.
const maxRequestBytes = 1 << 20

// pagedSource is a node that sends and accepts plans of any size.
type pagedSource topicSource

// plan applies the timeout to each page, since millions of jobs take long on a slow network.
func (s pagedSource) plan(ctx context.Context, topic string) (plan *nodev1.BackupPlan, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idleTimer := time.AfterFunc(s.timeout, func() {
		cancel(fmt.Errorf("the node has sent nothing for %v: %w", s.timeout, context.DeadlineExceeded))
	})
	defer idleTimer.Stop()
	stream, err := s.node.PlanBackupPages(ctx, topicSource(s).request(topic))
	if err == nil {
		plan, err = pages.Join(stream.Recv, func(whole, page *nodev1.BackupPlan) {
			idleTimer.Reset(s.timeout)
			proto.Merge(whole, page)
		})
	}
	return plan, cmp.Or(context.Cause(ctx), err)
}

func (s pagedSource) fetch(ctx context.Context, plan *nodev1.BackupPlan) (stream, error) {
	if proto.Size(plan) <= int(cmp.Or(s.pageBytes, maxRequestBytes)) {
		return topicSource(s).fetch(ctx, plan) // during an upgrade, a backup may resume on an older node
	}
	stream, err := s.node.FetchBackupPages(ctx)
	if err != nil {
		return nil, err
	}
	head := &nodev1.BackupPlan{ClusterId: plan.GetClusterId(), Begin: plan.GetBegin(), End: plan.GetEnd(), Hold: plan.GetHold()}
	w := pages.NewWriter(head, int(s.pageBytes), func(page *nodev1.BackupPlan) error {
		return stream.Send(&nodev1.FetchBackupRequest{Plan: page, WaitMs: s.waitMs})
	})
	for _, t := range plan.GetTopics() {
		page := w.Page(proto.Size(t))
		page.Topics = append(page.Topics, t)
	}
	return stream, w.CloseRequest(stream)
}

// topicSource is a node whose version supports topics, with a plan in one message.
type topicSource struct {
	node      nodev1.NodeClient
	timeout   time.Duration // for a plan
	waitMs    uint32        // how long the node may take to catch up
	pageBytes uint32
}

func (s topicSource) request(topic string) *nodev1.PlanBackupRequest {
	return &nodev1.PlanBackupRequest{Topic: topic, WaitMs: s.waitMs, PageBytes: s.pageBytes, ExportVersion: export.MaxVersion}
}

func (s topicSource) plan(ctx context.Context, topic string) (*nodev1.BackupPlan, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	return s.node.PlanBackup(ctx, s.request(topic))
}

func (s topicSource) fetch(ctx context.Context, plan *nodev1.BackupPlan) (stream, error) {
	return s.node.FetchBackup(ctx, &nodev1.FetchBackupRequest{Plan: plan, WaitMs: s.waitMs})
}

// legacySource is a node of a version without topics. Its positions are the offsets of "default".
type legacySource topicSource

// plan finds the range of the log by fetching an offset that cannot exist. The node confirms the end of the log with
// the leader, and then returns the range in its error. The plan has no cluster id yet: legacyStream.Recv sets it from the
// first response.
func (s legacySource) plan(ctx context.Context, topic string) (*nodev1.BackupPlan, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	_, err := s.node.Fetch(ctx, &nodev1.FetchRequest{Offset: math.MaxUint64, Linearizable: true, WaitMs: s.waitMs})
	info, _ := apierr.From(err)
	var log apierr.OutOfRange
	if !errors.As(info.Err(), &log) {
		return nil, cmp.Or[error](err, apierr.Failed{Why: "the node sent a record beyond the end of the log"})
	}
	if topic != "" && topic != record.DefaultTopic {
		return nil, apierr.TopicNotFound{Topic: topic, Why: "the version of this node has no topics"}
	}
	return &nodev1.BackupPlan{Topics: []*nodev1.BackupTopic{{Name: record.DefaultTopic, First: log.Lowest, Next: log.Next}}}, nil
}

func (s legacySource) fetch(ctx context.Context, plan *nodev1.BackupPlan) (stream, error) {
	from := plan.GetTopics()[0].GetFirst()
	stream, err := s.node.FetchStream(ctx, &nodev1.FetchRequest{Offset: from, MinPosition: from, WaitMs: s.waitMs, ForBackup: true})
	return legacyStream{stream, plan}, err
}

// legacyStream translates the responses of a legacySource.
type legacyStream struct {
	stream nodev1.Node_FetchStreamClient
	plan   *nodev1.BackupPlan
}

func (s legacyStream) Recv() (*nodev1.FetchBackupResponse, error) {
	resp, err := s.stream.Recv()
	switch cluster := resp.GetClusterId(); {
	case err != nil:
		return nil, err
	case cluster == "":
		return nil, apierr.Failed{Why: "the version of this node does not support backups: use another node, or upgrade it"}
	case s.plan.GetClusterId() == "":
		s.plan.ClusterId = cluster
	case cluster != s.plan.GetClusterId():
		// The file would join the records of two clusters under one range of offsets.
		return nil, apierr.Failed{Why: fmt.Sprintf("the node now belongs to cluster %s, but belonged to %s before", cluster, s.plan.GetClusterId())}
	}
	out := &nodev1.FetchBackupResponse{Position: resp.GetVisible()}
	next := s.plan.GetTopics()[0].GetNext()
	for _, b := range resp.GetBatches() {
		// The stream follows the log beyond the plan's end, and the file must end where its header says.
		if b.GetFirstOffset() >= next {
			break
		}
		e := export.Batch{FirstOffset: record.Offset(b.GetFirstOffset()), Count: b.GetCount(), Records: b.GetRecords()}
		e.Cut(record.Offset(next))
		out.Batches = append(out.Batches, &nodev1.BackupBatch{
			Topic: record.DefaultTopic, FirstOffset: uint64(e.FirstOffset), Count: e.Count, Records: e.Records, Timestamp: b.GetTimestamp(),
		})
	}
	return out, nil
}
