package server_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/limits/throttle/throttletest"
	"github.com/logd-io/logd/internal/node/server"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

var bulky = strings.Repeat("order ", 5000)

// asFrame returns p as a proxy sends it compressed.
func asFrame(p *nodev1.Part) *nodev1.Part {
	p.Frame = compressed.Append(nil, p.Records)
	p.DecodedSize = uint32(len(p.Records))
	p.Records = nil
	return p
}

// untimed returns a part for the topic orders whose records have no timestamps.
func untimed(values ...string) *nodev1.Part {
	p := &nodev1.Part{Topic: "orders", Count: uint32(len(values))}
	for _, v := range values {
		rec := protowire.AppendTag(nil, record.FieldValue, protowire.BytesType)
		p.Records = record.AppendToBatch(p.Records, protowire.AppendString(rec, v))
	}
	return p
}

func TestAFrameIsKeptAndReadsLikeItsRecords(t *testing.T) {
	r := startTopics(t, onlyOrders)
	parts := []*nodev1.Part{untimed("first"), asFrame(untimed(bulky, "a")), asFrame(untimed(bulky + "b"))}
	// The second attempt is a resend after a failover.
	for _, isResent := range []bool{false, true} {
		resp := sendParts(t, r.append(), 0, parts...).ok(t)
		require.Equal(t, isResent, resp.GetDuplicate())
		require.Equal(t, []any{0, 1, 3}, outcomes(t, resp))
		require.False(t, resp.Parts[0].GetKeptFrame())
		require.True(t, resp.Parts[1].GetKeptFrame())
	}
	require.True(t, slices.Equal([]string{"first", bulky, "a", bulky + "b"}, r.all("orders")))
	for offset := range uint64(4) {
		req := &logv1.TopicConsumeRequest{Topic: "orders", Offset: offset, WithTimes: true}
		rec := call(r.root.Consume(r.ctx, req)).ok(t).GetRecord()
		require.Positive(t, rec.GetTimestamp())
		require.Equal(t, rec.GetAppendTime(), rec.GetTimestamp())
	}
}

func TestARequestIDIsKnownWhetherOrNotItsRecordsCameAsAFrame(t *testing.T) {
	r := startTopics(t, onlyOrders)
	withID := func(value string) *nodev1.Part {
		p := partOf("orders", value)
		p.RequestKey = []byte("sixteen bytes id")
		return p
	}
	stream := r.append()
	require.True(t, sendParts(t, stream, 0, asFrame(withID(bulky))).ok(t).Parts[0].GetKeptFrame())
	require.True(t, sendParts(t, stream, 1, withID(bulky)).ok(t).Parts[0].GetDuplicate())
	require.True(t, sendParts(t, stream, 2, asFrame(withID(bulky))).ok(t).Parts[0].GetDuplicate())
	require.Equal(t, []any{codes.InvalidArgument}, outcomes(t, sendParts(t, stream, 3, asFrame(withID(bulky+"x"))).ok(t)))
	require.Len(t, r.all("orders"), 1)
}

func TestABadFrameAppendsNothing(t *testing.T) {
	r := startTopics(t, onlyOrders)
	for why, change := range map[string]func(*nodev1.Part){
		"are corrupt":                 func(p *nodev1.Part) { p.Frame[len(p.Frame)-1] ^= 1 },
		"exactly one Zstandard frame": func(p *nodev1.Part) { p.Frame = bytes.Repeat(p.Frame, 2) },
		"must state":                  func(p *nodev1.Part) { p.DecodedSize-- },
		"the limit is 1048576":        func(p *nodev1.Part) { p.DecodedSize = 1 << 30 },
		"both frame and decoded_size": func(p *nodev1.Part) { p.DecodedSize = 0 },
		"set either records":          func(p *nodev1.Part) { p.Records = []byte{0} },
		"must begin with":             func(p *nodev1.Part) { p.Frame = append(compressed.Stamp{}.Append(nil), p.Frame...) },
	} {
		bad := asFrame(partOf("orders", bulky))
		change(bad)
		err := sendParts(t, r.append(), 0, partOf("orders", "before"), bad).refusal(t)
		require.IsType(t, apierr.Invalid{}, err, why)
		require.ErrorContains(t, err, "parts[1].frame")
		require.ErrorContains(t, err, why)
	}
	many := slices.Repeat([]*nodev1.Part{asFrame(partOf("orders", large))}, 64)
	require.ErrorContains(t, sendParts(t, r.append(), 0, many...).refusal(t), "parts[2].frame: with it the batch has")

	require.Equal(t, []any{0}, outcomes(t, sendParts(t, r.append(), 0, asFrame(partOf("orders", bulky))).ok(t)))
}

func TestTheRecordsInAFrameAreCheckedLikeOthers(t *testing.T) {
	r := startTopics(t, onlyOrders, func(c *server.Config) { c.MaxRecordBytes = len(bulky) + 100 })
	miscounted := asFrame(partOf("orders", bulky, "a"))
	miscounted.Count = 1
	resp := sendParts(t, r.append(), 0, miscounted, asFrame(partOf("orders", bulky+bulky)), asFrame(partOf("orders", bulky))).ok(t)
	require.Equal(t, []any{codes.InvalidArgument, codes.InvalidArgument, 0}, outcomes(t, resp))
}

func TestAFrameCountsTowardsTheRateWithItsDecodedSize(t *testing.T) {
	r, _ := startWithRates(t, throttle.Rates{Produce: 1024})
	stream := r.append()
	full := asFrame(partOf("default", large))
	var err error
	for seq := uint64(0); seq < 8 && err == nil; seq++ { // the frames alone have less than the burst
		err = sendParts(t, stream, seq, full).err
	}
	throttletest.RequireOverloaded(t, err)
}
