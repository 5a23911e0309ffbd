package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/backup"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/cluster"
	"github.com/logd-io/logd/internal/node/server/commits"
	"github.com/logd-io/logd/internal/node/server/consumers"
	"github.com/logd-io/logd/internal/node/server/groups"
	"github.com/logd-io/logd/internal/node/server/groupview"
	"github.com/logd-io/logd/internal/node/server/kafkaread"
	"github.com/logd-io/logd/internal/node/server/mirror"
	"github.com/logd-io/logd/internal/node/server/produce"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/node/server/read"
	"github.com/logd-io/logd/internal/node/server/topics"
	"github.com/logd-io/logd/internal/node/server/transactions"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// routes creates the services, and returns the handler of each RPC.
func routes(cfg *Config, streams *call.Supervisor, tracker *progress.Tracker, errs call.Errors, draining <-chan struct{}) handlers {
	rep := cfg.Replica
	catalog := cfg.Replica.Topics()
	now := func() time.Time { return cfg.Guarded.Read().Now }
	writes := &produce.Service{
		Replica: rep, Catalog: catalog, Progress: tracker, Streams: streams, Errors: errs,
		MaxRecordBytes: cfg.MaxRecordBytes, Retention: cfg.Retention, Clock: cfg.Guarded, Tracer: cfg.Tracing.Tracer(),
	}
	reads := &read.Service{
		NodeID: cfg.NodeID, Replica: rep, Catalog: catalog, Progress: tracker, Streams: streams, Metrics: read.NewMetrics(cfg.Registerer),
	}
	consuming := &consumers.Service{
		NodeID: cfg.NodeID, Replica: rep, Catalog: catalog, Progress: tracker, Streams: streams, Errors: errs,
		Clock: now, Retention: cfg.Retention, SendCursor: reads.SendCursor, ConnectionAge: cfg.ConnectionAge, AgeGrace: ageGrace,
	}
	managing := &topics.Service{
		Replica: rep, Catalog: catalog, Progress: tracker, DeclaredTopic: cfg.DeclaredTopic, DeclaredZeros: cfg.DeclaredZeros,
		Protected: cfg.ProtectedTopics, Retention: cfg.Retention, Clock: now,
	}
	backups := &backup.Service{View: rep.View, Catalog: catalog, Progress: tracker, Streams: streams}
	mirrors := &mirror.Service{
		Replica: rep, Log: cfg.Log, Catalog: catalog, Progress: tracker, Streams: streams, Address: cfg.address, Clock: now, Logger: cfg.Logger,
		DeclaredTopic: cfg.DeclaredTopic, Protected: cfg.ProtectedTopics,
	}
	fetching := &kafkaread.Service{Replica: rep, Catalog: catalog, Progress: tracker, Streams: streams, Errors: errs, Metrics: reads.Metrics}
	kafkaTopics := &topics.Kafka{Service: managing, Changes: rep, Errors: errs}
	grouping := &groups.Service{
		Replica: rep, Catalog: catalog, Progress: tracker, Streams: streams, Errors: errs,
	}
	committing := &commits.Service{
		Replica: rep, Catalog: catalog, Progress: tracker, Errors: errs,
	}
	transacting := &transactions.Service{Replica: rep, Catalog: catalog, Progress: tracker, Commits: committing, Clock: now}
	viewing := &groupview.Service{Catalog: catalog, Progress: tracker, Clock: now}
	resetting := &commits.Resets{Service: committing, FindGroup: viewing.FindName, ListOffsets: fetching.ListOffsets}
	state := &cluster.Status{
		NodeID: cfg.NodeID, Version: cfg.Version, Zone: cfg.Zone, Process: cfg.Process,
		Replica: rep, Log: cfg.Log, Catalog: catalog, Streams: streams, Authz: cfg.Authz, Draining: draining, OffsetsInterval: cfg.OffsetsInterval,
		Address: cfg.address, Clock: cfg.Clock, Hold: cfg.Hold, Retention: cfg.Retention, Autopilot: cfg.Autopilot, BucketWaits: reads.BucketWaits,
		DiskFree: cfg.DiskFree,
	}
	members := &cluster.Members{
		NodeID: cfg.NodeID, Replica: rep, Promises: cfg.Promises, Streams: streams, Address: cfg.address, Probe: cfg.Probe, Logger: cfg.Logger,
	}
	tunnels := &cluster.Tunnels{NodeID: cfg.NodeID, View: rep.View, Address: cfg.address, Dial: cfg.DialTunnel, Streams: streams}
	repairs := cluster.NewRepairs(rep, streams)
	keys := &cluster.Keys{Keyring: cfg.Keyring, Logger: cfg.Logger}

	return handlers{
		logv1.Log_Produce_FullMethodName:       raw(writes.Produce(writes.ParseLogRecord)),
		logv1.Log_ProduceStream_FullMethodName: rawStream(writes.ProduceStream(writes.ParseLogRecord)),
		logv1.Log_Consume_FullMethodName:       raw(reads.ConsumeLog),
		logv1.Log_ConsumeStream_FullMethodName: rawStream(reads.StreamLog),
		logv1.Log_GetOffsets_FullMethodName:    unary(reads.GetOffsets),
		logv1.Log_GetServers_FullMethodName:    unary(state.GetServers),

		logv1.Topics_Produce_FullMethodName:            raw(writes.Produce(writes.ParseTopicRecord)),
		logv1.Topics_ProduceStream_FullMethodName:      rawStream(writes.ProduceStream(writes.ParseTopicRecord)),
		logv1.Topics_ProduceBatchStream_FullMethodName: rawStream(writes.ProduceBatchStream),
		logv1.Topics_ProduceBatch_FullMethodName:       raw(writes.ProduceBatch),
		logv1.Topics_Consume_FullMethodName:            raw(consume(reads, consuming)),
		logv1.Topics_ConsumeStream_FullMethodName:      rawStream(consumeStream(reads, consuming)),
		logv1.Topics_GetOffsets_FullMethodName:         unary(reads.GetTopicOffsets),
		logv1.Topics_ListTopics_FullMethodName:         unary(managing.ListTopics),
		logv1.Topics_CreateTopic_FullMethodName:        unary(managing.CreateTopic),
		logv1.Topics_SetTopic_FullMethodName:           unary(managing.SetTopic),
		logv1.Topics_TrimTopic_FullMethodName:          unary(managing.TrimTopic),
		logv1.Topics_DeleteTopic_FullMethodName:        unary(managing.DeleteTopic),
		logv1.Topics_Erase_FullMethodName:              unary(managing.Erase),
		logv1.Topics_GetErasure_FullMethodName:         unary(managing.GetErasure),
		logv1.Topics_Commit_FullMethodName:             unary(consuming.Commit),
		logv1.Topics_RewindCursor_FullMethodName:       unary(consuming.RewindCursor),
		logv1.Topics_ListCursors_FullMethodName:        unary(consuming.ListCursors),
		logv1.Topics_DeleteCursor_FullMethodName:       unary(consuming.DeleteCursor),
		logv1.Topics_Receive_FullMethodName:            raw(consuming.Receive),
		logv1.Topics_Ack_FullMethodName:                raw(consuming.Ack),
		logv1.Topics_AckStream_FullMethodName:          rawStream(consuming.AckStream),
		logv1.Topics_SetQueue_FullMethodName:           unary(consuming.SetQueue),
		logv1.Topics_ListQueues_FullMethodName:         unary(consuming.ListQueues),
		logv1.Topics_DeleteQueue_FullMethodName:        unary(consuming.DeleteQueue),

		logv1.Jobs_Schedule_FullMethodName: raw(writes.Schedule),
		logv1.Jobs_Add_FullMethodName:      raw(writes.AddJobs),
		logv1.Jobs_Retry_FullMethodName:    unary(consuming.Retry),
		logv1.Jobs_Release_FullMethodName:  unary(consuming.Release),
		logv1.Jobs_Get_FullMethodName:      raw(consuming.GetJob),
		logv1.Jobs_List_FullMethodName:     raw(consuming.ListJobs),
		logv1.Jobs_Find_FullMethodName:     raw(consuming.FindJobs),
		logv1.Jobs_Move_FullMethodName:     unary(consuming.MoveJobs),
		logv1.Jobs_Cancel_FullMethodName:   unary(consuming.CancelJobs),
		logv1.Jobs_Redrive_FullMethodName:  unary(consuming.RedriveJobs),
		logv1.Jobs_Purge_FullMethodName:    unary(consuming.PurgeQueue),
		logv1.Jobs_Rewind_FullMethodName:   unary(consuming.RewindQueue),

		logv1.Jobs_GetOffsets_FullMethodName: unary(managing.GetJobOffsets),

		logv1.Keys_Get_FullMethodName:       raw(reads.Key(nodev1.KeyRead_KEY_READ_GET)),
		logv1.Keys_Read_FullMethodName:      raw(reads.Key(nodev1.KeyRead_KEY_READ_HISTORY)),
		logv1.Keys_GetMany_FullMethodName:   raw(reads.Key(nodev1.KeyRead_KEY_READ_MANY)),
		logv1.Keys_ReadRange_FullMethodName: raw(reads.Key(nodev1.KeyRead_KEY_READ_RANGE)),
		logv1.Keys_Append_FullMethodName:    raw(writes.AppendKeys),
		logv1.Keys_Delete_FullMethodName:    raw(writes.DeleteKey),

		logv1.Groups_List_FullMethodName:     unary(viewing.List),
		logv1.Groups_Describe_FullMethodName: unary(viewing.Describe),
		logv1.Groups_Reset_FullMethodName:    unary(resetting.Reset),

		logv1.Transactions_List_FullMethodName:  unary(transacting.List),
		logv1.Transactions_Abort_FullMethodName: unary(transacting.Abort),

		nodev1.Node_Append_FullMethodName:             rawStream(writes.Append),
		nodev1.Node_AppendKafka_FullMethodName:        rawStream(writes.Append),
		nodev1.Node_FetchKey_FullMethodName:           unary(reads.FetchKey),
		nodev1.Node_FetchKeys_FullMethodName:          fetchKeyAs(reads, nodev1.KeyRead_KEY_READ_MANY),
		nodev1.Node_FetchKeyRange_FullMethodName:      fetchKeyAs(reads, nodev1.KeyRead_KEY_READ_RANGE),
		nodev1.Node_GatherKeys_FullMethodName:         rawStream(reads.GatherKeys(errs)),
		nodev1.Node_FetchTopic_FullMethodName:         unary(reads.FetchTopic),
		nodev1.Node_FetchTopicStream_FullMethodName:   serverStream(reads.FetchTopicStream),
		nodev1.Node_TopicOffsets_FullMethodName:       unary(reads.TopicOffsets),
		nodev1.Node_ReadIndex_FullMethodName:          unary(tracker.ReadIndex),
		nodev1.Node_HoldCursor_FullMethodName:         rawStream(consuming.HoldCursor),
		nodev1.Node_Finish_FullMethodName:             unary(consuming.Finish),
		nodev1.Node_PlanBackupPages_FullMethodName:    serverStream(backups.PlanBackupPages),
		nodev1.Node_FetchBackupPages_FullMethodName:   paged(backups.FetchBackup),
		nodev1.Node_WatchCluster_FullMethodName:       serverStream(state.WatchCluster),
		nodev1.Node_Stats_FullMethodName:              unary(state.Stats),
		nodev1.Node_Join_FullMethodName:               unary(members.Join),
		nodev1.Node_Promise_FullMethodName:            unary(members.Promise),
		nodev1.Node_TransferLeadership_FullMethodName: unary(members.TransferLeadership),
		nodev1.Node_Upgrade_FullMethodName:            unary(members.Upgrade),
		nodev1.Node_RemovePeer_FullMethodName:         unary(members.RemovePeer),
		nodev1.Node_ForceVote_FullMethodName:          unary(members.ForceVote),
		nodev1.Node_FetchEntries_FullMethodName:       serverStream(repairs.FetchEntries),
		nodev1.Node_StreamCheckpoint_FullMethodName:   serverStream(repairs.StreamCheckpoint),
		nodev1.Node_CompareHash_FullMethodName:        unary(repairs.CompareHash),
		nodev1.Node_ListKeys_FullMethodName:           unary(keys.ListKeys),
		nodev1.Node_InstallKey_FullMethodName:         unary(keys.InstallKey),
		nodev1.Node_UseKey_FullMethodName:             unary(keys.UseKey),
		nodev1.Node_RemoveKey_FullMethodName:          unary(keys.RemoveKey),
		nodev1.Node_Tunnel_FullMethodName:             serverStream(tunnels.Tunnel),

		nodev1.Kafka_FetchPartitions_FullMethodName:      raw(fetching.FetchPartitions),
		nodev1.Kafka_ListOffsets_FullMethodName:          confirmedRead(cfg, fetching.ListOffsets),
		nodev1.Kafka_DescribeTopics_FullMethodName:       confirmedRead(cfg, kafkaTopics.DescribeTopics),
		nodev1.Kafka_ChangeTopics_FullMethodName:         unary(kafkaTopics.ChangeTopics),
		nodev1.Kafka_JoinGroup_FullMethodName:            longPoll(unary(grouping.JoinGroup)),
		nodev1.Kafka_SyncGroup_FullMethodName:            longPoll(unary(grouping.SyncGroup)),
		nodev1.Kafka_Heartbeat_FullMethodName:            unary(grouping.Heartbeat),
		nodev1.Kafka_ConsumerHeartbeat_FullMethodName:    unary(grouping.ConsumerHeartbeat),
		nodev1.Kafka_LeaveGroup_FullMethodName:           unary(grouping.LeaveGroup),
		nodev1.Kafka_DescribeGroups_FullMethodName:       confirmedRead(cfg, grouping.DescribeGroups),
		nodev1.Kafka_ListGroups_FullMethodName:           confirmedRead(cfg, grouping.ListGroups),
		nodev1.Kafka_CommitOffsets_FullMethodName:        unary(committing.CommitOffsets),
		nodev1.Kafka_FetchOffsets_FullMethodName:         confirmedRead(cfg, committing.FetchOffsets),
		nodev1.Kafka_DeleteOffsets_FullMethodName:        unary(committing.DeleteOffsets),
		nodev1.Kafka_DeleteGroups_FullMethodName:         unary(committing.DeleteGroups),
		nodev1.Kafka_Transact_FullMethodName:             unary(transacting.Transact),
		nodev1.Kafka_DescribeTransactions_FullMethodName: unary(transacting.DescribeTransactions),

		nodev1.Mirror_ReadPages_FullMethodName:     paged(mirrors.Read),
		nodev1.Mirror_DescribePages_FullMethodName: paged(mirrors.DescribePages),
		nodev1.Mirror_Copy_FullMethodName:          unary(mirrors.Copy),
		nodev1.Mirror_ChangeLink_FullMethodName:    unary(mirrors.ChangeLink),
		nodev1.Mirror_ChangeCopies_FullMethodName:  unary(mirrors.ChangeCopies),
		nodev1.Mirror_StartTopic_FullMethodName:    unary(mirrors.StartTopic),
	}
}

