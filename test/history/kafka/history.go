// Package kafka records the calls of Kafka's clients, and finds responses that no correct broker could have given.
//
// A Recorder decodes the bytes of each connection, so it also sees the retries and errors that a client library hides.
// A history covers one group and one topic, which exists from the start and deletes nothing. Each record has a unique
// value, each commit has unique metadata, and a retry repeats its batch or commit unchanged.
package kafka

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// NoResponse is the code of a call whose response has not arrived.
const NoResponse int16 = math.MinInt16

// History has the calls of all clients.
type History struct {
	Partitions []Partition
	Lookups    []Call       // the results of Metadata for the topic
	Joins      []Membership // the successful calls of JoinGroup
	HasEpochs  bool         // the members use group.protocol=consumer, so each has its own generation
}

// AssigningAPI returns the name of the request by which members get their partitions.
func (h *History) AssigningAPI() string {
	if h.HasEpochs {
		return "ConsumerGroupHeartbeat"
	}
	return "SyncGroup"
}

// Partition has the parts of calls that concern one partition.
type Partition struct {
	Log       []string // the values that the nodes have in the end
	Processed []Record // what the group's members have got from their library
	Drained   int64    // the end when the producers stopped; a batch with an unknown outcome may follow it

	Produces    []Produce
	Fetches     []Fetch
	Ends        []OffsetRead // ListOffsets for the latest offset
	Commits     []Commit
	CommitReads []OffsetRead // OffsetFetch
	Owners      []Membership // the calls of AssigningAPI that returned this partition
}

// Call starts before its request is written, and ends after its response is read.
type Call struct {
	Client     string
	Connection int
	Start, End time.Duration
	Code       int16
}

// isRefused reports whether the response says that a write has no effect.
func (c Call) isRefused() bool {
	switch c.Code {
	case 0, NoResponse, kerr.RequestTimedOut.Code, kerr.NotCoordinator.Code:
		return false
	}
	return true
}

// Record is a value at its offset.
type Record struct {
	Offset int64
	Value  string
}

// Producer is an idempotent producer. A plain one has the ID -1.
type Producer struct {
	ID    int64
	Epoch int16
}

// Produce is one attempt to append a batch.
type Produce struct {
	Call
	Producer Producer
	Sequence int32
	Values   []string
	Offset   int64
}

// Fetch is a read of the records from Offset on.
type Fetch struct {
	Call
	Offset        int64
	HighWatermark int64
	Records       []Record
}

// Position is an offset, with the metadata of its commit if it has one.
type Position struct {
	Offset   int64
	Metadata string
}

// OffsetRead is a call that returns a position.
type OffsetRead struct {
	Call
	Position
}

// Membership is a call of a member in a generation.
type Membership struct {
	Call
	Member     string
	Generation int32
}

// Commit is one attempt to commit a position.
type Commit struct {
	Membership
	Position
}
