package session_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/wire/record"
)

func FuzzPosition(f *testing.F) {
	const cluster = "0f0e0d0c-0b0a-4908-8706-050403020100"
	f.Add(cluster + ":17")
	f.Add(":")
	f.Add(cluster + ":-1")
	f.Fuzz(func(t *testing.T, value string) {
		store := session.New(session.Config{}, func() string { return cluster })
		ctx := metadata.NewIncomingContext(context.Background(), metadata.Pairs(record.MetadataPosition, value))
		position, sent, err := store.Sent(ctx)
		if err != nil {
			return
		}
		require.True(t, sent)
		ctx = metadata.NewIncomingContext(context.Background(), store.Metadata(position))
		again, _, err := store.Sent(ctx)
		require.NoError(t, err)
		require.Equal(t, position, again)
	})
}
