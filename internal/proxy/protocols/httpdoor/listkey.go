package httpdoor

import (
	"context"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// newKeyScan returns a scan that has yet to find its partition. It changes x.topic to the partition that it reads.
func newKeyScan(x *exchange, sel selection) *scan.KeyScan {
	return &scan.KeyScan{Topic: x.topic, Query: sel.Query, SourceOf: func(name string) scan.Source {
		x.topic = name
		return partitionSource{topicSource{x}}
	}}
}

// locateKey is KeyScan.Locate for the request's topic, which has count partitions.
func (x *exchange) locateKey(ctx context.Context, ofKey *scan.KeyScan, count uint32) bool {
	defer func() { x.topic = ofKey.Topic }() // the search has named the partitions
	return ofKey.Locate(ctx, count, func(ctx context.Context, req *logv1.GetKeyRequest) error {
		return x.backend.step(ctx, func() error {
			return x.backend.call(ctx, logv1.Keys_Get_FullMethodName, req, new(logv1.GetKeyResponse))
		})
	})
}

// keyScanAt returns a scan that begins at a page like 2:120, if the selected key lies only in that partition. Otherwise it returns
// nil, and the list must read the records of all keys.
func (x *exchange) keyScanAt(ctx context.Context, sel selection, page string) *scan.KeyScan {
	place, isPlace := record.ParsePlace(page)
	if !isPlace || sel.Filter.Key == "" {
		return nil
	}
	_, err := topicSource{x}.Offsets(ctx, nil)
	refusal, isPartitioned := scan.AsPartitioned(err)
	ofKey := newKeyScan(x, sel)
	if !isPartitioned || !x.locateKey(ctx, ofKey, refusal.Partitions) || int(ofKey.At.Partition) != place.Partition {
		return nil
	}
	start := syntax.Start{Offset: uint64(place.Offset), Exact: true}
	if sel.Newest {
		ofKey.Query.Until = &start
	} else {
		ofKey.Query.From = start
	}
	return ofKey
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
