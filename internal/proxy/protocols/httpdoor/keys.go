package httpdoor

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/clients/scan"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// keyPath matches an escaped path that ends with a key.
var keyPath = regexp.MustCompile(`^(/v1/topics/[^/.][^/]*/(?:keys|history)/)(.+)$`)

// withOpaqueKey returns r with every byte of its path's key escaped, so that the mux leaves its slashes and dots alone.
// It returns nil if the path has no key.
func withOpaqueKey(r *http.Request) *http.Request {
	m := keyPath.FindStringSubmatch(r.URL.EscapedPath())
	if m == nil {
		return nil
	}
	key, _ := url.PathUnescape(m[2]) // EscapedPath is always valid
	r = r.Clone(r.Context())
	r.URL.RawPath = m[1] + escape([]byte(key), func(int, byte) bool { return false })
	return r
}

// key returns the key from the path, the parameter key or the header Logd-Key. It records a mistake in x.params.
func (x *exchange) key() []byte {
	inHeader, err := keyOfHeaders(x.r.Header)
	x.params.err = cmp.Or(x.params.err, err)
	key := cmp.Or(x.r.PathValue("key"), x.params.Get("key"), inHeader)
	switch {
	case key == "":
		x.params.refuse("key", "is missing or empty; give it as ?key= or in the header Logd-Key if a path cannot hold it")
	case inHeader != "" && inHeader != key:
		x.params.refuse(keyHeader, "differs from the key in the URL")
	}
	return []byte(key)
}

// keyHandler reads and writes records by their key.
type keyHandler struct{}

func (keyHandler) get(ctx context.Context, x *exchange) error {
	p := &x.params
	p.valueForm() // as in recordHandler.get
	req := &logv1.GetKeyRequest{Topic: x.topic, Key: x.key(), TopicId: valueOr(p.number("topic_id"), 0), Linearizable: valueOr(p.flag("linearizable"), false)}
	req.WithTimes = true
	conditions, err := x.preconditions()
	if err != nil {
		return err
	}
	var resp logv1.GetKeyResponse
	for {
		if err := x.backend.step(ctx, func() error { return x.backend.call(ctx, logv1.Keys_Get_FullMethodName, req, &resp) }); err != nil {
			return err
		}
		// Without the id, the scan could continue in a recreated topic, and miss its newest records.
		req.TopicId = resp.GetTopicId()
		req.ScanBefore = resp.GetScanBefore()
		if req.GetScanBefore() == 0 {
			break
		}
	}
	current := x.backend.tagOfRecord(cmp.Or(resp.GetPartitionId(), resp.GetTopicId()), resp.GetRecord(), resp.Partition != nil)
	if resp.Partition != nil {
		x.w.Header().Set("Logd-Partition", strconv.FormatUint(uint64(resp.GetPartition()), 10))
		conditions.match.dropOffsets()
		conditions.noneMatch.dropOffsets()
	}
	x.setETag(current)
	switch {
	case conditions.match != nil && !conditions.match.matches(current):
		return withStatus(http.StatusPreconditionFailed, apierr.KeyConflict{
			Topic: x.topic, TopicID: current.topicID, Key: string(req.GetKey()), Exists: true, Offset: current.offset, IsErased: current.isErased,
			HasPartition: resp.Partition != nil, Partition: resp.GetPartition(),
		})
	case conditions.noneMatch.matches(current) && !current.isErased: // a bare offset or * also matches the erased value
		x.writeHeader(http.StatusNotModified, valueType)
		return nil
	}
	return x.sendTimedValue(resp.GetRecord())
}

