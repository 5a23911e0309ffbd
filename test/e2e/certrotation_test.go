package e2e_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

// TestCertificatesRotateUnderLoad replaces every certificate of a cluster and its proxy, and then the CA. The
// steps for the CA are a bundle of both CAs everywhere, new certificates, and the new CA alone. Clients notice
// nothing, and at the end the old CA is not trusted.
func TestCertificatesRotateUnderLoad(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, func(o *harness.Options) {
		// Connections are renewed all the time, so that handshakes happen during each step of the rotation.
		o.NodeConfig += "limits { connection_age = \"1s\" }\n"
	})
	gateway := w.addGateway("")
	w.up()
	tr := w.load()
	probe := w.startGatewayProbe(gateway)
	tr.more(500)

	old := w.copyCert("admin")
	ca := tlsconf.CAParams{Cluster: "harness", CertFile: filepath.Join(t.TempDir(), "ca.pem"), KeyFile: filepath.Join(t.TempDir(), "ca-key.pem")}
	require.NoError(t, tlsconf.CreateCA(ca))
	files := w.Cert("admin")
	oldCA := tlsconf.CAParams{CertFile: old.CA, KeyFile: w.CA().KeyFile}
	newPEM, oldPEM := testutil.ReadFile(t, ca.CertFile), testutil.ReadFile(t, old.CA)

	reloads := 0.0
	step := func(what string, hangup bool, change func()) {
		t.Helper()
		change()
		reloads++
		if hangup {
			for _, p := range w.Processes() {
				require.NoError(t, p.Signal(syscall.SIGHUP))
			}
		}
		w.until(what, func() error {
			for _, x := range w.tlsSettings(gateway) {
				if n := w.gauge(x.admin, fmt.Sprintf(`logd_tls_reloads_total{result="loaded",setting=%q}`, x.setting)); n < reloads {
					return fmt.Errorf("%s has reloaded %s %.0f times of %.0f", x.admin, x.setting, n, reloads)
				}
				require.Zero(t, w.gauge(x.admin, fmt.Sprintf(`logd_tls_reloads_total{result="failed",setting=%q}`, x.setting)), x.admin)
			}
			return nil
		})
		probe.more(20)
		t.Logf("%s: %d records so far", what, tr.Acked())
		tr.more(500)
	}
	renew := func(issuer tlsconf.CAParams) {
		for i, n := range w.Nodes {
			w.reissueCert(issuer, tlsconf.RoleStorage, n.Name, w.Host(i+1))
		}
		for i, p := range w.Proxy {
			w.reissueCert(issuer, tlsconf.RoleProxy, p.Name, w.Host(101+i))
		}
	}
	step("new certificates", false, func() { renew(oldCA) })
	step("both CAs", true, func() { testutil.ReplaceFile(t, files.CA, oldPEM+newPEM) })
	step("certificates of the new CA", false, func() { renew(ca) })
	w.reissueCert(ca, tlsconf.RoleAdmin, "admin", "127.0.0.1")
	w.reissueCert(ca, tlsconf.RoleClient, "client", "127.0.0.1")
	probe.more(20) // with the client's new certificate
	step("the new CA alone", true, func() { testutil.ReplaceFile(t, files.CA, newPEM) })

	// Make the nodes reconnect to each other too.
	leader := w.leader()
	require.NoError(t, leader.Kill())
	require.NoError(t, leader.Start())
	require.NoError(t, w.Ready(w.ctx))
	tr.more(500)
	for _, n := range w.Nodes {
		require.ErrorContains(t, w.handshakeError(n.RPC, old), "unknown certificate authority", n.Name)
	}
	require.ErrorContains(t, w.handshakeError(gateway.Addr, old), "unknown certificate authority")
	probe.more(20)
	probe.finish()
	tr.finish()
	t.Logf("%d records, none failed, the slowest took %s", tr.Acked(), tr.LongestWait())
}

