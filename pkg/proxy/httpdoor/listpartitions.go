package httpdoor

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/internal/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

// listPartitions responds with one page of the records of all partitions. It never streams, since the link depends on the records.
func (recordHandler) listPartitions(ctx context.Context, x *exchange, sel selection) error {
	at := valueOr(param(&x.params, "page", "the value from a Link header, unchanged", scan.ParseBookmark), scan.Bookmark{})
	if sel.HasOffsets() || record.BaseTopic(x.topic) != x.topic {
		x.params.refuse("page", "applies to all partitions, so it excludes offsets and the name of a partition")
	}
	walk := scan.Walk{Topic: x.topic, Query: sel.Query, At: at, SourceOf: func(name string) scan.Source {
		x.topic = name
		return partitionSource{topicSource{x}}
	}}
	window := x.memory.account.Reserve(membudget.Responses)
	defer window.Release()
	if err := window.WaitBriefly(ctx, walk.Memory()); err != nil {
		return err
	}
	page := recordPage{x: x}
	err := walk.Read(ctx, scan.Page{Records: sel.n, ScanBytes: scan.PageScanBytes}, func(partition uint32, response []byte) error {
		page.form = sel.form.inPartition(&partition)
		return x.memory.withRecord(ctx, response, func(r *logv1.Record) error { return page.add(ctx, r) })
	})
	if err != nil {
		return err
	}
	// A slow client must not keep the memory of the finished scan.
	window.Release()
	id := fmt.Sprint(walk.Query.TopicID)
	x.w.Header().Set("Logd-Topic-Id", id)
	x.w.Header().Set("Logd-Partitions", fmt.Sprint(walk.Count))
	if !walk.IsFinished() {
		query := sel.withFixedTimes(x.params.Values)
		query.Set("topic_id", id)
		query.Set("page", walk.At.String())
		x.setNextLink(query)
	}
	return x.send(linesType, page.text.Bytes())
}

// partitionSource waits for a rate limit. Otherwise a topic with more partitions than its burst could never be listed.
type partitionSource struct{ topicSource }

func (p partitionSource) Offsets(ctx context.Context, unixNano *int64) (resp *logv1.TopicOffsetsResponse, _ error) {
	err := p.x.backend.step(ctx, func() (err error) {
		resp, err = p.topicSource.Offsets(ctx, unixNano)
		return err
	})
	return resp, err
}

func (p partitionSource) Probe(ctx context.Context, topicID, offset uint64) error {
	return p.x.backend.step(ctx, func() error { return p.topicSource.Probe(ctx, topicID, offset) })
}
