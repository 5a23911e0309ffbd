// Package mirrorcall makes the calls of the service Mirror whose messages travel in pages, for logd mirror and logd topic restore.
package mirrorcall

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/protocol"
)

// numberBytes is the largest size of a number in a map, with its tag.
const numberBytes = 11

// Pager sets how a call is split into pages. The zero value is ready to use.
type Pager struct {
	PageBytes int    // 0 outside tests
	OnPage    func() // is called for each page of a description or its request; may be nil
}

func (p Pager) notePage() {
	if p.OnPage != nil {
		p.OnPage()
	}
}

// Describe returns the cluster's description, with the topics that match the request's patterns. Queues come as their heads
// unless the request says otherwise. It fails if the cluster is too old.
func (p Pager) Describe(ctx context.Context, leader nodev1.MirrorClient, req *nodev1.DescribeRequest) (*nodev1.Description, error) {
	stream, err := leader.DescribePages(ctx)
	if err != nil {
		return nil, err
	}
	head := &nodev1.DescribeRequest{
		Patterns: req.GetPatterns(), ErasuresOf: req.GetErasuresOf(), Erased: req.GetErased(), PageBytes: uint32(p.PageBytes), Format: protocol.Current,
		QueueDetail: cmp.Or(req.GetQueueDetail(), nodev1.QueueDetail_QUEUE_DETAIL_HEADS),
	}
	w := pages.NewWriter(head, p.PageBytes, func(page *nodev1.DescribeRequest) error {
		p.notePage()
		return stream.Send(page)
	})
	for id, offset := range req.GetCopied() {
		put(&w.Page(2*numberBytes).Copied, id, offset)
	}
	for name, offset := range req.GetDated() {
		put(&w.Page(len(name)+numberBytes).Dated, name, offset)
	}
	for _, q := range req.GetHeld() {
		page := w.Page(proto.Size(q))
		page.Held = append(page.Held, q)
	}
	if err := w.CloseRequest(stream); err != nil {
		return nil, err
	}
	d, err := pages.Join(stream.Recv, func(whole, page *nodev1.Description) {
		p.notePage()
		mergeDescription(whole, page)
	})
	if err == nil {
		err = protocol.Check("the cluster", d.GetFormat())
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

func mergeDescription(whole, page *nodev1.Description) {
	for _, t := range page.GetTopics() {
		if n := len(whole.Topics); n > 0 && whole.Topics[n-1].GetId() == t.GetId() {
			proto.Merge(whole.Topics[n-1], t)
		} else {
			whole.Topics = append(whole.Topics, t)
		}
	}
	page.Topics = nil
	proto.Merge(whole, page)
}

// Read opens a stream of records.
func (p Pager) Read(ctx context.Context, leader nodev1.MirrorClient, req *nodev1.ReadRequest) (nodev1.Mirror_ReadPagesClient, error) {
	stream, err := leader.ReadPages(ctx)
	if err != nil {
		return nil, err
	}
	head := &nodev1.ReadRequest{
		ClusterId: req.GetClusterId(), Position: req.GetPosition(), NextTopicId: req.GetNextTopicId(), Patterns: req.GetPatterns(),
		Format: protocol.Current,
	}
	w := pages.NewWriter(head, p.PageBytes, stream.Send)
	for id, offset := range req.GetOffsets() {
		page := w.Page(6 * numberBytes)
		put(&page.Offsets, id, offset)
		if rule, ok := req.GetGaps()[id]; ok {
			put(&page.Gaps, id, rule)
		}
		if clean, ok := req.GetCleans()[id]; ok {
			put(&page.Cleans, id, clean)
		}
	}
	for _, a := range req.GetAwaited() {
		page := w.Page(proto.Size(a))
		page.Awaited = append(page.Awaited, a)
	}
	return stream, w.CloseRequest(stream)
}

func put[K, V comparable](m *map[K]V, key K, value V) {
	if *m == nil {
		*m = map[K]V{}
	}
	(*m)[key] = value
}
