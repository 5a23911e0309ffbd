package server_test

import (
	"context"
	"crypto/sha256"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	reflectionv1alpha "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// allowedRoles lists every method of the services, and the roles that may call it. A new method fails this test
// until it is added here.
var allowedRoles = map[string]string{
	"/log.v1.Log/Produce": "client proxy admin", "/log.v1.Log/Consume": "client proxy admin",
	"/log.v1.Log/ConsumeStream": "client proxy admin", "/log.v1.Log/ProduceStream": "client proxy admin",
	"/log.v1.Log/GetServers": "client proxy admin", "/log.v1.Log/GetOffsets": "client proxy admin",
	"/log.v1.Topics/Produce": "client proxy admin", "/log.v1.Topics/ProduceBatch": "client proxy admin", "/log.v1.Topics/ProduceBatchStream": "client proxy admin",
	"/log.v1.Topics/ProduceStream": "client proxy admin", "/log.v1.Topics/Consume": "client proxy admin",
	"/log.v1.Topics/ConsumeStream": "client proxy admin", "/log.v1.Topics/GetOffsets": "client proxy admin",
	"/log.v1.Topics/ListTopics": "client proxy admin", "/log.v1.Topics/CreateTopic": "client proxy admin",
	"/log.v1.Topics/SetTopic": "admin", "/log.v1.Topics/TrimTopic": "admin", "/log.v1.Topics/DeleteTopic": "admin",
	"/log.v1.Topics/Erase": "admin", "/log.v1.Topics/GetErasure": "admin",
	"/log.v1.Topics/Commit": "client proxy admin", "/log.v1.Topics/RewindCursor": "client proxy admin",
	"/log.v1.Topics/ListCursors": "client proxy admin", "/log.v1.Topics/DeleteCursor": "client proxy admin",
	"/log.v1.Topics/Receive": "client proxy admin", "/log.v1.Topics/Ack": "client proxy admin",
	"/log.v1.Topics/SetQueue": "client proxy admin", "/log.v1.Topics/ListQueues": "client proxy admin",
	"/log.v1.Topics/DeleteQueue": "client proxy admin", "/node.v1.Node/HoldCursor": "proxy admin", "/node.v1.Node/Finish": "proxy admin",
	"/log.v1.Topics/AckStream": "client proxy admin",
	"/log.v1.Jobs/Schedule":    "client proxy admin", "/log.v1.Jobs/Retry": "client proxy admin", "/log.v1.Jobs/Release": "client proxy admin",
	"/log.v1.Keys/Get": "client proxy admin", "/log.v1.Keys/Read": "client proxy admin", "/log.v1.Keys/Append": "client proxy admin",
	"/log.v1.Keys/Delete": "client proxy admin", "/node.v1.Node/FetchKey": "proxy admin",
	"/log.v1.Jobs/Get": "client proxy admin", "/log.v1.Jobs/List": "client proxy admin", "/log.v1.Jobs/Cancel": "client proxy admin",
	"/log.v1.Jobs/Redrive": "client proxy admin", "/log.v1.Jobs/Purge": "client proxy admin", "/log.v1.Jobs/Rewind": "client proxy admin",
	"/log.v1.Jobs/GetOffsets": "client proxy admin", "/log.v1.Jobs/Add": "client proxy admin", "/log.v1.Jobs/Find": "client proxy admin",
	"/log.v1.Groups/List": "client proxy admin", "/log.v1.Groups/Describe": "client proxy admin", "/log.v1.Groups/Reset": "client proxy admin",
	"/log.v1.Jobs/Move": "client proxy admin", "/log.v1.Keys/GetMany": "client proxy admin", "/log.v1.Keys/ReadRange": "client proxy admin",
	"/node.v1.Node/FetchKeys": "proxy admin", "/node.v1.Node/FetchKeyRange": "proxy admin", "/node.v1.Node/GatherKeys": "proxy admin",
	"/node.v1.Node/Append":     "proxy admin",
	"/node.v1.Node/FetchTopic": "proxy admin", "/node.v1.Node/FetchTopicStream": "proxy admin",
	"/node.v1.Node/TopicOffsets":    "proxy admin",
	"/node.v1.Node/PlanBackupPages": "admin", "/node.v1.Node/FetchBackupPages": "admin",
	"/node.v1.Node/WatchCluster": "proxy storage admin", "/node.v1.Node/Stats": "proxy storage admin",
	"/node.v1.Node/Join": "storage", "/node.v1.Node/Promise": "storage",
	"/node.v1.Node/FetchEntries":     "storage",
	"/node.v1.Node/StreamCheckpoint": "storage",
	"/node.v1.Node/ReadIndex":        "storage", "/node.v1.Node/CompareHash": "storage",
	"/node.v1.Node/TransferLeadership": "admin", "/node.v1.Node/RemovePeer": "admin", "/node.v1.Node/ForceVote": "admin",
	"/node.v1.Node/ListKeys": "admin", "/node.v1.Node/InstallKey": "admin", "/node.v1.Node/Upgrade": "admin",
	"/node.v1.Node/UseKey": "admin", "/node.v1.Node/RemoveKey": "admin", "/node.v1.Node/Tunnel": "client admin",
	"/node.v1.Kafka/FetchPartitions":   "proxy admin",
	"/node.v1.Kafka/ListOffsets":       "proxy admin",
	"/node.v1.Kafka/DescribeTopics":    "proxy admin",
	"/node.v1.Kafka/ChangeTopics":      "proxy admin",
	"/node.v1.Kafka/JoinGroup":         "proxy admin",
	"/node.v1.Kafka/SyncGroup":         "proxy admin",
	"/node.v1.Kafka/Heartbeat":         "proxy admin",
	"/node.v1.Kafka/ConsumerHeartbeat": "proxy admin",
	"/node.v1.Kafka/LeaveGroup":        "proxy admin",
	"/node.v1.Kafka/DescribeGroups":    "proxy admin",
	"/node.v1.Kafka/ListGroups":        "proxy admin",
	"/node.v1.Kafka/CommitOffsets":     "proxy admin",
	"/node.v1.Kafka/FetchOffsets":      "proxy admin",
	"/node.v1.Kafka/DeleteOffsets":     "proxy admin",
	"/node.v1.Kafka/DeleteGroups":      "proxy admin",
	"/node.v1.Kafka/Transact":          "proxy admin", "/node.v1.Kafka/DescribeTransactions": "proxy admin",
	"/log.v1.Transactions/List": "client proxy admin", "/log.v1.Transactions/Abort": "client proxy admin",
	"/node.v1.Node/AppendKafka":     "proxy admin",
	"/node.v1.Mirror/Copy":          "admin",
	"/node.v1.Mirror/DescribePages": "admin", "/node.v1.Mirror/ReadPages": "admin",
	"/node.v1.Mirror/ChangeLink": "admin", "/node.v1.Mirror/ChangeCopies": "admin", "/node.v1.Mirror/StartTopic": "admin",
}

func TestRolesPerMethod(t *testing.T) {
	r := start(t)
	all := map[string]bool{} // by full method name: whether it is a streaming method
	for _, sd := range []grpc.ServiceDesc{logv1.Log_ServiceDesc, logv1.Topics_ServiceDesc, logv1.Jobs_ServiceDesc, logv1.Keys_ServiceDesc, logv1.Groups_ServiceDesc, logv1.Transactions_ServiceDesc, nodev1.Node_ServiceDesc, nodev1.Mirror_ServiceDesc, nodev1.Kafka_ServiceDesc} {
		for _, m := range sd.Methods {
			all["/"+sd.ServiceName+"/"+m.MethodName] = false
		}
		for _, m := range sd.Streams {
			all["/"+sd.ServiceName+"/"+m.StreamName] = true
		}
	}
	require.Len(t, allowedRoles, len(all))
	for _, role := range []tlsconf.Role{tlsconf.RoleClient, tlsconf.RoleProxy, tlsconf.RoleStorage, tlsconf.RoleAdmin} {
		cc := r.dial(role, "x")
		for method, streams := range all {
			allowed := strings.Contains(allowedRoles[method], string(role))
			ctx, cancel := context.WithCancel(ctxOf(t))
			if role == tlsconf.RoleProxy {
				ctx = metadata.AppendToOutgoingContext(ctx, "logd-original-principal", "alice")
			}
			var err error
			if streams {
				var cs grpc.ClientStream
				cs, err = cc.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
				require.NoError(t, err)
				if err := cs.SendMsg(&nodev1.StatsRequest{}); err != nil {
					require.ErrorIs(t, err, io.EOF, "a send fails only if the server has already refused the stream")
				}
				require.NoError(t, cs.CloseSend())
				// An admitted caller gets the headers at once. An Append without a record is refused after them.
				if md, herr := cs.Header(); herr != nil || md == nil {
					var resp nodev1.StatsResponse
					err = cs.RecvMsg(&resp)
				}
			} else {
				err = cc.Invoke(ctx, method, &nodev1.StatsRequest{}, &nodev1.StatsResponse{})
			}
			require.NoError(t, ctx.Err(), "%s by %s gets no response", method, role)
			if allowed {
				require.NotEqual(t, codes.PermissionDenied, status.Code(err), "%s by %s: %v", method, role, err)
			} else {
				require.Equal(t, codes.PermissionDenied, status.Code(err), "%s by %s", method, role)
			}
			cancel()
		}
	}
}

func TestOnlyAProxyMayNameAPrincipal(t *testing.T) {
	r := start(t)
	as := metadata.AppendToOutgoingContext(ctxOf(t), "logd-original-principal", "alice")
	for _, role := range []tlsconf.Role{tlsconf.RoleClient, tlsconf.RoleStorage, tlsconf.RoleAdmin} {
		cc := r.dial(role, "x")
		for _, method := range []string{"/log.v1.Log/GetOffsets", "/node.v1.Node/Stats", "/grpc.health.v1.Health/Check"} {
			err := cc.Invoke(as, method, &nodev1.StatsRequest{}, &nodev1.StatsResponse{})
			require.Equal(t, codes.PermissionDenied, status.Code(err), "%s by %s", method, role)
		}
		stream, err := nodev1.NewNodeClient(cc).Append(as)
		require.NoError(t, err)
		_, err = stream.Recv()
		require.Equal(t, codes.PermissionDenied, status.Code(err))
	}
	p := nodev1.NewNodeClient(r.dial(tlsconf.RoleProxy, "p1"))
	badEncoding := metadata.AppendToOutgoingContext(ctxOf(t), "logd-original-principal", "100%")
	_, err := p.Stats(badEncoding, &nodev1.StatsRequest{})
	require.Equal(t, codes.PermissionDenied, status.Code(err), "not percent-encoded")
	two := metadata.AppendToOutgoingContext(as, "logd-original-principal", "bob")
	_, err = p.Stats(two, &nodev1.StatsRequest{})
	require.Equal(t, codes.PermissionDenied, status.Code(err), "two principals")
	_, err = p.Stats(as, &nodev1.StatsRequest{})
	require.NoError(t, err)
	_, err = p.Stats(ctxOf(t), &nodev1.StatsRequest{})
	require.NoError(t, err, "a proxy's own call needs no principal")
	_, err = p.FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", WithHoles: true})
	require.Equal(t, codes.PermissionDenied, status.Code(err), "a fetch without a principal")
	stream, err := p.Append(ctxOf(t))
	require.NoError(t, err)
	_, err = stream.Recv()
	require.Equal(t, codes.PermissionDenied, status.Code(err), "an append without a principal")
}

func TestPrincipalHashCoversPrincipalAndCertificate(t *testing.T) {
	r := start(t)
	principalHash := func(proxy, principal string) uint64 {
		stream, err := r.proxyFor(proxy, principal).Append(ctxOf(t))
		require.NoError(t, err)
		require.NoError(t, stream.Send(batch(0, "a")))
		_, err = stream.Recv()
		require.NoError(t, err)
		return r.last().PrincipalHash
	}
	one := principalHash("p1", "alice")
	require.Equal(t, one, principalHash("p1", "alice"))
	require.NotEqual(t, one, principalHash("p2", "alice"), "another proxy")
	require.NotEqual(t, one, principalHash("p1", "bob"), "another principal")
	require.Equal(t, one, principalHash("p1", "%61lice"), "percent-encoded")
	require.Equal(t, "alice", r.last().Principal, "request ids count against the principal alone")
}

func TestRequestIDBelongsToPrincipal(t *testing.T) {
	r := start(t)
	key := func(name, id string) [16]byte {
		ctx := metadata.AppendToOutgoingContext(ctxOf(t), "logd-request-id", id)
		_, err := logv1.NewLogClient(r.dial(tlsconf.RoleClient, name)).Produce(ctx, &logv1.ProduceRequest{})
		require.NoError(t, err)
		return r.last().Parts[0].Key
	}
	a := key("app", "1")
	sum := sha256.Sum256([]byte("3:app1")) // a proxy derives the same key, so the formula must not change
	require.Equal(t, sum[:16], a[:])
	require.Equal(t, a, key("app", "1"))
	require.NotEqual(t, a, key("app", "2"))
	require.NotEqual(t, a, key("other", "1"))
	require.Equal(t, "other", r.last().Principal)
	_, err := r.client().Produce(metadata.AppendToOutgoingContext(ctxOf(t), "logd-request-id", ""), &logv1.ProduceRequest{})
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
}

// watchHealth watches a service, and returns a function that waits for a status of it.
func watchHealth(t *testing.T, c healthv1.HealthClient, service string) func(healthv1.HealthCheckResponse_ServingStatus) {
	t.Helper()
	watch, err := c.Watch(ctxOf(t), &healthv1.HealthCheckRequest{Service: service})
	require.NoError(t, err)
	return func(want healthv1.HealthCheckResponse_ServingStatus) {
		for {
			resp, err := watch.Recv()
			require.NoError(t, err)
			if resp.Status == want {
				return
			}
		}
	}
}

func TestHealthAndReflection(t *testing.T) {
	r := start(t)
	cc := r.dial(tlsconf.RoleClient, "grpcurl")
	until := watchHealth(t, healthv1.NewHealthClient(cc), "log.v1.Log")
	until(healthv1.HealthCheckResponse_SERVING)
	r.becomeFollower()
	v := r.View()
	v.Ready = false
	r.updateView(func(to *replica.View) { *to = v })
	until(healthv1.HealthCheckResponse_NOT_SERVING)

	s1, err := reflectionv1.NewServerReflectionClient(cc).ServerReflectionInfo(ctxOf(t))
	require.NoError(t, err)
	require.NoError(t, s1.Send(&reflectionv1.ServerReflectionRequest{
		MessageRequest: &reflectionv1.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "log.v1.Log"}}))
	got, err := s1.Recv()
	require.NoError(t, err)
	require.NotEmpty(t, got.GetFileDescriptorResponse().GetFileDescriptorProto())
	s0, err := reflectionv1alpha.NewServerReflectionClient(cc).ServerReflectionInfo(ctxOf(t))
	require.NoError(t, err)
	require.NoError(t, s0.Send(&reflectionv1alpha.ServerReflectionRequest{
		MessageRequest: &reflectionv1alpha.ServerReflectionRequest_ListServices{}}))
	list, err := s0.Recv()
	require.NoError(t, err)
	var names []string
	for _, s := range list.GetListServicesResponse().GetService() {
		names = append(names, s.GetName())
	}
	require.Subset(t, names, []string{"log.v1.Log", "log.v1.Topics", "log.v1.Jobs", "node.v1.Node", "grpc.health.v1.Health"})
}

