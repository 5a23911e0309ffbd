package relay

import (
	"context"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wire/record"
)

// ForPrincipal returns a context for calls to nodes on behalf of the principal. It carries none of the client's
// metadata.
func ForPrincipal(ctx context.Context, principal string) context.Context {
	return metadata.NewOutgoingContext(ctx, metadata.Pairs(record.MetadataPrincipal, HeaderSafe(principal)))
}

// ForCluster returns a context for one call to a node. The context names the cluster that the response must come from.
// Call ForCluster when the call begins: the address may meanwhile belong to a node of another cluster, and that node
// then refuses the call.
func (r *Relay) ForCluster(ctx context.Context) context.Context {
	if id := r.Tables.Load().ClusterID; id != "" {
		return metadata.AppendToOutgoingContext(ctx, record.MetadataCluster, id)
	}
	return ctx
}

// HeaderSafe returns s as a metadata value: bytes other than printable ASCII, and the percent
// sign, are percent-encoded.
func HeaderSafe(s string) string {
	const hex = "0123456789ABCDEF"
	var b strings.Builder
	for i := range len(s) {
		if c := s[i]; c > ' ' && c < 0x7f && c != '%' {
			b.WriteByte(c)
		} else {
			b.WriteByte('%')
			b.WriteByte(hex[c>>4])
			b.WriteByte(hex[c&15])
		}
	}
	return b.String()
}
