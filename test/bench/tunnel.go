package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"os"

	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

const (
	tunnelCommand = "serve-tunnel" // the first argument with which this program runs as a tunnel
	tunnelBytes   = 256 << 10      // the most that one system call reads or writes
)

// startTunnel starts a process that does the least that any proxy has to do: it decrypts a node's bytes and passes them
// on. Its rate shows how close a proxy can come to a direct connection on this machine.
func (b *bench) startTunnel(c *cluster, node *harness.Node) route {
	addr := c.Host(tunnelHost) + ":8410"
	files := c.Cert("client")
	return through(b.start(c, tunnel, must(os.Executable()), tunnelCommand, addr, node.RPC, node.Name, files.CA, files.Cert, files.Key), addr)
}

// serveTunnel takes the arguments that startTunnel puts after tunnelCommand, and serves clients until it fails.
func serveTunnel(ctx context.Context, args []string) error {
	listen := args[0]
	nodeAddr := args[1]
	nodeName := args[2]
	certs, err := tlsconf.Load(tlsconf.Files{CA: args[3], Cert: args[4], Key: args[5]})
	if err != nil {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", listen)
	if err != nil {
		return err
	}
	for {
		client, err := listener.Accept()
		if err != nil {
			return err
		}
		node, err := new(net.Dialer).DialContext(ctx, "tcp", nodeAddr)
		if err != nil {
			return err
		}
		from := &gatheringConn{Conn: node, in: bufio.NewReaderSize(node, tunnelBytes), out: bufio.NewWriterSize(client, tunnelBytes)}
		secure := tls.Client(from, certs.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, nodeName))
		// When one direction ends, it closes its destination, which ends the other. The client reports any failure.
		go func() {
			defer secure.Close()
			_, _ = io.Copy(secure, client)
		}()
		go func() {
			defer client.Close()
			from.passOn(secure)
		}()
	}
}

// gatheringConn is the connection to a node, below TLS. It reads all bytes that have arrived with one system call, and
// writes their plaintext to the client with another.
type gatheringConn struct {
	net.Conn
	in  *bufio.Reader
	out *bufio.Writer // to the client
}

// Read sends the gathered plaintext before it waits for the node.
func (c *gatheringConn) Read(b []byte) (int, error) {
	if c.in.Buffered() == 0 {
		if err := c.out.Flush(); err != nil {
			return 0, err
		}
	}
	return c.in.Read(b)
}

// passOn copies plaintext from secure to the client until either fails.
func (c *gatheringConn) passOn(secure *tls.Conn) {
	record := make([]byte, 16<<10)
	for {
		n, err := secure.Read(record)
		if err != nil {
			return
		}
		if _, err := c.out.Write(record[:n]); err != nil {
			return
		}
	}
}
