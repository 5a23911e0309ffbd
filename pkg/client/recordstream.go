package client

import (
	"context"
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/wire/authtoken"
	"github.com/logd-io/logd/internal/wire/batched"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// recordStream is a ConsumeStream without a cursor. Its responses have plain records, however they have travelled.
type recordStream struct {
	grpc.ClientStream
	decoder *batched.Decoder
	// hasExpired is set if the stream has ended with its token. The reader's error cannot tell: it may be a callback's.
	hasExpired *bool
}

// canExpire waits for the header, and reports whether it announces that the stream's token expires.
func (s recordStream) canExpire() bool {
	header, _ := s.Header() // receive returns the error
	return len(header.Get(authtoken.MetadataExpires)) > 0
}

// receive waits for the next response. What the last one has lent is no longer valid.
func (s recordStream) receive(res proto.Message) error {
	s.decoder.Release()
	err := s.RecvMsg(res)
	*s.hasExpired = err != nil && authtoken.IsExpired(err)
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF // a reader stops before the normal end of its stream
	}
	return err
}

// requestFrom returns the request for the records of one partition.
func (t *Topic) requestFrom(offset uint64, clean *uint64) *logv1.TopicConsumeRequest {
	return &logv1.TopicConsumeRequest{TopicId: t.id, Offset: offset, CleanOffset: clean, WithHoles: true, WithBatches: true}
}

// readStream opens a stream, and returns the result of read. The function request says where the reader stands.
//
// If compressed records do not decode, readStream calls both again, for a stream of plain records. The node then decodes
// its own copy, and repairs that if it is corrupt. It also calls both again after the stream's token has expired.
func (t *Topic) readStream(ctx context.Context, request func() *logv1.TopicConsumeRequest, lends bool, read func(recordStream) error) error {
	var hasExpired bool
	attempt := func(withCompressed bool) (hasBadFrames bool, _ error) {
		hasExpired = false
		ctx, cancel := context.WithCancel(ctx)
		defer cancel() // ends the stream on every return
		req := request()
		req.WithLargeBatches = req.GetWithBatches()
		req.WithCompressed = req.GetWithBatches() && withCompressed
		req.WithStamps = req.WithCompressed
		decoder := &batched.Decoder{WithTimes: t.withTimes, Lends: lends}
		defer decoder.Release()
		stream, err := t.openStream(ctx, req, decoder.Option())
		if err != nil {
			return false, err
		}
		err = read(recordStream{stream, decoder, &hasExpired})
		return decoder.HasBadFrames(), err
	}
	withCompressed := true
	for {
		hasBadFrames, err := attempt(withCompressed)
		if hasBadFrames && withCompressed {
			withCompressed = false
			continue
		}
		// Without the topic's id, the next stream could continue at the same offset of a new topic of that name.
		if !hasExpired || t.named && request().GetTopicId() == 0 {
			return err
		}
	}
}

// readEncoded is like readStream, but passes the encoded responses to each, with one record in each.
func (t *Topic) readEncoded(ctx context.Context, request func() *logv1.TopicConsumeRequest, each func([]byte) error) error {
	deliver := func(response []byte) error {
		if err := contextStatus(ctx); err != nil {
			return err
		}
		return each(response)
	}
	return t.readStream(ctx, request, false, func(stream recordStream) error {
		for {
			var encoded emptypb.Empty // it has no fields, so it keeps the whole response as unknown bytes
			if err := stream.receive(&encoded); err != nil {
				return err
			}
			if err := batched.EachEncoded(encoded.ProtoReflect().GetUnknown(), deliver); err != nil {
				return err
			}
		}
	})
}

// openStream completes a request without a cursor, and sends it to the topic's service.
func (t *Topic) openStream(ctx context.Context, req *logv1.TopicConsumeRequest, codec grpc.CallOption) (grpc.ClientStream, error) {
	if !t.named {
		return t.client.log.ConsumeStream(ctx, &logv1.ConsumeRequest{
			Offset: req.GetOffset(), CleanOffset: req.CleanOffset, WithHoles: req.GetWithHoles(), WithTimes: t.withTimes,
			WithBatches: req.GetWithBatches(), WithLargeBatches: req.GetWithLargeBatches(), WithCompressed: req.GetWithCompressed(),
			WithStamps: req.GetWithStamps(), MaxRecords: req.GetMaxRecords(), AllPartitions: req.GetAllPartitions(),
		}, codec)
	}
	req.Topic = t.name
	req.WithTimes = t.withTimes
	return t.client.topics.ConsumeStream(ctx, req, codec)
}
