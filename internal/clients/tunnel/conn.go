package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/client"
)

// chunkBytes is the most data in one request.
const chunkBytes = 32 << 10

// connectThroughEntry opens a tunnel. The connection outlasts ctx.
func (r Route) connectThroughEntry(ctx context.Context) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	entry, err := r.NewClient(r.Entry)
	if err != nil {
		return nil, err
	}
	streamCtx, endStream := context.WithCancel(context.Background())
	detach := context.AfterFunc(ctx, endStream)
	stream, err := open(streamCtx, entry, r.NodeID)
	// If ctx has ended meanwhile, the stream is being cancelled even though open has succeeded.
	if !detach() {
		err = ctx.Err()
	}
	if err != nil {
		endStream()
		_ = entry.Close() // only a second Close fails
		return nil, err
	}
	near, far := net.Pipe()
	c := &conn{Conn: near, entry: entry, endStream: endStream}
	c.copying.Go(func() { send(stream, far) })
	c.copying.Go(func() {
		defer far.Close()
		if err := receive(stream, far); !errors.Is(err, io.EOF) {
			c.broken = fmt.Errorf("the tunnel through %s has ended: %s", r.Entry, describe(err))
		}
	})
	return c, nil
}

// open returns a stream once the entry has connected to the node.
func open(ctx context.Context, entry *client.Client, nodeID string) (nodev1.Node_TunnelClient, error) {
	stream, err := nodev1.NewNodeClient(entry.Conn()).Tunnel(ctx)
	if err != nil {
		return nil, err
	}
	_ = stream.Send(&nodev1.TunnelRequest{NodeId: nodeID}) // Recv returns the cause of a failure
	_, err = stream.Recv()
	return stream, err
}

func send(stream nodev1.Node_TunnelClient, from io.Reader) {
	buf := make([]byte, chunkBytes)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		// gRPC may use a message after Send has returned, and the next read overwrites buf.
		if err := stream.Send(&nodev1.TunnelRequest{Data: slices.Clone(buf[:n])}); err != nil {
			return // receive gets the cause
		}
	}
}

func receive(stream nodev1.Node_TunnelClient, to io.Writer) error {
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		if _, err := to.Write(resp.GetData()); err != nil {
			return err
		}
	}
}

// conn is one end of a pipe, whose other end is copied to and from a stream. The pipe provides the deadlines.
type conn struct {
	net.Conn
	entry     *client.Client
	endStream context.CancelFunc
	copying   sync.WaitGroup
	broken    error // why the stream failed; set before the pipe's other end is closed
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) && c.broken != nil {
		return n, c.broken
	}
	return n, err
}

func (c *conn) Close() error {
	c.Conn.Close()
	c.endStream()
	c.copying.Wait()
	return c.entry.Close()
}
