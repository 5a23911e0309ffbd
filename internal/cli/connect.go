package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// The default addresses of commands.
const (
	Sidecar = client.DefaultAddress // plaintext, on this machine
	Node    = "127.0.0.1:8400"
)

// Connect holds the flags of a command that talks to a sidecar or a node.
type Connect struct {
	Certs
	Address string
	Timeout time.Duration // limit for one call and, on a stream of produces, for the next answer
}

// Certs holds the flags for mutual TLS.
type Certs struct {
	CACert, Cert, Key string // either all are set or none
	SPIFFERoles       SPIFFERoles
}

// IsPlaintext returns whether no file is named.
func (c *Certs) IsPlaintext() bool { return c.CACert == "" && c.Cert == "" && c.Key == "" }

// SPIFFERoles is the setting spiffe_roles, with commas between its rules.
type SPIFFERoles string

// Flag adds -spiffe-roles.
func (r *SPIFFERoles) Flag(fs *flag.FlagSet, env Env) {
	fs.StringVar((*string)(r), "spiffe-roles", env.Getenv("LOGD_SPIFFE_ROLES"),
		"`rules` that give roles to standard SPIFFE ids, as in spiffe_roles, separated by commas. You can also set LOGD_SPIFFE_ROLES")
}

// Mapping parses the rules.
func (r SPIFFERoles) Mapping() (tlsconf.Mapping, error) {
	m, err := tlsconf.ParseMapping("", strings.FieldsFunc(strings.TrimSpace(string(r)), func(c rune) bool { return c == ',' }))
	if err != nil {
		return m, Usagef("-spiffe-roles: %v", err)
	}
	return m, nil
}

// flags adds -ca-cert, -cert, -key and -spiffe-roles. noCertsHelp says what happens without certificates.
func (c *Certs) flags(fs *flag.FlagSet, env Env, noCertsHelp string) {
	fs.StringVar(&c.CACert, "ca-cert", env.Getenv("LOGD_CACERT"), "`file` with the cluster's CA certificates. You can also set LOGD_CACERT.\n"+noCertsHelp)
	fs.StringVar(&c.Cert, "cert", env.Getenv("LOGD_CERT"), "`file` with your certificate. You can also set LOGD_CERT")
	fs.StringVar(&c.Key, "key", env.Getenv("LOGD_KEY"), "`file` with the key of your certificate. You can also set LOGD_KEY")
	c.SPIFFERoles.Flag(fs, env)
}

// ConnectFlags adds -address, -ca-cert, -cert, -key, -spiffe-roles and -timeout. The defaults of the first four
// are LOGD_ADDR, LOGD_CACERT, LOGD_CERT and LOGD_KEY.
func ConnectFlags(fs *flag.FlagSet, env Env, address string) *Connect {
	c := &Connect{}
	fs.StringVar(&c.Address, "address", cmp.Or(env.Getenv("LOGD_ADDR"), address),
		"`host:port` or unix:///path of the sidecar or node. You can also set LOGD_ADDR. Default: "+address)
	c.flags(fs, env, "Without certificates, the command uses plaintext, which only a sidecar on this machine accepts")
	fs.DurationVar(&c.Timeout, "timeout", 15*time.Second, "longest `duration` to wait for the answer to a call or for the acknowledgement of a record. Default: 15s")
	return c
}

// TLS loads the files for gRPC. It returns nil if there are none, for plaintext.
func (c *Connect) TLS() (*tls.Config, error) { return c.load(tlsconf.ALPNgRPC) }

// load loads the files for a connection with the protocol alpn. If alpn is empty, the protocol is
// not negotiated.
func (c *Certs) load(alpn string) (*tls.Config, error) {
	if c.IsPlaintext() {
		return nil, nil
	}
	if c.CACert == "" || c.Cert == "" || c.Key == "" {
		return nil, Usagef("mutual TLS needs all of -ca-cert, -cert and -key (LOGD_CACERT, LOGD_CERT, LOGD_KEY)")
	}
	mapping, err := c.SPIFFERoles.Mapping()
	if err != nil {
		return nil, err
	}
	source, err := mapping.Load(tlsconf.Files{CA: c.CACert, Cert: c.Cert, Key: c.Key})
	if err != nil {
		return nil, err
	}
	return source.Client(alpn, "", ""), nil
}

