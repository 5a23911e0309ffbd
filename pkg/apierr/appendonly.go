package apierr

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// AppendOnly refuses a call that would delete records of an append-only topic, or let them go sooner.
type AppendOnly struct{ Topic string }

func (e AppendOnly) Error() string {
	return fmt.Sprintf(`topic %q is append-only, so it refuses deletions, trims, a size, keys "newest", and a first or shorter age; `+
		"a manager can erase single records, or end the protection with logd topic set -append-only=false %s", e.Topic, topicArg(e.Topic))
}

// GRPCStatus returns e as a gRPC status.
func (e AppendOnly) GRPCStatus() *status.Status {
	return build(codes.FailedPrecondition, ReasonAppendOnly, e.Error(), map[string]string{KeyTopic: e.Topic})
}

// BatchGrowth refuses a batch that is too large with the headers that an append-only topic adds. Its reason is INVALID.
type BatchGrowth struct {
	Topic     string
	PerRecord uint64 // the bytes that each record gains
}

func (e BatchGrowth) Error() string {
	return fmt.Sprintf("records: each record gains %d bytes in the append-only topic %q, so the batch exceeds the limit of 1 MiB; split it", e.PerRecord, e.Topic)
}

// GRPCStatus returns e as a gRPC status.
func (e BatchGrowth) GRPCStatus() *status.Status {
	return build(codes.InvalidArgument, ReasonInvalid, e.Error(), map[string]string{
		KeyField: "records", KeyTopic: e.Topic, KeyTooLarge: "true", KeyRecordGrowth: num(e.PerRecord),
	})
}