// copyCert copies the current files of a certificate.
func (w *world) copyCert(name string) tlsconf.Files {
	w.t.Helper()
	dir, f := w.t.TempDir(), w.Cert(name)
	copied := tlsconf.Files{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	for to, from := range map[string]string{copied.CA: f.CA, copied.Cert: f.Cert, copied.Key: f.Key} {
		testutil.ReplaceFile(w.t, to, testutil.ReadFile(w.t, from))
	}
	return copied
}

// reissueCert replaces the certificate of a process.
func (w *world) reissueCert(issuer tlsconf.CAParams, role tlsconf.Role, name, host string) {
	w.t.Helper()
	_, err := w.Issue(issuer, role, name, host)
	require.NoError(w.t, err)
}

// tlsSetting identifies one TLS block of a process, by the process's admin address and the name of the setting.
type tlsSetting struct{ admin, setting string }

func (w *world) tlsSettings(gateway *harness.Proxy) (all []tlsSetting) {
	for _, n := range w.Nodes {
		all = append(all, tlsSetting{n.Admin, "tls"})
	}
	for _, p := range w.Proxy {
		all = append(all, tlsSetting{p.Admin, "upstream.tls"})
	}
	return append(all, tlsSetting{gateway.Admin, "listener.tls"})
}

// gatewayProbe calls a gateway in a loop. Each call uses a new connection and the client's current certificate.
type gatewayProbe struct {
	w        *world
	served   atomic.Int64
	firstErr chan error // the first error; capacity 1, since it may never be read
	stop     context.CancelFunc
	done     chan struct{}
}

func (w *world) startGatewayProbe(gateway *harness.Proxy) *gatewayProbe {
	ctx, stop := context.WithCancel(w.ctx)
	v := &gatewayProbe{w: w, firstErr: make(chan error, 1), stop: stop, done: make(chan struct{})}
	callOnce := func() error {
		src, err := tlsconf.Load(w.Cert("client"))
		if err != nil {
			return err
		}
		creds := credentials.NewTLS(src.Client(tlsconf.ALPNgRPC, tlsconf.RoleProxy, gateway.Name))
		conn, err := grpc.NewClient("passthrough:///"+gateway.Addr, grpc.WithTransportCredentials(creds))
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = logv1.NewLogClient(conn).GetOffsets(w.ctx, &logv1.GetOffsetsRequest{})
		return err
	}
	go func() { // joined by finish or the cleanup
		defer close(v.done)
		for ctx.Err() == nil {
			// The client's files are replaced one by one, so the loaded files may not match.
			var fileErr *tlsconf.FileError
			if err := callOnce(); errors.As(err, &fileErr) {
				continue
			} else if err != nil {
				v.firstErr <- err
				return
			}
			v.served.Add(1)
			harness.Sleep(ctx, 30*time.Millisecond) // leaves CPU for other tests
		}
	}()
	w.t.Cleanup(func() { stop(); <-v.done })
	return v
}

func (v *gatewayProbe) more(n int64) {
	v.w.t.Helper()
	awaitCount(v.w, "the gateway probe", v.served.Load, v.served.Load()+n, v.firstErr)
}

func (v *gatewayProbe) finish() {
	v.w.t.Helper()
	v.stop()
	<-v.done
	require.Empty(v.w.t, v.firstErr)
}

// handshakeError returns the error for a client that connects with that certificate and trusts any server.
func (w *world) handshakeError(addr string, f tlsconf.Files) error {
	w.t.Helper()
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	require.NoError(w.t, err)
	conf := &tls.Config{
		InsecureSkipVerify: true, NextProtos: []string{tlsconf.ALPNgRPC},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	}
	conn, err := (&tls.Dialer{Config: conf}).DialContext(w.ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	require.NoError(w.t, conn.SetDeadline(time.Now().Add(waitTimeout)))
	_, err = conn.Read(make([]byte, 1)) // in TLS 1.3 a client learns of the refusal here
	return err
}

// addGateway adds a proxy with a TLS listener and those settings.
func (w *world) addGateway(settings string) *harness.Proxy {
	t := w.t
	gateway, err := w.AddProxy(settings)
	require.NoError(t, err)
	g := w.Cert(gateway.Name)
	listener := filepath.Join(t.TempDir(), "listener.hcl")
	testutil.ReplaceFile(t, listener, fmt.Sprintf("listener {\n  tls {\n    ca_file = %q\n    cert_file = %q\n    key_file = %q\n  }\n}\n", g.CA, g.Cert, g.Key))
	gateway.Args = append(gateway.Args, "-config", listener)
	return gateway
}