// fetchKeyAs is FetchKey under another name. A proxy of protocol 6 tells the kind of read only by that name.
func fetchKeyAs(reads *read.Service, kind nodev1.KeyRead) handler {
	return unary(func(ctx context.Context, req *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
		req.Read = kind
		return reads.FetchKey(ctx, req)
	})
}

// consume routes a Topics.Consume by whether it names a cursor.
func consume(reads *read.Service, cursors *consumers.Service) func(context.Context, *call.Frame) (*call.Frame, error) {
	return func(ctx context.Context, in *call.Frame) (*call.Frame, error) {
		var req logv1.TopicConsumeRequest
		if err := in.Decode(&req); err != nil {
			return nil, err
		}
		if req.GetCursor() == "" {
			return reads.ConsumeTopic(ctx, &req)
		}
		in.LongPoll = req.GetWaitMs() > 0
		return cursors.ConsumeCursor(ctx, &req)
	}
}

// consumeStream routes a Topics.ConsumeStream by whether it names a cursor.
func consumeStream(reads *read.Service, cursors *consumers.Service) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error {
		var req logv1.TopicConsumeRequest
		if err := call.ReceiveRequest(stream, &req); err != nil {
			return err
		}
		if req.GetCursor() == "" {
			return reads.StreamTopic(&req, stream)
		}
		return cursors.StreamCursor(&req, stream)
	}
}

