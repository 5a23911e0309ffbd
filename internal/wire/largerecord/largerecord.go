// Package largerecord keeps a node from sending a record above 1 MiB to a proxy that has no memory for it.
//
// A proxy reserves memory before it reads, but cannot afford to reserve for 8 MiB in every read. So the node first
// refuses with the size, and the proxy repeats the call once it has the memory:
//
//	proxy                                          node
//	read offset 7                             ──►  Check: the record has 5 MiB
//	                                          ◄──  INVALID, with large_bytes = 5 MiB
//	Needed: waits for twice 5 MiB
//	read offset 7, with Allow(5 MiB)          ──►  Check passes
//	                                          ◄──  the record
//
// Ordinary reads carry nothing extra, and the record is never skipped.
package largerecord

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// metadataLimit names the bytes of records for which the caller has memory.
const metadataLimit = "logd-large-bytes"

// Allow returns the option of a call whose caller has memory for a response with a large record, and size bytes of records.
func Allow(size int) grpc.CallOption { return grpc.PerRPCCredentials(allowance(size)) }

// IsAllowance reports whether Allow has made the option.
func IsAllowance(option grpc.CallOption) bool {
	_, ok := option.(grpc.PerRPCCredsCallOption)
	return ok
}

// allowance poses as credentials, since only they can add metadata through a call's option. It can thus take the place
// of the other limits on size that the proxy passes to its calls.
type allowance int

func (a allowance) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{metadataLimit: strconv.Itoa(int(a))}, nil
}

func (allowance) RequireTransportSecurity() bool { return false }

// Limit returns how many bytes of records the caller of an incoming call accepts in a response with a large record. If
// the caller has said nothing, or nothing valid, no large record fits.
func Limit(ctx context.Context) int {
	limit := 0
	if values := metadata.ValueFromIncomingContext(ctx, metadataLimit); len(values) > 0 {
		limit, _ = strconv.Atoi(values[0])
	}
	return max(limit, record.MaxProduceBatch)
}

// Check returns the refusal of a response with size bytes of records, if that exceeds the limit. topic and offset name
// its large record. A limit of 0 allows any size.
func Check(limit int, topic string, offset record.Offset, size int) error {
	if limit == 0 || size <= limit {
		return nil
	}
	return apierr.Invalid{Field: "topic", LargeBytes: size, Why: fmt.Sprintf("offset %d of topic %q has a record above 1 MiB, "+
		"and this proxy or backup program is too old for its %d bytes; upgrade it to the nodes' version", offset, topic, size)}
}

// Needed returns the size that a refusal of Check names, or 0 for any other error.
func Needed(err error) int {
	if apierr.ReasonOf(err) != apierr.ReasonInvalid {
		return 0
	}
	info, _ := apierr.From(err)
	size, _ := info.Uint(apierr.KeyLargeBytes)
	// No honest response has more. A wrong size must not make the proxy reserve its whole budget.
	return int(min(size, 2*record.MaxLargePart))
}
