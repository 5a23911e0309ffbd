package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/net/linger"
	"github.com/logd-io/logd/internal/base/net/lookup"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/tunnel"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// The default addresses of commands.
const (
	Sidecar = client.DefaultAddress // plaintext, on this machine
	Node    = "127.0.0.1:8400"
	// SidecarOrNode stands for Node if the command has a client certificate, and otherwise for Sidecar.
	SidecarOrNode = Sidecar + ", or " + Node + " with -cert"
)

// defaultTimeout is the default of -timeout. It also limits connecting for streams that have no timeout.
const defaultTimeout = 15 * time.Second

// Connect holds the flags of a command that talks to a sidecar or a node.
type Connect struct {
	Certs
	Address          string
	Token, TokenFile string        // the file has priority
	Timeout          time.Duration // limit for one call and, on a stream of produces, for the next response

	OtherAddresses []string // DialLeader tries these after Address
	// Dialer replaces the operating system's network, for tests in virtual time. It may be nil.
	Dialer func(ctx context.Context, address string) (net.Conn, error)

	nodeID, nodeAddress string // set by At: the node to call instead of the server at Address

	readToken sync.Once // replaces Token and sets tokenErr
	tokenErr  error
	lastTLS   atomic.Pointer[tls.Config]
}

// Certs holds the flags for TLS.
type Certs struct {
	CACert, Cert, Key string // all for mutual TLS, or CACert alone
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
	fs.StringVar(&c.CACert, "ca-cert", env.Getenv("LOGD_CACERT"), "`file` with the CA certificates to trust. You can also set LOGD_CACERT.\n"+noCertsHelp)
	fs.StringVar(&c.Cert, "cert", env.Getenv("LOGD_CERT"), "`file` with your certificate. You can also set LOGD_CERT")
	fs.StringVar(&c.Key, "key", env.Getenv("LOGD_KEY"), "`file` with the key of your certificate. You can also set LOGD_KEY")
	c.SPIFFERoles.Flag(fs, env)
}

// ConnectFlags adds -address, -token-file, -timeout and the flags for TLS. The token itself comes only from LOGD_TOKEN,
// since other users can see a command line.
func ConnectFlags(fs *flag.FlagSet, env Env, address string) *Connect {
	c := &Connect{Token: env.Getenv("LOGD_TOKEN"), TokenFile: env.Getenv("LOGD_TOKEN_FILE")}
	fs.StringVar(&c.Address, "address", cmp.Or(env.Getenv("LOGD_ADDR"), address),
		"`host:port` or unix:///path of the proxy or node. https://host:port forces TLS, and http://host:port plaintext.\nYou can also set LOGD_ADDR. Default: "+address)
	if address != Node { // nodes refuse tokens
		fs.StringVar(&c.TokenFile, "token-file", c.TokenFile,
			"`file` with your bearer token, read again when it changes. You can also set LOGD_TOKEN_FILE, or put the token in LOGD_TOKEN")
	}
	c.flags(fs, env, "Without it, the command uses plaintext, or TLS with the system's CAs to send a token to another machine")
	syntax.DurationVar(fs, &c.Timeout, "timeout", defaultTimeout, "longest `duration` to wait for the response to a call or for the acknowledgement of a record. Default: 15s")
	return c
}

// TLS loads the files for gRPC. It returns nil if there are none, for plaintext.
//
// A long-running command calls it for each new connection, and so gets a renewed certificate. If the files do not load again,
// as in the middle of a renewal or from a pipe, the last configuration stays.
func (c *Connect) TLS() (*tls.Config, error) {
	conf, err := c.load(tlsconf.ALPNgRPC)
	if last := c.lastTLS.Load(); err != nil && last != nil {
		return last, nil
	}
	if err == nil {
		c.lastTLS.Store(conf)
	}
	return conf, err
}

// load loads the files for a connection with the protocol alpn. If alpn is empty, the protocol is
// not negotiated.
func (c *Certs) load(alpn string) (*tls.Config, error) {
	if c.IsPlaintext() {
		return nil, nil
	}
	if c.Cert == "" && c.Key == "" {
		roots, err := tlsconf.LoadRoots(c.CACert)
		return &tls.Config{RootCAs: roots}, err
	}
	if c.CACert == "" || c.Cert == "" || c.Key == "" {
		return nil, Usagef("mutual TLS needs all of -ca-cert, -cert and -key (LOGD_CACERT, LOGD_CERT, LOGD_KEY)")
	}
	source, err := c.source()
	if err != nil {
		return nil, err
	}
	return source.Client(alpn, "", ""), nil
}

func (c *Certs) source() (*tlsconf.Source, error) {
	mapping, err := c.SPIFFERoles.Mapping()
	if err != nil {
		return nil, err
	}
	return mapping.Load(tlsconf.Files{CA: c.CACert, Cert: c.Cert, Key: c.Key})
}

