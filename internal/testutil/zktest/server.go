// Package zktest is a ZooKeeper server on loopback, for tests. It knows the requests that package
// zk makes, ephemeral and sequential znodes, and watches. A session ends with its connection. No
// program links it.
package zktest

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/zkwiretest"
)

// Server is the server with all its znodes.
type Server struct {
	lis net.Listener

	mu       sync.Mutex
	nodes    map[string]*znode // by path; guarded by mu
	sessions map[*session]bool // the open connections; guarded by mu
	served   sync.WaitGroup
}

type znode struct {
	data     []byte
	owner    *session // set only for an ephemeral znode
	children int      // how many were ever made, for sequential names
	locked   bool     // no client may read it or remove its children
}

// session is a connection and its session.
type session struct {
	conn    net.Conn
	watches map[string]bool // paths; guarded by the server's mu
}

// New starts a Server that ends with the test.
func New(t testing.TB) *Server {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := &Server{lis: lis, nodes: map[string]*znode{"/": {}}, sessions: map[*session]bool{}}
	s.served.Go(s.accept)
	t.Cleanup(func() {
		_ = lis.Close()
		s.Cut()
		s.served.Wait()
	})
	return s
}

// Addr returns the host:port for clients.
func (s *Server) Addr() string { return s.lis.Addr().String() }

// Cut ends all connections and with them the sessions.
func (s *Server) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for v := range s.sessions {
		_ = v.conn.Close()
	}
}

// Set makes a znode and its parents.
func (s *Server) Set(name, data string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p := name; s.nodes[p] == nil; p = path.Dir(p) {
		s.nodes[p] = &znode{}
		defer s.fireWatches(p)
	}
	s.nodes[name].data = []byte(data)
}

// Lock forbids all clients to read a znode and to remove its children.
func (s *Server) Lock(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[name].locked = true
}

// Children returns the data of the children of a znode, by name.
func (s *Server) Children(name string) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := map[string]string{}
	for p, n := range s.nodes {
		if path.Dir(p) == name && p != name {
			found[path.Base(p)] = string(n.data)
		}
	}
	return found
}

func (s *Server) accept() {
	for {
		conn, err := s.lis.Accept()
		if err != nil {
			return
		}
		v := &session{conn: conn, watches: map[string]bool{}}
		s.mu.Lock()
		s.sessions[v] = true
		s.mu.Unlock()
		s.served.Go(func() { s.serve(v) })
	}
}

// serve responds to requests until the connection ends.
func (s *Server) serve(v *session) {
	defer s.disconnect(v)
	hello := zkwiretest.Read(v.conn)
	if len(hello) < 16 {
		return
	}
	timeout := hello[12:16]
	write(v.conn, []byte{0, 0, 0, 0}, timeout, []byte{0, 0, 0, 0, 0, 0, 0, 1}, encodeString(string(make([]byte, 16))), []byte{0})
	for {
		req := zkwiretest.Read(v.conn)
		if len(req) < 8 {
			return
		}
		op := int32(binary.BigEndian.Uint32(req[4:]))
		s.mu.Lock()
		code, body := s.do(v, op, req[8:])
		write(v.conn, req[:4], make([]byte, 8), encodeInt(code), body)
		s.mu.Unlock()
		if op == -11 {
			return
		}
	}
}

func (s *Server) disconnect(v *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = v.conn.Close()
	delete(s.sessions, v)
	s.endSession(v)
}

// endSession removes the ephemeral znodes of v. The caller holds mu.
func (s *Server) endSession(v *session) {
	for p, n := range s.nodes {
		if n.owner == v {
			s.remove(p)
		}
	}
}

const noNode, noAuth, nodeExists = -101, -102, -110

// do carries out one request. The caller holds mu.
func (s *Server) do(v *session, op int32, body []byte) (code int32, response []byte) {
	if op == -11 {
		s.endSession(v) // before the response, as ZooKeeper does
	}
	if op == 11 || op == 100 || op == -11 {
		return 0, nil
	}
	name, rest := decodeString(body)
	n := s.nodes[name]
	switch op {
	case 1:
		data, rest := decodeString(rest)
		parent := s.nodes[path.Dir(name)]
		switch {
		case parent == nil:
			return noNode, nil
		case n != nil:
			return nodeExists, nil
		}
		made := &znode{data: []byte(data)}
		if flags := rest[len(rest)-1]; flags&2 != 0 {
			name += fmt.Sprintf("%010d", parent.children)
			made.owner = v
		}
		parent.children++
		s.nodes[name] = made
		s.fireWatches(name)
		return 0, encodeString(name)
	case 2:
		switch {
		case n == nil:
			return noNode, nil
		case s.nodes[path.Dir(name)].locked:
			return noAuth, nil
		}
		s.remove(name)
		return 0, nil
	case 3:
		v.watches[name] = true
	case 8:
		v.watches[name] = v.watches[name] || n != nil
	}
	switch {
	case n == nil:
		return noNode, nil
	case n.locked && (op == 4 || op == 8):
		return noAuth, nil
	case op == 4:
		return 0, encodeString(string(n.data))
	case op == 8:
		var names []string
		for _, p := range slices.Sorted(maps.Keys(s.nodes)) {
			if path.Dir(p) == name && p != name {
				names = append(names, string(encodeString(path.Base(p))))
			}
		}
		return 0, append(encodeInt(int32(len(names))), strings.Join(names, "")...)
	}
	return 0, make([]byte, 68)
}

func (s *Server) remove(name string) {
	delete(s.nodes, name)
	s.fireWatches(name)
}

// fireWatches notifies the connections that watch a znode or its parent.
func (s *Server) fireWatches(name string) {
	for _, p := range []string{name, path.Dir(name)} {
		for v := range s.sessions {
			if v.watches[p] {
				delete(v.watches, p)
				write(v.conn, encodeInt(-1), make([]byte, 12), encodeInt(4), encodeInt(3), encodeString(p))
			}
		}
	}
}

// write ignores errors: the next read fails as well.
func write(w io.Writer, parts ...[]byte) {
	body := slices.Concat(parts...)
	_, _ = w.Write(append(encodeInt(int32(len(body))), body...))
}

func encodeInt(n int32) []byte     { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
func encodeString(s string) []byte { return append(encodeInt(int32(len(s))), s...) }
func decodeString(b []byte) (string, []byte) {
	n := binary.BigEndian.Uint32(b)
	return string(b[4 : 4+n]), b[4+n:]
}
