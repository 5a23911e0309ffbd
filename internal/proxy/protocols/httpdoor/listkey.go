package httpdoor

import (
	"context"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// newKeyScan returns a scan that has yet to find its partition. It changes x.topic to the partition that it reads.
func newKeyScan(x *exchange, sel selection) *scan.KeyScan {
	return &scan.KeyScan{Topic: x.topic, Query: sel.Query, SourceOf: func(name string) scan.Source {
		x.topic = name
		return partitionSource{topicSource{x}}
	}}
}

// listKey is listWhole for the records of a key that lies in one partition.
func (recordHandler) listKey(ctx context.Context, x *exchange, sel selection, ofKey *scan.KeyScan) error {
	window := x.memory.account.Reserve(membudget.Responses)
	defer window.Release()
	if err := window.WaitBriefly(ctx, ofKey.Memory()); err != nil {
		return err
	}
	page := recordPage{x: x}
	if err := ofKey.Read(ctx, scan.Page{Records: sel.n, ScanBytes: scan.PageScanBytes}, page.adder(ctx, sel.form)); err != nil {
		return err
	}
	// A slow client must not keep the memory of the finished scan.
	window.Release()
	x.setPartitionHeaders(ofKey.Query.TopicID, ofKey.Count)
	if !ofKey.IsFinished {
		x.setPageLink(sel, ofKey.Query.TopicID, ofKey.At.String())
	}
	return x.send(linesType, page.text.Bytes())
}

// partitionSource waits for a rate limit. Otherwise a topic with more partitions than its burst could never be listed.
type partitionSource struct{ topicSource }

func (p partitionSource) Offsets(ctx context.Context, at *syntax.Start) (resp *logv1.TopicOffsetsResponse, _ error) {
	err := p.x.backend.step(ctx, func() (err error) {
		resp, err = p.topicSource.Offsets(ctx, at)
		return err
	})
	return resp, err
}

func (p partitionSource) Probe(ctx context.Context, topicID, offset uint64) error {
	return p.x.backend.step(ctx, func() error { return p.topicSource.Probe(ctx, topicID, offset) })
}

func (p partitionSource) ReadKey(ctx context.Context, req *logv1.ReadKeyRangeRequest) (page []byte, _ error) {
	err := p.x.backend.step(ctx, func() (err error) {
		page, err = p.topicSource.ReadKey(ctx, req)
		return err
	})
	return page, err
}
