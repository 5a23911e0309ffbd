package httpdoor

import (
	"context"
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
)

// listFirstOfAll responds with the first page of a topic that has refused a list of one partition.
func (h recordHandler) listFirstOfAll(ctx context.Context, x *exchange, sel selection, refusal apierr.Partitioned) error {
	switch {
	case sel.EndsAtOffset():
		return h.listBeforeGrowth(ctx, x, sel, refusal)
	case sel.From.Exact && sel.Newest:
		return recorderr.AmbiguousOffset(refusal, "omit order=newest, or begin at a time or at earliest")
	case sel.From.Exact: // the node knows whether the offset can be from before the growth
		return h.listWhole(ctx, x, sel, "")
	}
	sel.Clean = nil // it belongs to an offset
	ofKey := newKeyScan(x, sel)
	if x.locateKey(ctx, ofKey, refusal.Partitions) {
		return h.listKey(ctx, x, sel, ofKey)
	}
	return h.listWhole(ctx, x, sel, "")
}

// listBeforeGrowth responds to the link of a list that began while the topic had one partition.
func (h recordHandler) listBeforeGrowth(ctx context.Context, x *exchange, sel selection, refusal apierr.Partitioned) error {
	if sel.TopicID == 0 { // each link has it
		return scan.RefuseEnd(refusal)
	}
	if _, err := scan.CheckEnd(ctx, topicSource{x}.readWhole, refusal, sel.TopicID, sel.Until.Offset); err != nil {
		return err
	}
	x.topic = record.PartitionName(x.topic, 0)
	return h.listOne(ctx, x, sel)
}

// listNextOfAll responds with the page that the parameter page names, in the way in which its list began.
func (h recordHandler) listNextOfAll(ctx context.Context, x *exchange, sel selection) error {
	if sel.HasOffsets() || record.BaseTopic(x.topic) != x.topic {
		return apierr.Invalid{Field: "page", Why: "applies to all partitions, so it excludes offsets and the name of a partition"}
	}
	page := x.params.Get("page")
	if ofKey := x.keyScanAt(ctx, sel, page); ofKey != nil {
		return h.listKey(ctx, x, sel, ofKey)
	}
	if scan.IsBookmark(page) {
		return h.listWhole(ctx, x, sel, page)
	}
	ofKey := newKeyScan(x, sel)
	ofKey.At = *param(&x.params, "page", "the value from a Link header, unchanged", scan.ParseBookmark)
	if x.params.err != nil {
		return x.params.err
	}
	return h.listKey(ctx, x, sel, ofKey)
}

// midRange ends a Logd-Next whose bookmark still has the end of its list. No bookmark has this character.
const midRange = "~"

// poll responds with the page that follows a Logd-Next.
func (h recordHandler) poll(ctx context.Context, x *exchange, sel selection, next string) error {
	bookmark, isMidRange := strings.CutSuffix(next, midRange)
	whole := x.wholeScan(sel, bookmark)
	page := &recordPage{x: x}
	if err := page.fill(ctx, sel, whole); err != nil {
		return err
	}
	// The earlier list has turned out to be complete. An empty page would tell the poller that it has all records.
	if isMidRange && whole.IsFinished && page.count == 0 {
		return h.listWhole(ctx, x, sel, whole.Bookmark)
	}
	return page.sendAsWhole(sel, whole)
}

// listWhole responds with one page of all partitions, in the order of the log. It never streams, since the link depends on
// the records. The bookmark may be empty.
func (recordHandler) listWhole(ctx context.Context, x *exchange, sel selection, bookmark string) error {
	whole := x.wholeScan(sel, bookmark)
	page := &recordPage{x: x}
	if err := page.fill(ctx, sel, whole); err != nil {
		return err
	}
	return page.sendAsWhole(sel, whole)
}

func (x *exchange) wholeScan(sel selection, bookmark string) *scan.Whole {
	return &scan.Whole{Source: topicSource{x}.readWhole, Query: sel.Query, Bookmark: bookmark}
}

func (p *recordPage) fill(ctx context.Context, sel selection, whole *scan.Whole) error {
	return whole.Read(ctx, scan.Page{Records: sel.n, ScanBytes: scan.PageScanBytes}, p.adder(ctx, sel.form))
}

// sendAsWhole responds with the page that a scan of all partitions has filled.
func (p *recordPage) sendAsWhole(sel selection, whole *scan.Whole) error {
	x := p.x
	header := x.w.Header()
	header.Set("Logd-Order", "log")
	x.setPartitionHeaders(whole.Query.TopicID, whole.Count)
	next := whole.Bookmark
	if !whole.IsFinished {
		x.setPageLink(sel, whole.Query.TopicID, whole.Bookmark)
		next += midRange
	}
	if !sel.Newest {
		header.Set("Logd-Bookmark", whole.Bookmark)
		// A poller from before the growth copies these two into its next request.
		header.Set("Logd-Next", next)
		header.Set("Logd-Clean-Offset", "0")
	}
	return x.send(linesType, p.text.Bytes())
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
	query.Del("clean_offset")
	if sel.From.Exact { // the page replaces it
		query.Del("from")
	}
	x.setNextLink(query)
}
