package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// api describes one kind of request. It has either serve or start.
type api struct {
	key      kmsg.Key
	min, max int16
	kind     kafkaerr.Kind

	// serve runs once the connection's earlier requests have their responses, and no later request runs beside it.
	serve handler
	// start is for a pipelined API. It reads the request's body and submits its work, while earlier requests of the same API
	// may be in flight. If it returns a finish beside an error, that is still called.
	start func(*request, context.Context) (finish, error)

	// canWait: the request's context ends when the client leaves, its token is revoked, or the proxy drains. Other requests
	// run to their end, since clients send a last commit or batch and then close the connection.
	canWait bool
	isOpen  bool // a client may send it before it has authenticated
}

// servedAPIs returns the APIs, sorted by key. Produce begins at version 0, or librdkafka 2.0 stops compressing.
func servedAPIs() []api {
	return []api{
		{key: kmsg.Produce, min: 0, max: 9, kind: kafkaerr.Produce, start: (*request).produce},
		{key: kmsg.Fetch, min: 4, max: 13, kind: kafkaerr.Read, serve: typed((*request).fetch), canWait: true},
		{key: kmsg.ListOffsets, min: 1, max: 11, kind: kafkaerr.Read, serve: typed((*request).listOffsets), canWait: true},
		{key: kmsg.Metadata, min: 0, max: 12, kind: kafkaerr.Metadata, serve: typed((*request).metadata)},
		{key: kmsg.OffsetCommit, min: 2, max: 9, kind: kafkaerr.Group, serve: typed((*request).offsetCommit)},
		{key: kmsg.OffsetFetch, min: 1, max: 9, kind: kafkaerr.Group, serve: typed((*request).offsetFetch)},
		{key: kmsg.FindCoordinator, min: 0, max: 4, kind: kafkaerr.Group, serve: typed((*request).findCoordinator)},
		{key: kmsg.JoinGroup, min: 0, max: 9, kind: kafkaerr.Group, serve: typed((*request).joinGroup), canWait: true},
		{key: kmsg.Heartbeat, min: 0, max: 4, kind: kafkaerr.Group, serve: typed((*request).heartbeat)},
		{key: kmsg.LeaveGroup, min: 0, max: 5, kind: kafkaerr.Group, serve: typed((*request).leaveGroup)},
		{key: kmsg.SyncGroup, min: 0, max: 5, kind: kafkaerr.Group, serve: typed((*request).syncGroup), canWait: true},
		{key: kmsg.DescribeGroups, min: 0, max: 5, kind: kafkaerr.Group, serve: typed((*request).describeGroups)},
		{key: kmsg.ListGroups, min: 0, max: 5, kind: kafkaerr.Group, serve: typed((*request).listGroups)},
		{key: kmsg.SASLHandshake, min: 0, max: 1, kind: kafkaerr.Admin, serve: typed((*request).saslHandshake), isOpen: true},
		{key: kmsg.ApiVersions, min: 0, max: 3, kind: kafkaerr.Admin, serve: typed((*request).apiVersions), isOpen: true},
		{key: kmsg.CreateTopics, min: 2, max: 7, kind: kafkaerr.Admin, serve: typed((*request).createTopics)},
		{key: kmsg.DeleteTopics, min: 1, max: 5, kind: kafkaerr.Admin, serve: typed((*request).deleteTopics)},
		{key: kmsg.DeleteRecords, min: 0, max: 2, kind: kafkaerr.Admin, serve: typed((*request).deleteRecords)},
		{key: kmsg.InitProducerID, min: 0, max: 4, kind: kafkaerr.Transaction, serve: typed((*request).initProducerID)},
		{key: kmsg.AddPartitionsToTxn, min: 0, max: 3, kind: kafkaerr.Transaction, serve: typed((*request).addPartitionsToTxn)},
		{key: kmsg.AddOffsetsToTxn, min: 0, max: 3, kind: kafkaerr.Transaction, serve: typed((*request).addOffsetsToTxn)},
		{key: kmsg.EndTxn, min: 0, max: 3, kind: kafkaerr.Transaction, serve: typed((*request).endTxn)},
		{key: kmsg.TxnOffsetCommit, min: 0, max: 3, kind: kafkaerr.Transaction, serve: typed((*request).txnOffsetCommit)},
		{key: kmsg.DescribeACLs, min: 1, max: 3, kind: kafkaerr.Admin, serve: typed((*request).describeACLs)},
		{key: kmsg.DescribeConfigs, min: 1, max: 4, kind: kafkaerr.Admin, serve: typed((*request).describeConfigs)},
		{key: kmsg.AlterConfigs, min: 0, max: 2, kind: kafkaerr.Admin, serve: typed((*request).alterConfigs)},
		{key: kmsg.DescribeLogDirs, min: 1, max: 2, kind: kafkaerr.Admin, serve: typed((*request).describeLogDirs)},
		{key: kmsg.SASLAuthenticate, min: 0, max: 2, kind: kafkaerr.Admin, serve: typed((*request).saslAuthenticate), isOpen: true},
		{key: kmsg.CreatePartitions, min: 0, max: 3, kind: kafkaerr.Admin, serve: typed((*request).createPartitions)},
		{key: kmsg.DeleteGroups, min: 0, max: 2, kind: kafkaerr.Group, serve: typed((*request).deleteGroups)},
		{key: kmsg.IncrementalAlterConfigs, min: 0, max: 1, kind: kafkaerr.Admin, serve: typed((*request).incrementalAlterConfigs)},
		{key: kmsg.AlterPartitionAssignments, min: 0, max: 0, kind: kafkaerr.Admin, serve: typed((*request).alterPartitionReassignments)},
		{key: kmsg.ListPartitionReassignments, min: 0, max: 0, kind: kafkaerr.Admin, serve: typed((*request).listPartitionReassignments)},
		{key: kmsg.OffsetDelete, min: 0, max: 0, kind: kafkaerr.Group, serve: typed((*request).offsetDelete)},
		{key: kmsg.DescribeCluster, min: 0, max: 0, kind: kafkaerr.Admin, serve: typed((*request).describeCluster)},
		{key: kmsg.DescribeProducers, min: 0, max: 0, kind: kafkaerr.Read, serve: typed((*request).describeProducers)},
		{key: kmsg.DescribeTransactions, min: 0, max: 0, kind: kafkaerr.Transaction, serve: typed((*request).describeTransactions)},
		{key: kmsg.ListTransactions, min: 0, max: 1, kind: kafkaerr.Transaction, serve: typed((*request).listTransactions)},
		{key: kmsg.ConsumerGroupHeartbeat, min: 0, max: 1, kind: kafkaerr.Group, serve: typed((*request).consumerGroupHeartbeat), canWait: true},
		{key: kmsg.ConsumerGroupDescribe, min: 0, max: 1, kind: kafkaerr.Group, serve: typed((*request).consumerGroupDescribe)},
	}
}

// apiOf returns a served API, or nil.
func (s *Server) apiOf(key kmsg.Key) *api {
	if i := slices.IndexFunc(s.apis, func(a api) bool { return a.key == key }); i >= 0 {
		return &s.apis[i]
	}
	return nil
}
