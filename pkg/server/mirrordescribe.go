package server

import (
	"context"

	"github.com/logd-io/logd/internal/rpc/apiconf"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// Describe returns, on the leader, the links and the topics that match. Without patterns, its cost does not
// depend on the number of topics.
func (m *mirrorServer) Describe(ctx context.Context, req *nodev1.DescribeRequest) (*nodev1.Description, error) {
	s, patterns := m.s, entry.Patterns(req.GetPatterns())
	if err := patterns.Check(); err != nil {
		return nil, err
	}
	if err := s.confirmLeader(ctx); err != nil {
		return nil, err
	}
	view := s.view()
	d := &nodev1.Description{ClusterId: view.ClusterID, Version: s.topics.Version()}
	if len(patterns) > 0 {
		if err := m.describeTopics(callerOf(ctx), req, d); err != nil {
			return nil, err
		}
	}
	for _, l := range s.topics.Links() {
		d.Links = append(d.Links, &nodev1.MirrorLink{Peer: l.Peer, State: uint32(l.State), Patterns: l.Patterns, NextTopicId: l.NextID, Version: l.Version})
	}
	for _, p := range view.Peers {
		if address := s.address(p.ID); address != "" {
			d.Addresses = append(d.Addresses, address)
		}
	}
	return d, nil
}

// describeTopics adds the topics to d. It reads the consumers before the topics' offsets. So if a consumer has
// finished a record, the output that it produced for that record lies below those offsets.
func (m *mirrorServer) describeTopics(by caller, req *nodev1.DescribeRequest, d *nodev1.Description) error {
	c := m.s.topics
	settledID, _ := c.NextID() // for a newer topic, the consumers below may be those of a deleted one of that name
	consumers := map[string][][]byte{}
	for _, k := range c.Consumers() {
		consumers[k.Topic] = append(consumers[k.Topic], k.Append(nil))
	}
	nextID, position := c.NextID()
	d.NextTopicId, d.Position = nextID, uint64(position)
	topics, err := c.List()
	if err != nil {
		return err
	}
	links := c.Links()
	for _, t := range topics {
		if t.ID >= nextID || !entry.Patterns(req.GetPatterns()).Match(t.Name) {
			continue
		}
		if err := m.permitMatch(by, t.Name); err != nil {
			return err
		}
		described, err := m.describeTopic(t, req, links)
		if err != nil {
			return err
		}
		if t.ID < settledID {
			described.Consumers = consumers[t.Name]
		}
		d.Topics = append(d.Topics, described)
	}
	return nil
}

func (m *mirrorServer) describeTopic(t catalog.Topic, req *nodev1.DescribeRequest, links []machine.Link) (*nodev1.MirrorTopic, error) {
	lowest, err := m.s.topics.Lowest(t)
	if err != nil {
		return nil, err
	}
	d := apiconf.MirrorTopic(t.Config, &nodev1.MirrorTopic{Name: t.Name, Id: t.ID, Lowest: uint64(lowest), Next: uint64(t.Next), Written: t.PositionAfter > 0})
	if appended := m.appendedAt(t, lowest, max(record.Offset(req.GetCopied()[t.ID]), lowest)); appended != 0 {
		d.LagNanos = max(m.s.cfg.Clock().UnixNano()-appended, 0)
	}
	dated, isNamed := req.GetDated()[t.Name]
	if !isNamed {
		dated = uint64(t.Next) - 1
	}
	d.AppendedUnixNano = m.appendedAt(t, lowest, record.Offset(dated))
	if o := t.Origin; o.ID != 0 {
		if int(o.Link) >= len(links) {
			return nil, catalog.ErrRestoring
		}
		if !o.Promoted {
			o.Until = t.Next
		}
		d.Origin = apiconf.MirrorOrigin(o.Config, &nodev1.MirrorOrigin{
			ClusterId: links[o.Link].Peer, TopicId: o.ID, Seen: uint64(max(o.Seen, o.Until)), Copied: uint64(o.Until), Promoted: o.Promoted,
		})
	}
	return d, nil
}

// appendedAt returns when the record of t at offset was appended, in unix ns, or 0 if the node does not know.
func (m *mirrorServer) appendedAt(t catalog.Topic, lowest, offset record.Offset) int64 {
	if offset+1 == t.Next && t.PositionAfter > 0 && t.LastWrite != 0 { // LastWrite is known even after the record is deleted
		return t.LastWrite
	}
	if offset < lowest || offset >= t.Next {
		return 0
	}
	if _, appended, err := m.s.topics.Locate(t, offset); err == nil { // retention may just have deleted the record
		return appended
	}
	return 0
}
