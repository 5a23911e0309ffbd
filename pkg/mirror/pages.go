package mirror

import (
	"context"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
)

// numberBytes is the largest size of a number in a map, with its tag.
const numberBytes = 11

func (c *cluster) describePages(ctx context.Context, leader nodev1.MirrorClient, req *nodev1.DescribeRequest) (*nodev1.Description, error) {
	stream, err := leader.DescribePages(ctx)
	if err != nil {
		return nil, err
	}
	head := &nodev1.DescribeRequest{Patterns: req.GetPatterns(), PageBytes: uint32(c.pageBytes), QueueDetail: req.GetQueueDetail(), Format: req.GetFormat()}
	w := pages.NewWriter(head, c.pageBytes, func(page *nodev1.DescribeRequest) error {
		c.extend()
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
	return pages.Join(stream.Recv, func(whole, page *nodev1.Description) {
		c.extend()
		mergeDescription(whole, page)
	})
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

func (c *cluster) readPages(ctx context.Context, leader nodev1.MirrorClient, req *nodev1.ReadRequest) (nodev1.Mirror_ReadClient, error) {
	stream, err := leader.ReadPages(ctx)
	if err != nil {
		return nil, err
	}
	head := &nodev1.ReadRequest{
		ClusterId: req.GetClusterId(), Position: req.GetPosition(), NextTopicId: req.GetNextTopicId(), Patterns: req.GetPatterns(), WithJobs: req.GetWithJobs(),
		Format: req.GetFormat(),
	}
	w := pages.NewWriter(head, c.pageBytes, stream.Send)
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
