package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// world is a cluster that is up.
type world struct {
	*harness.Cluster
	proxy     *harness.Proxy
	leader    *harness.Node
	followers []*harness.Node
	closers   benchkit.Closers
}

// checkMutualTLS checks that the leader refuses clients without a certificate. An answer through a proxy then
// proves that the proxy uses mutual TLS.
func (w *world) checkMutualTLS(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	plain, err := harness.Naive(w.leader.RPC)
	if err != nil {
		return err
	}
	defer plain.Close()
	if _, err := logv1.NewLogClient(plain).GetOffsets(ctx, &logv1.GetOffsetsRequest{}); err == nil {
		return errors.New("the leader answers without TLS, so the measurement would not match production")
	}
	d := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}, MinVersion: tls.VersionTLS13}}
	conn, err := d.DialContext(ctx, "tcp", w.leader.RPC)
	if err != nil {
		return fmt.Errorf("TLS without a certificate: %w", err)
	}
	defer conn.Close()
	// In TLS 1.3 the client learns with its first read that it was refused.
	if err := conn.SetReadDeadline(time.Now().Add(2 * time.Second)); err != nil {
		return err
	}
	var alert *net.OpError
	if _, err := conn.Read(make([]byte, 1)); !errors.As(err, &alert) || alert.Op != "remote error" {
		return fmt.Errorf("the leader did not refuse a client without a certificate: %w", err)
	}
	return nil
}

// next returns the leader's next offset. The given target must reach the leader.
func (w *world) next(ctx context.Context, t *target) (uint64, error) {
	resp, err := logv1.NewLogClient(t.conns[0]).GetOffsets(ctx, &logv1.GetOffsetsRequest{})
	return resp.GetNext(), err
}

// readCalls returns how many ConsumeStream, Fetch and FetchStream calls node n has received.
func (w *world) readCalls(ctx context.Context, n *harness.Node) (float64, error) {
	values, err := harness.Metrics(ctx, n.Admin)
	if err != nil {
		return 0, err
	}
	sum := 0.0
	for series, value := range values {
		for _, method := range []string{"ConsumeStream", "Fetch", "FetchStream"} {
			if strings.HasPrefix(series, "grpc_server_started_total{") && strings.Contains(series, fmt.Sprintf("grpc_method=%q", method)) {
				sum += value
			}
		}
	}
	return sum, nil
}
