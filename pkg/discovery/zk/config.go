package zk

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	// DefaultSessionTimeout is how long a server keeps the session of a silent client.
	DefaultSessionTimeout = 10 * time.Second

	dialTimeout = 5 * time.Second // limit for connecting to one server and opening a session
)

// Config says where a serverset is and how to reach it.
type Config struct {
	Servers []string // each host:port
	Path    string   // the znode whose children are the members

	// User and Password, or the first line of PasswordFile, log in with ZooKeeper's digest
	// scheme. Without a user, any client of ZooKeeper may change the new znodes.
	User, Password, PasswordFile string

	SessionTimeout time.Duration // 0: DefaultSessionTimeout; the server may choose another

	// CAFile, CertFile and KeyFile are PEM files. They are read at each connection. KeyFile and PasswordFile are
	// refused if a user other than the owner may write them, or if users outside the owner and the group may read
	// them. Without CAFile, there is no TLS.
	CAFile, CertFile, KeyFile string

	// Dial connects to a server; if it is nil, a net.Dialer is used.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Check returns an error if the servers or the path cannot work.
func (c Config) Check() error {
	if len(c.Servers) == 0 {
		return errors.New("no servers")
	}
	for _, s := range c.Servers {
		if host, port, err := net.SplitHostPort(s); err != nil || host == "" || port == "" {
			return fmt.Errorf("server %q: want host:port", s)
		}
	}
	if err := syntax.CheckZNode(c.Path); err != nil {
		return fmt.Errorf("path: %w", err)
	}
	return nil
}

// Files reads the files that c names. It returns one error for the password file and one for the TLS files.
func (c Config) Files() (password, tls error) {
	_, password = c.credentials()
	if c.CAFile != "" {
		_, _, tls = tlsconf.LoadExternal(c.tlsFiles())
	}
	return password, tls
}

func (c Config) tlsFiles() tlsconf.Files {
	return tlsconf.Files{CA: c.CAFile, Cert: c.CertFile, Key: c.KeyFile}
}

func (c Config) sessionTimeout() time.Duration {
	if c.SessionTimeout == 0 {
		return DefaultSessionTimeout
	}
	return c.SessionTimeout
}

// shuffled returns the servers in random order, which spreads the clients over them.
func (c Config) shuffled() []string {
	servers := slices.Clone(c.Servers)
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	return servers
}

// credentials returns user:password, or "" without a user.
func (c Config) credentials() (string, error) {
	if c.User == "" {
		return "", nil
	}
	password := c.Password
	if c.PasswordFile != "" {
		text, err := tlsconf.ReadSecret("password file", c.PasswordFile)
		if err != nil {
			return "", err
		}
		password, _, _ = strings.Cut(string(text), "\n")
		password = strings.TrimSuffix(password, "\r")
		if password == "" {
			return "", fmt.Errorf("%s: its first line, the password, is empty", c.PasswordFile)
		}
	}
	if password == "" {
		return "", fmt.Errorf("user %q has no password", c.User)
	}
	return c.User + ":" + password, nil
}

func (c Config) connect(ctx context.Context, server string) (net.Conn, error) {
	dial := c.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	raw, err := dial(ctx, "tcp", server)
	if err != nil || c.CAFile == "" {
		return raw, err
	}
	conf, err := c.tls(server)
	if err != nil {
		_ = raw.Close() // unused
		return nil, err
	}
	conn := tls.Client(raw, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = raw.Close() // closed already if ctx has ended
		return nil, fmt.Errorf("TLS: %w", err)
	}
	return conn, nil
}

// tls reads the files again at each connection, so that a new certificate needs no restart. It
// allows TLS 1.2, since servers on Java 8 have nothing newer.
func (c Config) tls(server string) (*tls.Config, error) {
	roots, cert, err := tlsconf.LoadExternal(c.tlsFiles())
	if err != nil {
		return nil, err
	}
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		return nil, err
	}
	return &tls.Config{ServerName: host, RootCAs: roots, Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}, nil
}
