// Package groupview serves log.v1.Groups: Kafka's groups with their members and their lag, as operators see them.
package groupview

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Service handles the calls, on the leader.
type Service struct {
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Clock    func() time.Time
}

// List returns a page of the groups that the caller may use.
func (s *Service) List(ctx context.Context, req *logv1.ListGroupsRequest) (*logv1.ListGroupsResponse, error) {
	by := call.CallerOf(ctx)
	topic := req.GetTopic()
	if topic != "" {
		if err := record.CheckTopic(topic); err != nil {
			return nil, err
		}
	}
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return nil, err
	}
	topics := newScope(s.Catalog, by, topic)
	search := record.SearchNames(req.GetContains())
	resp := new(logv1.ListGroupsResponse)
	for g := range s.Catalog.Consumers.GroupsFrom(req.GetAfter() + "\x00") {
		if err := ctx.Err(); err != nil { // with a large access policy, checking each name may be slow
			return nil, err
		}
		id := record.GroupOfCursor(g.Name)
		if !search.Matches(id, g.Name) || !by.CanUseGroup(id) {
			continue
		}
		cursors := s.Catalog.Consumers.CursorsNamed(g.Name)
		if !isKafkas(g, cursors) {
			continue
		}
		read := topics.readingsOf(&g, cursors)
		if topic != "" && len(read) == 0 {
			continue
		}
		if len(resp.Groups) == pageSize(req.GetLimit()) {
			resp.More = true
			break
		}
		resp.Groups = append(resp.Groups, summarize(g, read))
	}
	return resp, nil
}

// Describe returns a group with its members and a page of its partitions.
func (s *Service) Describe(ctx context.Context, req *logv1.DescribeGroupRequest) (*logv1.DescribeGroupResponse, error) {
	if after := req.GetAfter(); after != "" && record.CheckTopic(after) != nil {
		return nil, apierr.Invalid{Field: "after", Why: "give the last partition of the previous page, like orders:2"}
	}
	by := call.CallerOf(ctx)
	g, cursors, err := s.find(ctx, by, req.GetGroup())
	if err != nil {
		return nil, err
	}
	topics := newScope(s.Catalog, by, "")
	read := topics.readingsOf(&g, cursors)
	resp := &logv1.DescribeGroupResponse{Group: summarize(g, read)}
	resp.Members = topics.addMembers(read, g)
	resp.Partitions, resp.More = s.page(read, req)
	return resp, nil
}

// FindName returns the name of the group that Describe would find.
func (s *Service) FindName(ctx context.Context, given string) (string, error) {
	g, _, err := s.find(ctx, call.CallerOf(ctx), given)
	return g.Name, err
}

// find returns the group with a name, or else with that id. An id like app:8080 is also a well-formed name.
func (s *Service) find(ctx context.Context, by call.Caller, given string) (none catalog.KafkaGroup, _ []*machine.Consumer, _ error) {
	names := slices.DeleteFunc([]string{given, record.GroupCursor(given)}, func(name string) bool { return record.CheckCursor(name) != nil })
	if len(names) == 0 {
		return none, nil, apierr.Invalid{Field: "group", Why: "give the name or the id of a group, with 1 to 255 bytes"}
	}
	// The permissions come first, so that the error does not reveal whether a group exists.
	permitted := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !by.CanUseGroup(record.GroupOfCursor(name)) })
	if len(permitted) == 0 {
		if _, _, err := by.PermitGroup([]byte(record.GroupOfCursor(names[0]))); err != nil {
			return none, nil, err
		}
	}
	if err := s.Progress.ConfirmLeader(ctx); err != nil {
		return none, nil, err
	}
	for _, name := range permitted {
		g, exists, err := s.Catalog.Consumers.Group(name)
		if err != nil {
			return none, nil, err
		}
		if cursors := s.Catalog.Consumers.CursorsNamed(name); exists && isKafkas(g, cursors) {
			// CanUseGroup reports no rule that is missing under consumer_names = "warn".
			_, _, err := by.PermitGroup([]byte(record.GroupOfCursor(name)))
			return g, cursors, err
		}
	}
	return none, nil, apierr.GroupNotFound{Group: given}
}

// page describes the requested partitions, and reports whether more follow. Only these cost a read, for their ages.
func (s *Service) page(read readings, req *logv1.DescribeGroupRequest) (page []*logv1.GroupPartition, more bool) {
	after := partitionOf(req.GetAfter())
	now := s.Clock()
	for _, p := range sortedKeys(read) {
		if p.compare(after) <= 0 {
			continue
		}
		if len(page) == pageSize(req.GetLimit()) {
			return page, true
		}
		r := read[p]
		aged, _ := s.Catalog.Consumers.WholeLag(r.cursor, now) // no age if retention has just removed the record
		described := &logv1.GroupPartition{
			Topic: p.topic, Partition: uint32(p.number), Next: uint64(r.next), MemberId: r.memberID,
			Lag: r.lag.Records, LagMs: uint64(aged.Age.Milliseconds()), Held: r.lag.Held,
		}
		if r.isCommitted {
			described.Committed = new(uint64(r.cursor.Next))
		}
		page = append(page, described)
	}
	return page, false
}

func pageSize(limit uint32) int { return int(min(cmp.Or(limit, call.MaxListed), call.MaxListed)) }

// isKafkas tells a group from native cursors. A restored or mirrored group may have only its cursors.
func isKafkas(g catalog.KafkaGroup, cursors []*machine.Consumer) bool {
	return g.HasRow || slices.ContainsFunc(cursors, catalog.IsCommit)
}

func summarize(g catalog.KafkaGroup, read readings) *logv1.Group {
	summary := &logv1.Group{
		Name: g.Name, Id: asText(record.GroupOfCursor(g.Name)), Type: g.Type.String(), State: g.State.String(),
		ProtocolType: asText(g.ProtocolType), Assignor: asText(g.Protocol), Generation: g.Generation, MemberCount: uint32(len(g.Members)),
	}
	for _, r := range read {
		summary.Lag += r.lag.Records
		summary.Held += r.lag.Held
	}
	return summary
}

const maxTextBytes = 255

// asText makes a client's bytes fit a string of protobuf. It keeps both ends, since members' ids differ at the end.
func asText(raw string) string {
	text := strings.ToValidUTF8(raw, "\uFFFD")
	if len(text) <= maxTextBytes {
		return text
	}
	const kept = (maxTextBytes - len("…")) / 2
	return strings.ToValidUTF8(text[:kept]+"…"+text[len(text)-kept:], "")
}