// UseNode replaces the address and all credentials, for a command that is given the directory of a server. LOGD_TOKEN may
// then be that server's own setting.
func (c *Connect) UseNode(address string, certs Certs) {
	c.Address = address
	c.Certs = certs
	c.Token = ""
	c.TokenFile = ""
}

// Dial returns the client. It connects at the first call.
func (c *Connect) Dial() (*client.Client, error) { return c.dial() }

func (c *Connect) dial(opts ...grpc.DialOption) (*client.Client, error) {
	opts = append(opts, grpc.WithStreamInterceptor(responseTimeoutInterceptor(c.Timeout)))
	if c.nodeAddress == "" {
		return c.newClient(c.Address, opts...)
	}
	return tunnel.Route{
		NodeID: c.nodeID, Address: c.nodeAddress, Entry: c.withDefault(c.Address), Timeout: c.connectTimeout(), NewClient: c.newClient, Dialer: c.Dialer,
	}.Dial(opts...)
}

// connectTimeout limits connecting to a node. It ends before the call does, so that the call reports the cause.
func (c *Connect) connectTimeout() time.Duration { return cmp.Or(c.Timeout, defaultTimeout) / 3 * 2 }

// newClient returns a client that connects straight to address.
func (c *Connect) newClient(address string, opts ...grpc.DialOption) (*client.Client, error) {
	token, err := c.token()
	if err != nil {
		return nil, err
	}
	address, conf, err := c.transport(address, token != "")
	if err != nil {
		return nil, err
	}
	credentials := client.WithToken(token)
	if isRenewable(c.TokenFile) {
		credentials = client.WithTokenFile(c.TokenFile)
	}
	own := []grpc.DialOption{credentials}
	if c.Dialer != nil {
		own = append(own, grpc.WithContextDialer(c.Dialer))
	} else if c.Cert != "" && !isUnix(address) { // it may be a node's forwarded port
		own = append(own, grpc.WithContextDialer(linger.Dial))
	}
	return client.Dial(address, conf, append(own, opts...)...)
}

// withDefault returns address, or what it stands for if it is SidecarOrNode.
func (c *Connect) withDefault(address string) string {
	switch {
	case address != SidecarOrNode:
		return address
	case c.Cert != "":
		return Node
	}
	return Sidecar
}

// transport returns the address and the TLS configuration for client.Dial.
func (c *Connect) transport(address string, hasToken bool) (_ string, conf *tls.Config, err error) {
	scheme, address, err := splitScheme(c.withDefault(address))
	switch {
	case err != nil:
		err = &UsageError{err}
	case scheme == "http":
	case !c.IsPlaintext():
		conf, err = c.TLS()
	case scheme == "https", hasToken && !isLocal(address): // a token leaves the machine in plaintext only on request
		conf = new(tls.Config)
	}
	return address, conf, err
}

// splitScheme returns the scheme of an http or https URL, or else "", and the address for client.Dial.
func splitScheme(address string) (scheme, rest string, err error) {
	ports := map[string]string{"http": "80", "https": "443"}
	u, err := url.Parse(address)
	switch {
	case err != nil || ports[u.Scheme] == "" || u.Opaque != "":
		_, err = client.Target(address)
		return "", address, err
	case u.Hostname() == "" || u.User != nil || u.RequestURI() != "/":
		return "", "", fmt.Errorf("address %q: write only %s://host:port", u.Redacted(), u.Scheme)
	}
	return u.Scheme, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), ports[u.Scheme])), nil
}

// isLocal returns whether a connection to a valid address stays on this machine.
func isLocal(address string) bool {
	host, _, err := net.SplitHostPort(address)
	isLocalHost := err == nil && (lookup.IsLoopback(host) || lookup.IsUnspecified(host))
	return isUnix(address) || isLocalHost
}

func isUnix(address string) bool {
	return strings.HasPrefix(address, "/") || strings.HasPrefix(address, "unix://")
}

// At returns a copy of c for a node that the server at c.Address has named. If the node's address does not work on this
// machine, its clients connect through that server.
func (c *Connect) At(id, address string) *Connect {
	token, err := c.token()
	at := &Connect{Certs: c.Certs, Address: c.Address, Token: token, Timeout: c.Timeout, Dialer: c.Dialer, nodeID: id, nodeAddress: address, tokenErr: err}
	if isRenewable(c.TokenFile) {
		at.TokenFile = c.TokenFile
	}
	return at
}

// token returns the first bearer token, or "" if there is none. It reads the file only once, since that may be a pipe.
func (c *Connect) token() (string, error) {
	c.readToken.Do(func() {
		if c.TokenFile == "" {
			return
		}
		c.Token, c.tokenErr = files.ReadToken(c.TokenFile)
		if c.tokenErr != nil {
			c.tokenErr = fmt.Errorf("-token-file: %w", c.tokenErr)
		}
	})
	return c.Token, c.tokenErr
}

// isRenewable returns whether a token's file can be read again. A pipe or the command's input cannot.
func isRenewable(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular() && file != "/dev/stdin" && !strings.HasPrefix(file, "/dev/fd/")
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
