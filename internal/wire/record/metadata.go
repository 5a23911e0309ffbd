package record

// Names of the metadata that calls carry.
const (
	// MetadataRequestID is a client's name for one record, which makes a repeated produce safe.
	MetadataRequestID = "logd-request-id"
	// MetadataSession is a client's name for its session with a proxy.
	MetadataSession = "logd-session"
	// MetadataRoutingKey is the same for all reads that a client wants on the same node.
	MetadataRoutingKey = "logd-routing-key"
	// MetadataPosition is how far a client has seen the log: <cluster uuid>:<position>. Proxies send it, and
	// clients may send it back.
	MetadataPosition = "logd-position"
	// MetadataLogTopic is the topic that the server's service Log writes. Servers send it in the header of ProduceBatchStream.
	MetadataLogTopic = "logd-log-topic"

	// MetadataPrincipal is the principal on whose behalf a proxy calls, percent-encoded. Nodes trust this value only
	// from proxies, so a proxy never forwards what a client sends under this name.
	MetadataPrincipal = "logd-original-principal"
	// MetadataCluster is the uuid of the cluster that a proxy means to call.
	MetadataCluster = "logd-cluster"
	// MetadataNode is the id of the node that responds. Nodes send it in the header of GetServers.
	MetadataNode = "logd-node"
	// MetadataMaxRecordSize is the size of the largest record that a node accepts, in bytes.
	// Nodes send it to proxies in the header of an Append stream.
	MetadataMaxRecordSize = "logd-max-record-size"
	// MetadataSentAt marks an Append stream whose first batch begins an epoch and may be in the log already. It
	// is a position that the log had reached before the proxy first sent that batch.
	MetadataSentAt = "logd-sent-at"
	// MetadataLocations marks an Append stream whose proxy reads the partition and offset of each record from the responses.
	MetadataLocations = "logd-locations"
	// MetadataSizeLimit is the largest response to a Receive for which a proxy has memory, in bytes. The leader refuses
	// with ResourceExhausted instead of leasing more.
	MetadataSizeLimit = "logd-size-limit"
	// MetadataReader is the id under which a proxy's Consume takes a cursor's turn, unless its token has one. All retries of a
	// call share it. A proxy that omits it is too old.
	MetadataReader = "logd-reader"
	// MetadataBatchStart, in a proxy's Consume, offers to read the batch from a follower. If the leader accepts, it responds with no
	// record. Its trailer then has two values under this name: the bookmark and the min_index for that read.
	MetadataBatchStart = "logd-batch-start"
	// MetadataLostWorker replaces the receipts in Jobs.Release. It is the worker name that a proxy or the Go client has made up for
	// a call whose response no program has got. The leader releases that worker's jobs.
	MetadataLostWorker = "logd-lost-worker"

	// MetadataPushback is gRPC's name for the milliseconds after which a refused client may
	// try again.
	MetadataPushback = "grpc-retry-pushback-ms"
)

// HealthLeader is a health service name that only the leader and ready proxies report as SERVING. A gRPC client checks
// it to route leader-only calls.
const HealthLeader = "leader"

// MetadataRawRequestID is MetadataRequestID from a proxy to a node. A proxy of protocol 6 passes jobs on with it until it has
// learnt the cluster's format. An HTTP client's id can have bytes that gRPC sends only under a binary name.
const MetadataRawRequestID = MetadataRequestID + "-bin"
