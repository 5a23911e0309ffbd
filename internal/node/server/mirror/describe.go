package mirror

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
)

type descriptionWriter = pages.Writer[nodev1.Description]

// DescribePages streams a description.
func (s *Service) DescribePages(req *nodev1.DescribeRequest, rest pages.Source[nodev1.DescribeRequest], stream grpc.ServerStream) error {
	return s.Streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		return call.SendPages(snd, req.GetPageBytes(), func(w *descriptionWriter) error { return s.describe(ctx, req, rest, w) })
	})
}

// describe writes, on the leader, the links and the topics that match. Without patterns, its cost does not
// depend on the number of topics.
func (s *Service) describe(ctx context.Context, req *nodev1.DescribeRequest, rest pages.Source[nodev1.DescribeRequest], w *descriptionWriter) error {
	patterns := entry.Patterns(req.GetPatterns())
	if err := cmp.Or(checkMirror(req.GetFormat()), patterns.Check()); err != nil {
		return err
	}
	// A stale source could end before its copy, and the mirror would stop the topic as lost.
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return err
	}
	view := s.Replica.View()
	head := w.Page(0)
	state, err := s.snapshot(ctx, patterns)
	if err != nil {
		return err
	}
	if state.Format < protocol.Oldest { // a restarted Raft replays the log, whose first entries have other tables
		return catalog.ErrRestoring
	}
	head.ClusterId = view.ClusterID
	head.Version = state.Version
	head.Format = uint32(state.Format)
	head.NextTopicId = state.NextID
	head.Position = uint64(state.Position)
	for _, l := range state.Links {
		head.Links = append(head.Links, &nodev1.MirrorLink{
			Peer: l.Peer, State: uint32(l.State), Patterns: l.Patterns, NextTopicId: l.NextID, Version: l.Version, Reached: l.Reached, Exact: l.IsExact,
			Restore: l.IsRestore,
		})
	}
	for _, p := range view.Peers {
		if address := s.Address(p.ID); address != "" {
			head.Addresses = append(head.Addresses, address)
		}
	}
	if err := cmp.Or(s.describeErasures(ctx, req.GetErasuresOf(), head), s.describeHistory(ctx, req.GetErased(), head)); err != nil {
		return err
	}
	consumers := newConsumerWriter(w, req, &state)
	req, err = state.joinRequest(req, rest, consumers)
	if err != nil {
		return err
	}
	s.Catalog.Records.LearnFloors(ctx, pack.MaxWait, state.Topics...)
	for _, t := range state.Topics {
		if err := cmp.Or(permitMatch(call.CallerOf(ctx), t.Name), w.Err(), ctx.Err()); err != nil {
			return err
		}
		described, err := s.describeTopic(t, req, state.Links)
		if err != nil {
			return err
		}
		s.describeErased(&t, described)
		consumers.writeTopic(described, state.consumersOf(&t))
	}
	return nil
}

// describeErasures adds when records were last erased under a topic's name, unless that is "".
func (s *Service) describeErasures(ctx context.Context, topic string, d *nodev1.Description) error {
	if topic == "" {
		return nil
	}
	if err := cmp.Or(record.CheckTopic(topic), permitMatch(call.CallerOf(ctx), topic)); err != nil {
		return err
	}
	isRead := s.Replica.ReadState(func(m *machine.Machine) {
		at, isExact := m.LastErasure(topic)
		d.LastErasure = &nodev1.LastErasure{UnixNano: at, Forgotten: !isExact}
	})
	if !isRead {
		return catalog.ErrRestoring
	}
	return nil
}

// snapshot is the state from which all pages of a description come. It has only the topics that match.
type snapshot catalog.Moment

func (s *Service) snapshot(ctx context.Context, patterns entry.Patterns) (snapshot, error) {
	if c := s.Catalog; len(patterns) == 0 {
		return snapshot{Version: c.Version(), Format: c.Format(), Links: c.Links()}, nil
	}
	m, err := s.Catalog.Moment(ctx)
	m.Topics = slices.DeleteFunc(m.Topics, func(t catalog.Topic) bool { return !patterns.Match(t.Name) })
	return snapshot(m), err
}

func (s *snapshot) consumersOf(t *catalog.Topic) []*machine.Consumer {
	search := func(topic string) int {
		return sort.Search(len(s.Consumers), func(i int) bool { return s.Consumers[i].Topic >= topic })
	}
	return s.Consumers[search(t.Name):search(t.Name+"\x00")]
}

// settingsOf returns what a mirror needs to make a copy of t.
func settingsOf(t *catalog.Topic) *nodev1.MirrorTopic {
	return apiconf.ToNode(t.Config, &nodev1.MirrorTopic{
		Name: t.Name, Id: t.ID, AppendOnlyFrom: uint64(t.AppendOnlyFrom), KafkaSettings: string(t.KafkaSettings), LargestPart: t.LargestPart,
		HasTransactions: t.Transactions.IsUsed, Gaps: t.Gaps().Bounds(), DeletedQueues: string(t.DeletedQueues), AgeRaises: t.AgeRaises.Encode(),
	})
}

