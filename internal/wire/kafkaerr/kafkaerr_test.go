package kafkaerr

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/pkg/apierr"
)

func TestCodes(t *testing.T) {
	for _, c := range []struct {
		kind Kind
		err  error
		want int16
	}{
		{Produce, apierr.NotSent{}, 19}, {Produce, apierr.Overloaded{IsDiskLow: true}, 19}, {Produce, apierr.OutcomeUnknown{}, 7},
		{Produce, apierr.SequenceGap{}, 45}, {Produce, apierr.Fenced{}, 47}, {Produce, apierr.Invalid{IsTooLarge: true}, 10},
		{Produce, apierr.Invalid{Field: "records"}, 87}, {Produce, apierr.OtherCluster{}, 56},
		{Read, apierr.NotRead{}, 6}, {Read, context.Canceled, 6}, {Read, apierr.OutOfRange{}, 1}, {Read, apierr.TopicNotFound{}, 3},
		{Group, apierr.OutcomeUnknown{}, 16}, {Group, apierr.Draining{}, 16}, {Group, apierr.Unauthenticated{}, 30},
		{Metadata, apierr.NotRead{}, 5}, {Admin, apierr.NotSent{}, 7}, {Admin, apierr.AppendOnly{}, 44},
		{Admin, fmt.Errorf("wrapped: %w", New(kerr.InvalidConfig, "why")), 40}, {Admin, errors.New("unknown \xff"), -1},
	} {
		require.Equal(t, c.want, c.kind.CodeOf(c.err).Code, "%T", c.err)
		received := FromProto(c.kind.ToProto(c.err))
		require.Equal(t, c.want, Read.CodeOf(received).Code, "a node's code stays")
		require.Equal(t, Message(c.err), received.Error())
	}
	require.NoError(t, FromProto(Read.ToProto(nil)))
}