// handler serves one RPC. It has either request and unary, or stream.
type handler struct {
	request func(receive func(any) error) (any, error)
	unary   grpc.UnaryHandler
	stream  grpc.StreamHandler
}

// unary adapts the handler of a unary RPC. It refuses a request that cannot be decoded as invalid. gRPC would return
// INTERNAL, which blames the server.
func unary[Req, Resp any](handle func(context.Context, *Req) (Resp, error)) handler {
	return handler{
		request: func(receive func(any) error) (any, error) {
			in := &call.Frame{UsePool: true}
			req := any(new(Req))
			if err := receive(in); err != nil {
				return nil, err
			}
			defer in.Pooled.Free() // decoding copies
			return req, in.Decode(req.(proto.Message))
		},
		unary: func(ctx context.Context, req any) (any, error) { return handle(ctx, req.(*Req)) },
	}
}

// confirmedRead is unary for a read that confirms the leader. It drops a result that may stem from an older state (KF4).
func confirmedRead[Req any, Resp proto.Message](cfg *Config, handle func(context.Context, *Req) (Resp, error)) handler {
	return unary(func(ctx context.Context, req *Req) (Resp, error) {
		checkLoads := cfg.Replica.Topics().WatchLoads()
		resp, err := handle(ctx, req)
		if err == nil {
			err = checkLoads()
		}
		return resp, err
	})
}

