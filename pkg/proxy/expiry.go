package proxy

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/proxy/auth/caller"
	"github.com/logd-io/logd/internal/wire/authtoken"
)

// streamUntilExpired ends a stream whose token expires, so that its client can continue on a new one (J5). The HTTP API
// ends its endless responses itself.
func streamUntilExpired(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	ctx := ss.Context()
	if !caller.HasToken(ctx) {
		return handler(srv, ss)
	}
	if expires := caller.Expires(ctx); !expires.IsZero() {
		if err := ss.SetHeader(metadata.Pairs(authtoken.MetadataExpires, expires.UTC().Format(time.RFC3339))); err != nil {
			return err
		}
	}
	if info.IsClientStream {
		return handler(srv, expiringStream{ss})
	}
	if !rpcserver.IsServing(ctx) {
		return handler(srv, ss)
	}
	var isInterrupted atomic.Bool
	stop := caller.OnExpiry(ctx, func() {
		isInterrupted.Store(true)
		rpcserver.Interrupt(ctx)
	})
	defer stop()
	err := handler(srv, ss)
	if err != nil && isInterrupted.Load() {
		return authtoken.ErrExpired
	}
	return err
}

// expiringStream takes no request after its token has expired. Its handler still responds to the earlier ones, so the
// client knows that exactly those without a response had no effect (X21).
type expiringStream struct{ grpc.ServerStream }

func (s expiringStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if caller.HasExpired(s.Context()) {
		return authtoken.ErrExpired
	}
	return nil
}
