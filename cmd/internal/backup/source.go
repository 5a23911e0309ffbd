package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/export"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/protocol"
)

// source is the node that a backup reads.
type source struct {
	node      nodev1.NodeClient
	timeout   time.Duration // for each page of a plan, since millions of jobs take long on a slow network
	waitMs    uint32        // how long the node may take to catch up
	pageBytes uint32
}

// plan returns what a backup of the topic contains; "" means all topics. It fails if the node is too old.
func (s source) plan(ctx context.Context, topic string) (plan *nodev1.BackupPlan, _ error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idleTimer := time.AfterFunc(s.timeout, func() {
		cancel(fmt.Errorf("the node has sent nothing for %v: %w", s.timeout, context.DeadlineExceeded))
	})
	defer idleTimer.Stop()
	stream, err := s.node.PlanBackupPages(ctx, &nodev1.PlanBackupRequest{Topic: topic, WaitMs: s.waitMs, PageBytes: s.pageBytes, ExportVersion: export.MaxVersion})
	if err == nil {
		plan, err = pages.Join(stream.Recv, func(whole, page *nodev1.BackupPlan) {
			idleTimer.Reset(s.timeout)
			proto.Merge(whole, page)
		})
	}
	// An older node has no such method, or sends the settings in other fields. Its backup would lack them, and look complete.
	lacksSettings := func(t *nodev1.BackupTopic) bool { return t.GetSettings() == nil }
	if cli.Code(err) == "Unimplemented" || slices.ContainsFunc(plan.GetTopics(), lacksSettings) {
		return nil, protocol.TooOld("the server")
	}
	return plan, cmp.Or(context.Cause(ctx), err)
}

// fetch opens a stream of the plan's records.
func (s source) fetch(ctx context.Context, plan *nodev1.BackupPlan) (nodev1.Node_FetchBackupPagesClient, error) {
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
