// Package groups serves the membership of Kafka's groups.
package groups

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/leader/coordinator"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// Replica is what the service needs of a replica.Replica.
type Replica interface {
	Groups() *coordinator.Coordinator
}

// Service handles the calls.
type Service struct {
	Replica  Replica
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
	Errors   call.Errors
}

// await runs a call that may wait for other members. It ends when the server stops or the caller loses its permission.
func await[T any](ctx context.Context, svc *Service, id []byte, wait func(ctx context.Context, name string, creator uint64) (T, error)) (none T, _ error) {
	by, name, err := call.CallerOf(ctx).PermitGroup(id)
	if err != nil {
		return none, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(call.ErrEnded)
	svc.Streams.Watch(ctx, by, cancel)
	response, err := wait(ctx, name, by.GroupCreator())
	if err != nil {
		return none, err
	}
	// The response can arrive between a revocation and the moment at which Watch cancels the call.
	if err := by.Recheck(); err != nil {
		return none, err
	}
	return response, nil
}

func nameOf(m *nodev1.GroupMemberName) coordinator.MemberName {
	return coordinator.MemberName{ID: string(m.GetId()), InstanceID: string(m.GetInstanceId())}
}

func nameToProto(m *entry.Member) *nodev1.GroupMemberName {
	return &nodev1.GroupMemberName{Id: []byte(m.ID), InstanceId: []byte(m.InstanceID)}
}

// JoinGroup adds a member, and responds once the next generation is committed.
func (svc *Service) JoinGroup(ctx context.Context, req *nodev1.JoinGroupRequest) (*nodev1.JoinGroupResponse, error) {
	joined, err := await(ctx, svc, req.GetGroup(), func(ctx context.Context, name string, creator uint64) (coordinator.Joined, error) {
		return svc.Replica.Groups().Join(ctx, name, coordinator.Join{
			Member: memberOf(req), ProtocolType: string(req.GetProtocolType()), Creator: creator,
			IsNew: req.GetIsNew(), CanConfirmID: req.GetCanConfirmId(), CanSkipAssignment: req.GetCanSkipAssignment(),
		})
	})
	resp := &nodev1.JoinGroupResponse{
		Generation: joined.Generation, Protocol: []byte(joined.Protocol), LeaderId: []byte(joined.Leader), SkipAssignment: joined.SkipAssignment,
	}
	for _, m := range joined.Members {
		metadata, _ := coordinator.Metadata(&m, joined.Protocol)
		resp.Members = append(resp.Members, &nodev1.GroupMember{Name: nameToProto(&m), Metadata: []byte(metadata)})
	}
	resp.Error, err = call.SplitGroupError(err)
	return resp, err
}

func memberOf(req *nodev1.JoinGroupRequest) entry.Member {
	name := nameOf(req.GetMember())
	m := entry.Member{
		ID: name.ID, InstanceID: name.InstanceID, ClientID: string(req.GetClientId()), ClientHost: string(req.GetClientHost()),
		SessionTimeout:   time.Duration(req.GetSessionTimeoutMillis()) * time.Millisecond,
		RebalanceTimeout: time.Duration(max(req.GetRebalanceTimeoutMillis(), 0)) * time.Millisecond,
	}
	for _, p := range req.GetProtocols() {
		m.Protocols = append(m.Protocols, entry.Protocol{Name: string(p.GetName()), Metadata: string(p.GetMetadata())})
	}
	return m
}

// SyncGroup returns a member's assignment, once that is committed.
func (svc *Service) SyncGroup(ctx context.Context, req *nodev1.SyncGroupRequest) (*nodev1.SyncGroupResponse, error) {
	synced, err := await(ctx, svc, req.GetGroup(), func(ctx context.Context, name string, creator uint64) (coordinator.Synced, error) {
		assignments := map[string]string{}
		for _, a := range req.GetAssignments() {
			assignments[string(a.GetMemberId())] = string(a.GetData())
		}
		return svc.Replica.Groups().Sync(ctx, name, coordinator.Sync{
			Member: nameOf(req.GetMember()), Generation: req.GetGeneration(), Assignments: assignments, Creator: creator,
			ProtocolType: string(req.GetProtocolType()), Protocol: string(req.GetProtocol()),
		})
	})
	resp := &nodev1.SyncGroupResponse{ProtocolType: []byte(synced.ProtocolType), Protocol: []byte(synced.Protocol), Assignment: []byte(synced.Assignment)}
	resp.Error, err = call.SplitGroupError(err)
	return resp, err
}

// Heartbeat extends a member's session.
func (svc *Service) Heartbeat(ctx context.Context, req *nodev1.HeartbeatRequest) (*nodev1.HeartbeatResponse, error) {
	_, name, err := call.CallerOf(ctx).PermitGroup(req.GetGroup())
	if err == nil {
		err = svc.Replica.Groups().Heartbeat(ctx, name, nameOf(req.GetMember()), req.GetGeneration())
	}
	refusal, err := call.SplitGroupError(err)
	return &nodev1.HeartbeatResponse{Error: refusal}, err
}

// LeaveGroup removes members.
func (svc *Service) LeaveGroup(ctx context.Context, req *nodev1.LeaveGroupRequest) (*nodev1.LeaveGroupResponse, error) {
	refusals, err := svc.leave(ctx, req)
	resp := &nodev1.LeaveGroupResponse{}
	for _, refusal := range refusals {
		resp.Members = append(resp.Members, kafkaerr.Group.ToProto(refusal)) // nil is sent as an empty message
	}
	resp.Error, err = call.SplitGroupError(err)
	return resp, err
}

func (svc *Service) leave(ctx context.Context, req *nodev1.LeaveGroupRequest) ([]error, error) {
	_, name, err := call.CallerOf(ctx).PermitGroup(req.GetGroup())
	if err != nil {
		return nil, err
	}
	var leaving []coordinator.MemberName
	for _, m := range req.GetMembers() {
		leaving = append(leaving, nameOf(m))
	}
	return svc.Replica.Groups().Leave(ctx, name, leaving)
}