// waitingRequest is a request that package telemetry leaves out of its latency histogram.
type waitingRequest struct{ message any }

func (waitingRequest) IsLongPoll() bool { return true }

// requestOf returns the message or the frame of a unary RPC's request.
func requestOf(req any) any {
	if waiting, ok := req.(waitingRequest); ok {
		return waiting.message
	}
	return req
}

// longPoll marks a unary RPC that waits for other clients.
func longPoll(h handler) handler {
	return handler{
		request: func(receive func(any) error) (any, error) {
			req, err := h.request(receive)
			return waitingRequest{req}, err
		},
		unary: func(ctx context.Context, req any) (any, error) { return h.unary(ctx, req.(waitingRequest).message) },
	}
}

// raw adapts the handler of a unary RPC that carries records, and so stays in wire format.
func raw(handle func(context.Context, *call.Frame) (*call.Frame, error)) handler {
	return handler{
		request: func(receive func(any) error) (any, error) {
			in := new(call.Frame)
			return in, receive(in)
		},
		unary: func(ctx context.Context, req any) (any, error) { return handle(ctx, req.(*call.Frame)) },
	}
}

// serverStream adapts the handler of a stream with one request.
func serverStream[Req any](handle func(*Req, grpc.ServerStream) error) handler {
	return rawStream(func(stream grpc.ServerStream) error {
		req := new(Req)
		if err := stream.RecvMsg(req); err != nil {
			return err
		}
		return handle(req, stream)
	})
}

