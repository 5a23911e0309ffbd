package client

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/dnstest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// A call to a host name meets its deadline even if the first nameserver is silent. gRPC's own resolver would wait five
// seconds for that nameserver.
func TestACallDoesNotWaitForASilentNameserver(t *testing.T) {
	lis := testutil.Listen(t)
	srv := grpc.NewServer()
	logv1.RegisterLogServer(srv, logv1.UnimplementedLogServer{})
	served := make(chan error, 1)
	go func() { served <- srv.Serve(lis) }()
	defer func() { srv.Stop(); require.NoError(t, <-served) }()
	_, port, err := net.SplitHostPort(lis.Addr().String())
	require.NoError(t, err)

	s := dnstest.New(t)
	s.Set("node1.test.", "127.0.0.1")
	testutil.Eventually(t, time.Minute, func() error { // a machine that stalls misses a deadline
		s.Lose(true)
		c, err := Dial("node1.test.:"+port, nil, grpc.WithResolvers(&resolverBuilder{lookup.Resolver{Nameserver: s.Dial}}))
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		_, err = c.Offsets(testutil.Context(t, 4*time.Second))
		if status.Code(err) == codes.DeadlineExceeded {
			return err
		}
		require.Equal(t, codes.Unimplemented, status.Code(err), "%v", err)
		return nil
	})

	gone, err := Dial("gone.test.:"+port, nil, grpc.WithResolvers(&resolverBuilder{lookup.Resolver{Nameserver: s.Dial}}))
	require.NoError(t, err)
	defer func() { require.NoError(t, gone.Close()) }()
	s.Lose(false)
	_, err = gone.Offsets(testutil.Context(t, time.Minute))
	require.ErrorContains(t, err, "lookup gone.test.")
	require.ErrorContains(t, err, "no such host")
}