// A proxy names the cluster that it means to call, because a node of another cluster may have taken over a
// known address.
func TestACallMeantForAnotherClusterIsRefused(t *testing.T) {
	r := start(t)
	p := r.proxy()
	calls := map[string]func(ctx context.Context) error{
		"Append": func(ctx context.Context) error {
			s, err := p.Append(ctx)
			require.NoError(t, err)
			_, err = s.Recv()
			return err
		},
		"Fetch": func(ctx context.Context) error {
			_, err := p.FetchTopic(ctx, &nodev1.FetchRequest{Topic: "default", MaxBytes: 1, WaitMs: 1, WithHoles: true})
			return err
		},
		"FetchStream": func(ctx context.Context) error {
			s, err := p.FetchTopicStream(ctx, &nodev1.FetchRequest{Topic: "default", MaxBytes: 1, WithHoles: true})
			require.NoError(t, err)
			_, err = s.Recv()
			return err
		},
	}
	for name, call := range calls {
		otherCluster := metadata.AppendToOutgoingContext(ctxOf(t), "logd-cluster", "00000000-3b7e-4d46-9f0c-2a4f5b1f7a10")
		require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(call(otherCluster)), name)
	}
	for _, md := range [][]string{nil, {"logd-cluster", cluster}} {
		_, err := p.Stats(metadata.AppendToOutgoingContext(ctxOf(t), md...), &nodev1.StatsRequest{})
		require.NoError(t, err)
	}
	// A node that is about to join belongs to no cluster yet.
	r.updateView(func(v *replica.View) { v.ClusterID = "" })
	_, err := p.Stats(metadata.AppendToOutgoingContext(ctxOf(t), "logd-cluster", cluster), &nodev1.StatsRequest{})
	require.NoError(t, err)
}