// history responds with a page of a key's records as JSON lines.
func (h keyHandler) history(ctx context.Context, x *exchange) error {
	p := &x.params
	key := x.key()
	if p.Get("key") == "" {
		p.Del("key") // the key is in a header, and selection refuses an empty one
	}
	bookmark := p.Get("page")
	if scan.IsBookmark(p.Get("from")) { // a poller sends Logd-Next
		bookmark = cmp.Or(bookmark, p.Get("from"))
		p.Del("from")
	}
	sel, err := p.selection("earliest", batchRecords)
	if err != nil {
		return err
	}
	req := &logv1.ReadKeyRangeRequest{
		Topic: x.topic, Key: key, TopicId: sel.TopicID, Linearizable: valueOr(p.flag("linearizable"), false), NewestFirst: sel.Newest,
		Limit: uint32(min(sel.n, batchRecords)), WithDeleted: valueOr(p.flag("with_deleted"), false), WithTimes: true, Bookmark: bookmark,
	}
	if err := scan.SetKeyRange(ctx, topicSource{x}, req, sel.From, sel.Until); err != nil {
		return err
	}
	page := recordPage{x: x, form: sel.form}
	resp, newest, err := h.readHistory(ctx, x, req, &page)
	if err != nil {
		return err
	}
	header := x.w.Header()
	header.Set("Logd-Topic-Id", strconv.FormatUint(resp.GetTopicId(), 10))
	if !sel.Newest {
		header.Set("Logd-Next", cmp.Or(resp.GetBookmark(), strconv.FormatUint(resp.GetNext(), 10)))
	}
	header.Set("Logd-Deleted-Before", strconv.FormatUint(resp.GetDeletedBefore(), 10))
	if resp.GetMore() {
		scan.ContinueKeyRange(req, resp)
		x.setNextLink(historyQuery(p.Values, req))
	}
	if page.count > 0 { // not an ETag, since compaction changes a page and leaves its newest record
		header.Set("Logd-Last-Tag", newest.String())
	}
	return x.send(linesType, page.text.Bytes())
}

// historyQuery returns the parameters of the page that req asks for. Offsets or a bookmark keep the range from moving between pages.
func historyQuery(first url.Values, req *logv1.ReadKeyRangeRequest) url.Values {
	query := maps.Clone(first)
	query.Set("topic_id", strconv.FormatUint(req.GetTopicId(), 10))
	if req.GetBookmark() != "" {
		query.Del("from")
		query.Set("page", req.GetBookmark())
		return query
	}
	query.Set("from", strconv.FormatUint(req.GetOffset(), 10))
	if req.Until != nil {
		query.Set("until", strconv.FormatUint(req.GetUntil(), 10))
	}
	return query
}

// readHistory fills page. It returns a response that says where the page ends, and the tag of the page's newest record.
func (keyHandler) readHistory(ctx context.Context, x *exchange, req *logv1.ReadKeyRangeRequest, page *recordPage) (resp *logv1.ReadKeyResponse, newest *etag, _ error) {
	resp = new(logv1.ReadKeyResponse)
	call := func() error { return x.backend.call(ctx, logv1.Keys_ReadRange_FullMethodName, req, resp) }
	read := 0
	for {
		if err := x.backend.step(ctx, call); err != nil {
			return nil, nil, err
		}
		omitted := 0
		for i, r := range resp.GetRecords() {
			place := &logv1.KeyResult{PartitionId: resp.GetTopicId()}
			if i < len(resp.GetPlaces()) {
				place = resp.GetPlaces()[i]
			}
			page.form = page.form.inPartition(place.Partition)
			if err := page.add(ctx, r); errors.Is(err, scan.ErrStop) {
				// The node's own Next lies past the records that did not fit, and the client would skip them.
				resp.More = true
				resp.Bookmark = place.GetBookmark()
				resp.Next = r.GetOffset()
				if req.GetNewestFirst() {
					resp.Next++ // until is exclusive
				}
				return resp, newest, nil
			} else if err != nil {
				return nil, nil, err
			}
			if newest == nil || !req.GetNewestFirst() {
				newest = x.backend.tagOfRecord(place.GetPartitionId(), r, place.Partition != nil)
			}
			omitted += page.form.omitted(r)
			req.Limit--
		}
		read += proto.Size(resp)
		// Cut values leave space for more.
		hasSpace := omitted > 0 && req.GetLimit() > 0 && read < scan.PageScanBytes
		// A client would take the empty page of a scan for a key without records.
		wantsMore := page.count == 0 || hasSpace
		// Beside a bookmark, only one page tells of a deletion.
		wasDeleted := resp.GetBookmark() != "" && resp.GetDeletedBefore() > 0
		if !wantsMore || !resp.GetMore() || wasDeleted {
			return resp, newest, nil
		}
		scan.ContinueKeyRange(req, resp)
	}
}
