package server

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/node/server/backup"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/mirror"
	"github.com/logd-io/logd/internal/node/server/produce"
	"github.com/logd-io/logd/internal/node/server/read"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file has the methods that only the programs of protocol 5 call. When protocol.Oldest rises, it goes, together with
// all else that has "protocol 5" in its comment. The methods then join removedMethods.

// routesForV5 leads each of those methods to the handler of its job.
func routesForV5(writes *produce.Service, reads *read.Service, backups *backup.Service, mirrors *mirror.Service) handlers {
	return handlers{
		nodev1.Node_AppendKeys_FullMethodName: rawStream(writes.Append),
		nodev1.Node_Fetch_FullMethodName: unary(func(ctx context.Context, req *nodev1.FetchRequest) (*call.Frame, error) {
			req.Topic = record.DefaultTopic
			return reads.FetchTopic(ctx, req)
		}),
		nodev1.Node_FetchStream_FullMethodName: serverStream(func(req *nodev1.FetchRequest, stream grpc.ServerStream) error {
			req.Topic = record.DefaultTopic
			return reads.FetchTopicStream(req, stream)
		}),
		nodev1.Node_Offsets_FullMethodName: unary(func(ctx context.Context, req *nodev1.OffsetsRequest) (*nodev1.OffsetsResponse, error) {
			if !req.GetPositions() { // it would take the position for the topic's next offset
				return nil, protocol.TooOld("this proxy")
			}
			req.Topic = record.DefaultTopic
			return reads.TopicOffsets(ctx, req)
		}),
		nodev1.Node_FetchBackup_FullMethodName: serverStream(func(req *nodev1.FetchBackupRequest, stream grpc.ServerStream) error {
			return backups.FetchBackup(req, pages.None, stream)
		}),
		nodev1.Mirror_Describe_FullMethodName: unary(func(ctx context.Context, req *nodev1.DescribeRequest) (*nodev1.Description, error) {
			return onePage(maxDescriptionBytes, func(w *pages.Writer[nodev1.Description]) error { return mirrors.Describe(ctx, req, pages.None, w) })
		}),
	}
}

// maxDescriptionBytes is the largest message that callers of Mirror.Describe accept.
const maxDescriptionBytes = 16 << 20

// onePage returns all that fill writes as one message of at most limit bytes.
func onePage(limit int, fill func(*pages.Writer[nodev1.Description]) error) (*nodev1.Description, error) {
	tooLarge := func(*nodev1.Description) error {
		return apierr.Failed{Why: fmt.Sprintf("the list of topics, cursors and queues exceeds the %s that this version of logd accepts: "+
			"use a logd of the nodes' version", syntax.Size(uint64(limit)))}
	}
	whole := new(nodev1.Description)
	w := pages.NewWriter(whole, limit+limit/4, tooLarge) // the writer only estimates the size
	if err := fill(w); err != nil {
		return nil, err
	}
	if w.Err() != nil || proto.Size(whole) > limit {
		return nil, tooLarge(whole)
	}
	return whole, nil
}
