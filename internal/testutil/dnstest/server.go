// Package dnstest is a DNS server on loopback whose responses are set by a test. No program links
// it.
package dnstest

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/dns/dnsmessage"
)

// SRV is an SRV record.
type SRV struct {
	Host string // absolute: it ends in a dot
	Port uint16
}

// Server responds over UDP. A name without a record does not exist.
type Server struct {
	conn net.PacketConn

	mu             sync.Mutex
	addrs          map[string][]netip.Addr // by absolute name; guarded by mu
	srv            map[string][]SRV        // by absolute name; guarded by mu
	fail           bool                    // guarded by mu
	mute           bool                    // guarded by mu
	lossy          bool                    // guarded by mu
	responded      int                     // guarded by mu
	questionCounts map[string]int          // how often each question came; guarded by mu
}

// New starts a Server that ends with the test.
func New(t testing.TB) *Server {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	require.NoError(t, err)
	s := &Server{conn: conn, addrs: map[string][]netip.Addr{}, srv: map[string][]SRV{}, questionCounts: map[string]int{}}
	done := make(chan struct{})
	go func() { defer close(done); s.serve() }()
	t.Cleanup(func() { _ = conn.Close(); <-done })
	return s
}

// Resolver returns a pure-Go resolver that asks only this server.
func (s *Server) Resolver() *net.Resolver {
	return &net.Resolver{PreferGo: true, Dial: s.Dial}
}

// Dial connects to the server, whichever name server is asked for.
func (s *Server) Dial(ctx context.Context, _, _ string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "udp", s.conn.LocalAddr().String())
}

// Set replaces the addresses of a name, which must end in a dot. A name without addresses does not exist.
func (s *Server) Set(name string, addrs ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.addrs, name)
	for _, a := range addrs {
		s.addrs[name] = append(s.addrs[name], netip.MustParseAddr(a))
	}
}

// SetSRV replaces the SRV records of a name, which must end in a dot.
func (s *Server) SetSRV(name string, records ...SRV) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.srv[name] = records
}

// Fail makes the server respond with SERVFAIL, or normally again.
func (s *Server) Fail(fail bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fail = fail
}

// Mute makes the server ignore all questions, or respond again.
func (s *Server) Mute(mute bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mute = mute
}

// Lose makes the server respond to a question only when it is repeated, as if the first of two name
// servers were gone. With false, it responds to every question again.
func (s *Server) Lose(lose bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lossy = lose
	clear(s.questionCounts)
}

// Asked returns how many questions the server has responded to.
func (s *Server) Asked() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.responded
}

func (s *Server) serve() {
	buf := make([]byte, 4096)
	for {
		n, from, err := s.conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buf[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		if s.hasToIgnore(m.Questions[0]) {
			continue
		}
		response := s.response(m)
		if packed, err := response.Pack(); err == nil {
			_, _ = s.conn.WriteTo(packed, from)
		}
	}
}

// hasToIgnore counts q, and reports whether the server must leave it without a response.
func (s *Server) hasToIgnore(q dnsmessage.Question) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.questionCounts[q.GoString()]++
	return s.mute || s.lossy && s.questionCounts[q.GoString()]%2 == 1
}

func (s *Server) response(m dnsmessage.Message) dnsmessage.Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.responded++
	q := m.Questions[0]
	m.Response = true
	m.Authoritative = true
	m.RecursionAvailable = true
	m.Additionals = nil
	name := strings.ToLower(q.Name.String())
	head := dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class, TTL: 1}
	add := func(b dnsmessage.ResourceBody) {
		m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: b})
	}
	switch {
	case s.fail:
		m.RCode = dnsmessage.RCodeServerFailure
		return m
	case len(s.addrs[name]) == 0 && len(s.srv[name]) == 0:
		m.RCode = dnsmessage.RCodeNameError
		return m
	}
	for _, a := range s.addrs[name] {
		switch {
		case q.Type == dnsmessage.TypeA && a.Is4():
			add(&dnsmessage.AResource{A: a.As4()})
		case q.Type == dnsmessage.TypeAAAA && a.Is6():
			add(&dnsmessage.AAAAResource{AAAA: a.As16()})
		}
	}
	for _, r := range s.srv[name] {
		if target, err := dnsmessage.NewName(r.Host); err == nil && q.Type == dnsmessage.TypeSRV {
			add(&dnsmessage.SRVResource{Port: r.Port, Target: target})
		}
	}
	return m
}