// paged adapts the handler of a stream whose request comes in pages.
func paged[Req any](handle func(first *Req, rest pages.Source[Req], stream grpc.ServerStream) error) handler {
	return serverStream(func(first *Req, stream grpc.ServerStream) error {
		return handle(first, func() (*Req, error) {
			page := new(Req)
			return page, stream.RecvMsg(page)
		}, stream)
	})
}

// rawStream adapts the handler of a stream that receives its requests itself.
func rawStream(handle func(grpc.ServerStream) error) handler {
	return handler{stream: func(_ any, stream grpc.ServerStream) error { return handle(stream) }}
}

// handlers maps the full names of methods to their handlers.
type handlers map[string]handler

// register registers a service with these handlers in place of the generated ones. It fails if a method has none.
func (all handlers) register(to grpc.ServiceRegistrar, desc grpc.ServiceDesc) error {
	prefix := "/" + desc.ServiceName + "/"
	// The generated descriptors are global. Without copies, the nodes of one process would share their handlers.
	desc.Methods = slices.Clone(desc.Methods)
	desc.Streams = slices.Clone(desc.Streams)
	for i, m := range desc.Methods {
		h := all[prefix+m.MethodName]
		info := &grpc.UnaryServerInfo{FullMethod: prefix + m.MethodName}
		if h.unary == nil {
			return fmt.Errorf("server: %s has no route to a unary handler", info.FullMethod)
		}
		desc.Methods[i].Handler = func(_ any, ctx context.Context, receive func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
			req, err := h.request(receive)
			if err != nil {
				return nil, err
			}
			return intercept(ctx, req, info, h.unary)
		}
	}
	for i, m := range desc.Streams {
		desc.Streams[i].Handler = all[prefix+m.StreamName].stream
		if desc.Streams[i].Handler == nil {
			return fmt.Errorf("server: %s has no route to a stream handler", prefix+m.StreamName)
		}
	}
	to.RegisterService(&desc, nil)
	return nil
}
