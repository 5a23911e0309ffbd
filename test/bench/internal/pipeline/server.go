package pipeline

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/pkg/tlsconf"
)

// Role is the job of a server.
type Role string

const (
	Relay    Role = "relay"    // passes blocks between a client without TLS and its one peer
	Leader   Role = "leader"   // stores blocks, and passes them to its peers
	Follower Role = "follower" // stores blocks
	Source   Role = "source"   // sends a file of blocks
)

// Peer is a server that another connects to.
type Peer struct{ Name, Addr string }

// Server is one process of the pipeline.
type Server struct {
	Role         Role
	Certs        tlsconf.Files
	Peers        []Peer
	Path         string // the file of a Source, or the folder for segments
	Compresses   bool   // a Leader compresses blocks
	Decompresses bool   // a Source sends no compressed blocks
}

// Serve returns when the listener fails. Each connection gets its own connections to the peers. report gets the error
// that ends one, which is also how a reader leaves.
func (s Server) Serve(ctx context.Context, listener net.Listener, report func(error)) error {
	certs, err := tlsconf.Load(s.Certs)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() { report(s.handle(ctx, certs, conn)) }()
	}
}

func (s Server) handle(ctx context.Context, certs *tlsconf.Source, conn net.Conn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// The first goroutine that fails closes all connections, which ends the others.
	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() { conn.Close() })
	var peers []io.ReadWriter
	for _, p := range s.Peers {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", p.Addr)
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { raw.Close() })
		peer, err := handshake(ctx, raw, tls.Client, certs.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, p.Name))
		if err != nil {
			return err
		}
		peers = append(peers, peer)
	}
	if s.Role == Relay {
		g.Go(func() error { return relay(conn, peers[0]) })
		g.Go(func() error { return relay(peers[0], conn) })
		return g.Wait()
	}
	caller, err := handshake(ctx, conn, tls.Server, certs.Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleClient, tlsconf.RoleStorage))
	if err != nil {
		return err
	}
	if s.Role == Source {
		return s.sendFile(caller)
	}
	s.startStore(ctx, g, caller, peers)
	return g.Wait()
}

func relay(to io.Writer, from io.Reader) (err error) {
	var b block
	for {
		b, err = readBlock(b, from)
		if err != nil {
			return err
		}
		if _, err := to.Write(b); err != nil {
			return err
		}
	}
}

func (s Server) sendFile(to io.Writer) error {
	file, err := os.Open(s.Path)
	if err != nil {
		return err
	}
	defer file.Close()
	var b, plain block
	for {
		b, err = readBlock(b, file)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := b.verify(); err != nil {
			return fmt.Errorf("%s: %w", s.Path, err)
		}
		sent := b
		if s.Decompresses && b.isCompressed() {
			plain, err = b.decompress(plain)
			if err != nil {
				return err
			}
			sent = plain
		}
		if _, err := to.Write(sent); err != nil {
			return err
		}
	}
}

// secure is a TLS connection that needs one system call for a block, and not one for each 16 KiB of it.
type secure struct {
	*tls.Conn
	out *bufio.Writer
}

func (s secure) Write(p []byte) (int, error) {
	n, err := s.Conn.Write(p)
	if err != nil {
		return n, err
	}
	return n, s.out.Flush()
}

// buffered is the connection below TLS.
type buffered struct {
	net.Conn
	in  io.Reader
	out io.Writer
}

func (b *buffered) Read(p []byte) (int, error)  { return b.in.Read(p) }
func (b *buffered) Write(p []byte) (int, error) { return b.out.Write(p) }

func handshake(ctx context.Context, raw net.Conn, side func(net.Conn, *tls.Config) *tls.Conn, conf *tls.Config) (secure, error) {
	below := &buffered{Conn: raw, in: bufio.NewReaderSize(raw, blockBytes), out: raw}
	conn := side(below, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		return secure{}, err
	}
	// Nothing would flush the handshake's messages, so the buffer comes only now.
	out := bufio.NewWriterSize(raw, 2*blockBytes)
	below.out = out
	return secure{conn, out}, nil
}