// Dial returns the client. It connects at the first call.
func (c *Connect) Dial() (*client.Client, error) { return c.DialTo(c.Address) }

// DialTo is Dial for another address, with the same certificates.
func (c *Connect) DialTo(address string) (*client.Client, error) { return c.dial(address) }

func (c *Connect) dial(address string, opts ...grpc.DialOption) (*client.Client, error) {
	if _, err := client.Target(address); err != nil {
		return nil, &UsageError{err}
	}
	conf, err := c.TLS()
	if err != nil {
		return nil, err
	}
	return client.Dial(address, conf, append(opts, grpc.WithStreamInterceptor(responseTimeoutInterceptor(c.Timeout)))...)
}

// Call runs the callback with a new client for the server at c.Address, for at most c.Timeout.
func Call[T any](ctx context.Context, c *Connect, call func(context.Context, *client.Client) (T, error)) (result T, err error) {
	server, err := c.Dial()
	if err != nil {
		return result, err
	}
	defer server.Close()
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	return call(ctx, server)
}

// Topic returns c's handle for the named topic, or for the server's default topic if the name is empty.
func Topic(c *client.Client, name string) *client.Topic {
	if name == "" {
		return c.Log()
	}
	return c.Topic(name)
}

// Explain returns err in words that help the user to act, if it is the error of a call.
func Explain(err error) error {
	var call interface {
		error
		GRPCStatus() *status.Status
	}
	if !errors.As(err, &call) {
		return err
	}
	st := call.GRPCStatus()
	text := st.Code().String() + ": " + st.Message()
	switch {
	case len(st.Details()) > 0 || st.Code().String() == "Unknown":
		text = st.Message() // the server has explained it
	case st.Code().String() == "Unimplemented" && strings.Contains(st.Message(), "log.v1.Topics"):
		text = "the server's version has no topics: upgrade the nodes, then the proxies (" + st.Message() + ")"
	case st.Code().String() == "DeadlineExceeded":
		text = "no answer in time: " + st.Message()
	case st.Code().String() == "Unavailable":
		text = st.Message() + " (is it running, and is this the right -address and certificate?)"
		if isHandshakeUnanswered(st.Message()) {
			text += "; a sidecar may speak plaintext, without certificates: then `unset LOGD_CACERT LOGD_CERT LOGD_KEY`, or leave out -ca-cert, -cert and -key"
		}
		if hint := wrongServerHint(st.Message()); hint != "" && !strings.Contains(err.Error(), hint) {
			text += "; " + hint
		}
	}
	return errors.New(strings.Replace(err.Error(), call.Error(), text, 1))
}

// NeedsTLS is the advice if a node refuses a connection without certificates.
const NeedsTLS = "a node speaks mutual TLS only: -ca-cert, -cert and -key (LOGD_CACERT, LOGD_CERT, LOGD_KEY)"

// wrongServerHint returns a hint about the server that answered in place of a plaintext sidecar. It returns
// "" if the server may be such a sidecar.
func wrongServerHint(message string) string {
	switch {
	case !strings.Contains(message, "error reading server preface"):
		return ""
	case strings.Contains(message, "HTTP/1.1"):
		return "an HTTP server answers there, as on an admin port"
	}
	return NeedsTLS
}

// isHandshakeUnanswered returns whether an error message says that the TLS handshake got no TLS response, as happens
// with a plaintext server.
func isHandshakeUnanswered(message string) bool {
	if !strings.Contains(message, "authentication handshake failed") {
		return false
	}
	for _, end := range []string{"EOF", "connection reset by peer", "broken pipe", "does not look like a TLS handshake"} {
		if strings.Contains(message, end) {
			return true
		}
	}
	return false
}

// Code returns the name of err's gRPC status code, for people. Programs should use the error's reason, which package
// apierr reads.
func Code(err error) string { return status.Code(err).String() }
