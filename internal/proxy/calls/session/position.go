package session

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Sent returns the position that the client sent with the call of ctx, and whether it sent one.
func (s *Store) Sent(ctx context.Context) (position record.Position, sent bool, err error) {
	v := metadata.ValueFromIncomingContext(ctx, record.MetadataPosition)
	if len(v) == 0 {
		return 0, false, nil
	}
	cluster, position, ok := parse(v)
	if !ok {
		return 0, false, apierr.Invalid{Field: record.MetadataPosition, Why: "write it as <cluster uuid>:<position>"}
	}
	// The same number means other records in another cluster.
	if ours := s.cluster(); ours != "" && cluster != ours {
		return 0, false, apierr.Invalid{Field: record.MetadataPosition, Why: fmt.Sprintf(
			"it is a position in cluster %.40q, and this proxy serves cluster %s; leave the position out to begin a new session", cluster, ours)}
	}
	return position, true, nil
}

// FromTrailer returns the position in the trailer of a node's response, and whether it has one.
func FromTrailer(trailer metadata.MD) (record.Position, bool) {
	_, position, ok := parse(trailer[record.MetadataPosition])
	return position, ok
}

// parse splits the one value of logd-position.
func parse(values []string) (cluster string, position record.Position, ok bool) {
	if len(values) != 1 {
		return "", 0, false
	}
	cluster, digits, _ := strings.Cut(values[0], ":")
	number, err := strconv.ParseUint(digits, 10, 64)
	return cluster, record.Position(number), err == nil
}

// encodedPosition is a result of Store.Metadata.
type encodedPosition struct {
	cluster  string
	position record.Position
	md       metadata.MD
}

// Metadata encodes a position as the metadata of a reply. It returns nil while the cluster is not known. The caller must
// not change the result: all replies of a batch have one position, and share its metadata.
func (s *Store) Metadata(position record.Position) metadata.MD {
	id := s.cluster()
	if id == "" {
		return nil
	}
	last := s.lastEncoded.Load()
	if last == nil || last.position != position || last.cluster != id {
		last = &encodedPosition{id, position, metadata.MD{record.MetadataPosition: {id + ":" + strconv.FormatUint(uint64(position), 10)}}}
		s.lastEncoded.Store(last)
	}
	return last.md
}

// SetHeader puts a position into the header of a unary reply: the position of sess or the one that the client sent
// (asked), whichever is higher. So a client that always sends back the last position it received never goes backwards.
func (s *Store) SetHeader(ctx context.Context, sess *Session, asked record.Position) {
	if md := s.Metadata(max(sess.Position(), asked)); md != nil {
		_ = grpc.SetHeader(ctx, md) // fails only when the client has gone
	}
}
