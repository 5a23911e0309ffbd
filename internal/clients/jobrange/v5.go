package jobrange

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// This file serves the rolling upgrade from v0.5.0, whose leader has no previews. It takes an offset for one partition, and a
// time for several.

func (m *Move) locateOffsetV5(ctx context.Context, call Call, at syntax.Start) error {
	point, err := Locate(ctx, call, m.Topic, at)
	if err != nil {
		return err
	}
	m.Offset = &point.Offset
	if m.Kind == CursorRewind || m.Kind == QueueRewind {
		m.Offset = &point.Start
	}
	if at.Exact || m.Kind == QueueRewind || m.Kind == Purge {
		return nil
	}
	list := new(logv1.ListTopicsResponse)
	err = call(ctx, logv1.Topics_ListTopics_FullMethodName, &logv1.ListTopicsRequest{Prefix: m.Topic, Limit: 1}, list)
	if err != nil || len(list.GetTopics()) == 0 {
		return err
	}
	readable := list.GetTopics()[0] // without the pinned jobs
	isLatest := at.FromEnd && at.Last == 0
	if m.Kind == CursorRewind {
		*m.Offset = max(*m.Offset, readable.GetLowest())
	} else if !isLatest && *m.Offset <= readable.GetLowest() {
		*m.Offset = 0 // a routine trim that finds no readable record spares the pinned jobs
	}
	return nil
}

func (m *Move) locateTimeV5(ctx context.Context, call Call, at syntax.Start) error {
	if at.Ago > 0 {
		first := new(logv1.TopicOffsetsResponse)
		if err := call(ctx, logv1.Jobs_GetOffsets_FullMethodName, &logv1.TopicOffsetsRequest{Topic: record.PartitionName(m.Topic, 0)}, first); err != nil {
			return err
		}
		at.Time = time.Unix(0, first.GetNow()).Add(-at.Ago)
	}
	m.time = new(UnixNano(at))
	return nil
}
