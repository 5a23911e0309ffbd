package proxy

import (
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/record"
)

// clientHeaders are the logd- headers that clients may send. Only a proxy may set any other, including headers that
// only a newer node knows.
var clientHeaders = map[string]bool{
	record.MetadataRequestID: true, record.MetadataSession: true, record.MetadataRoutingKey: true, record.MetadataPosition: true,
}

// hopHeaders describe one connection and not the call (RFC 9110, 7.6.1, and gRPC's own). The proxy drops them,
// and each hop sets its own.
var hopHeaders = map[string]bool{
	"connection": true, "keep-alive": true, "proxy-authenticate": true, "proxy-authorization": true,
	"proxy-connection": true, "te": true, "trailer": true, "transfer-encoding": true, "upgrade": true,
	"host": true, "content-type": true, "user-agent": true,
	"grpc-accept-encoding": true, "grpc-encoding": true, "grpc-internal-encoding-request": true,
}

// metadataForNode returns the metadata for a node: the client's allowed headers, the principal, and the expected cluster.
// It encodes the principal because the node decodes it. Unencoded, a '%' could turn one client's name into
// another's.
func metadataForNode(in metadata.MD, principal, cluster string) metadata.MD {
	out := make(metadata.MD, len(in)+2)
	for k, v := range in {
		endsHere := hopHeaders[k] || strings.HasPrefix(k, ":")
		// A node trusts what a proxy sets, so a client could otherwise speak with the proxy's authority (X7).
		isReserved := strings.HasPrefix(k, "logd-") && !clientHeaders[k]
		if !endsHere && !isReserved {
			out[k] = v
		}
	}
	out.Set(record.MetadataPrincipal, relay.HeaderSafe(principal))
	if cluster != "" {
		out.Set(record.MetadataCluster, cluster)
	}
	return out
}

// metadataForClient returns the part of a node's metadata that a client gets. It returns md itself if nothing has to be
// removed.
func metadataForClient(md metadata.MD) metadata.MD {
	for k := range md {
		if isHiddenFromClients(k) {
			out := md.Copy()
			for k := range md {
				if isHiddenFromClients(k) {
					delete(out, k)
				}
			}
			return out
		}
	}
	return md
}

func isHiddenFromClients(name string) bool {
	return hopHeaders[name] || name == record.MetadataPrincipal
}
