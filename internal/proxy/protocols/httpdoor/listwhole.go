package httpdoor

import (
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// listFirstOfAll responds with the first page of a topic that has refused a list of one partition.
func (h recordHandler) listFirstOfAll(ctx context.Context, x *exchange, sel selection, refusal apierr.Partitioned) error {
	ofKey := newKeyScan(x, sel)
	get := func(ctx context.Context, req *logv1.GetKeyRequest) error {
		return x.backend.step(ctx, func() error {
			return x.backend.call(ctx, logv1.Keys_Get_FullMethodName, req, new(logv1.GetKeyResponse))
		})
	}
	if ofKey.Locate(ctx, refusal.Partitions, get) {
		return h.listKey(ctx, x, sel, ofKey)
	}
	x.topic = ofKey.Topic // the search for the key has named the partitions
	return h.listWhole(ctx, x, sel, &scan.Whole{Source: topicSource{x}.readWhole, Query: sel.Query})
}

// listNextOfAll responds with the page that the parameter page names, in the way in which its list began.
func (h recordHandler) listNextOfAll(ctx context.Context, x *exchange, sel selection) error {
	if sel.HasOffsets() || record.BaseTopic(x.topic) != x.topic {
		return apierr.Invalid{Field: "page", Why: "applies to all partitions, so it excludes offsets and the name of a partition"}
	}
	if page := x.params.Get("page"); scan.IsBookmark(page) {
		return h.listWhole(ctx, x, sel, &scan.Whole{Source: topicSource{x}.readWhole, Query: sel.Query, Bookmark: page})
	}
	ofKey := newKeyScan(x, sel)
	ofKey.At = *param(&x.params, "page", "the value from a Link header, unchanged", scan.ParseBookmark)
	if x.params.err != nil {
		return x.params.err
	}
	return h.listKey(ctx, x, sel, ofKey)
}

// listWhole responds with one page of all partitions, in the order of the log. It never streams, since the link depends on
// the records.
func (recordHandler) listWhole(ctx context.Context, x *exchange, sel selection, whole *scan.Whole) error {
	page := recordPage{x: x}
	if err := whole.Read(ctx, scan.Page{Records: sel.n, ScanBytes: scan.PageScanBytes}, page.adder(ctx, sel.form)); err != nil {
		return err
	}
	x.w.Header().Set("Logd-Order", "log")
	if !sel.Newest {
		x.w.Header().Set("Logd-Bookmark", whole.Bookmark)
	}
	x.setPartitionHeaders(whole.Query.TopicID, whole.Count)
	if !whole.IsFinished {
		x.setPageLink(sel, whole.Query.TopicID, whole.Bookmark)
	}
	return x.send(linesType, page.text.Bytes())
}

// adder returns a function that adds the record of an encoded ConsumeResponse, with its partition.
func (p *recordPage) adder(ctx context.Context, form valueForm) func(uint32, []byte) error {
	return func(partition uint32, response []byte) error {
		p.form = form.inPartition(&partition)
		return p.addResponse(ctx, response)
	}
}

func (x *exchange) setPartitionHeaders(topicID uint64, count uint32) {
	x.w.Header().Set("Logd-Topic-Id", fmt.Sprint(topicID))
	x.w.Header().Set("Logd-Partitions", fmt.Sprint(count))
}

func (x *exchange) setPageLink(sel selection, topicID uint64, page string) {
	query := sel.withFixedTimes(x.params.Values)
	query.Set("topic_id", fmt.Sprint(topicID))
	query.Set("page", page)
	x.setNextLink(query)
}