// joinRequest returns the maps of all pages. It keeps only the topics of s, so that endless pages take no memory.
func (s *snapshot) joinRequest(first *nodev1.DescribeRequest, rest pages.Source[nodev1.DescribeRequest], w *consumerWriter) (*nodev1.DescribeRequest, error) {
	whole := &nodev1.DescribeRequest{Copied: make(map[uint64]uint64, len(s.Topics)), Dated: make(map[string]uint64, len(s.Topics))}
	for _, t := range s.Topics {
		whole.Copied[t.ID] = 0
		whole.Dated[t.Name] = uint64(t.Next) - 1
	}
	return whole, pages.Each(first, rest, func(page *nodev1.DescribeRequest) error {
		overwrite(whole.Copied, page.GetCopied())
		overwrite(whole.Dated, page.GetDated())
		return w.noteHeld(page.GetHeld())
	})
}

// overwrite is maps.Copy for the keys that dst has.
func overwrite[K comparable](dst, src map[K]uint64) {
	for k, v := range src {
		if _, ok := dst[k]; ok {
			dst[k] = v
		}
	}
}

func (s *Service) describeTopic(t catalog.Topic, req *nodev1.DescribeRequest, links []machine.Link) (*nodev1.MirrorTopic, error) {
	copied := record.Offset(req.GetCopied()[t.ID])
	lowest, err := s.Catalog.Records.Lowest(t)
	if e := pack.InBucket(err); e != nil && !t.Config.KeepUnfinished && !t.HasPins() && copied >= e.Chunk.Next { // the mirror then only reports it
		lowest, err = s.Catalog.Records.EstimateLowest(t)
	}
	if err != nil {
		return nil, err
	}
	d := settingsOf(&t)
	d.Lowest = uint64(lowest)
	d.Next = uint64(t.Next)
	d.Written = t.PositionAfter > 0
	d.Empty = !t.HasRecords()
	if s.DeclaredTopic != nil {
		_, d.Declared = s.DeclaredTopic(t.Name)
	}
	for r := range t.Transactions.Open.FirstOfEach {
		d.Open = append(d.Open, apiconf.OpenTransaction(r.Transaction, r.From))
	}
	if t.HasPins() {
		d.FirstPin = new(uint64(t.Pins.From))
		d.Filling = t.Pins.IsFilling
	}
	doubtful, err := s.Catalog.Keys.DoubtfulBefore(t)
	if err != nil {
		return nil, err
	}
	d.DoubtfulBefore = uint64(doubtful)
	d.RevivedBefore = uint64(t.Keys.Partition.RevivedBefore)
	if t.HasKeys() {
		k := s.keysOf(&t)
		d.Compaction = &nodev1.MirrorCompaction{Clean: uint64(k.Clean), Horizon: uint64(k.Horizon), Through: uint64(k.Through)}
		now := s.Catalog.KeysOf(t.ID) // after k, so that no clean offset comes without the MinHorizon that it needs
		d.Compaction.NullsEnd = uint64(now.Nulls.End)
		d.Compaction.KeptNullsEnd = uint64(now.Nulls.Kept.To)
		d.Compaction.MinHorizon = uint64(now.MinHorizon)
		d.Compaction.ErasedEnd = uint64(now.ErasedEnd)
	}
	appended := s.Catalog.Records.TimeIfEvicted(t, max(copied, lowest))
	holeEnd := record.Offset(0)
	if appended == 0 {
		appended, holeEnd = s.appendedAt(t.NoWait(), lowest, max(copied, lowest))
	}
	if holeEnd != 0 {
		appended, _ = s.appendedAt(t.NoWait(), lowest, min(holeEnd, t.Next-1))
	}
	if appended != 0 {
		d.LagNanos = max(s.Clock().UnixNano()-appended, 0)
	}
	d.AppendedUnixNano, _ = s.appendedAt(t, lowest, record.Offset(req.GetDated()[t.Name]))
	if o := t.Origin; o.ID != 0 {
		if int(o.Link) >= len(links) {
			return nil, catalog.ErrRestoring
		}
		if !o.Promoted {
			o.Until = t.Next
		}
		d.Origin = apiconf.ToNode(o.Config, &nodev1.MirrorOrigin{
			ClusterId: links[o.Link].Peer, TopicId: o.ID, Seen: uint64(max(o.Seen, o.Until)), Copied: uint64(o.Until), Promoted: o.Promoted,
			FirstEnd: uint64(o.FirstEnd), Lowest: uint64(o.Lowest), Clean: uint64(o.Clean), Through: uint64(o.Through),
		})
	}
	return d, nil
}

// appendedAt returns when the record of t at offset was appended, in unix ns, or 0 if the node does not know. If the
// offset lies in a hole, it also returns the end of that.
func (s *Service) appendedAt(t catalog.Topic, lowest, offset record.Offset) (_ int64, holeEnd record.Offset) {
	if offset+1 == t.Next && t.PositionAfter > 0 && t.LastWrite != 0 { // LastWrite is known even after the record is deleted
		return t.LastWrite, 0
	}
	if offset < lowest || offset >= t.Next {
		return 0, 0
	}
	if t.AllowsHoles() {
		switch found, _ := s.Catalog.Records.Read(t.WithOpen(), offset, 0, func(n int) []byte { return make([]byte, n) }); {
		case len(found) == 0:
			return 0, 0
		case found[0].IsHole(): // its time is made up
			return 0, found[0].Next()
		default:
			return found[0].Timestamp, 0
		}
	}
	if _, appended, err := s.Catalog.Records.Locate(t, offset); err == nil { // retention may just have deleted the record
		return appended, 0
	}
	return 0, 0
}
