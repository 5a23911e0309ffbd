package apierr

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// ValueErased says that the newest record of a key is erased. The key counts as absent, so the reason is KEY_NOT_FOUND.
type ValueErased struct {
	Topic  string
	Offset uint64 // of the placeholder
}

func (e ValueErased) Error() string {
	return fmt.Sprintf("key not found in topic %q: its value at offset %d is erased", e.Topic, e.Offset)
}

// GRPCStatus returns e as a gRPC status.
func (e ValueErased) GRPCStatus() *status.Status {
	return build(codes.NotFound, ReasonKeyNotFound, e.Error(), map[string]string{KeyTopic: e.Topic, KeyOffset: num(e.Offset), KeyErased: "true"})
}
