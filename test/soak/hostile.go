package main

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"golang.org/x/net/http2"

	"github.com/logd-io/logd/internal/testutil/http2test"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// startHostile starts a hostile client. The answers that it gets are ignored.
func (s *soak) startHostile(spawn func(string, func(ctx, load context.Context) error)) {
	spawn("hostile client", func(_, load context.Context) error {
		for load.Err() == nil {
			attack := attacks[rand.IntN(len(attacks))]
			attack(load, s.proxy.Addr)
			s.counts.hostile.Add(1)
			harness.Sleep(load, rand.N(4*time.Second))
		}
		return nil
	})
}

var attacks = []func(ctx context.Context, addr string){
	// Many connections that send nothing, or only a part of the preface.
	func(ctx context.Context, addr string) {
		for i := range 200 {
			if c := connect(ctx, addr); c != nil {
				defer c.Close()
				_, _ = c.Write([]byte(http2.ClientPreface)[:i%len(http2.ClientPreface)])
			}
		}
		harness.Sleep(ctx, 2*time.Second)
	},
	// Nonsense, before the preface and after it.
	func(ctx context.Context, addr string) {
		for _, prefix := range []string{"", http2.ClientPreface} {
			if c := connect(ctx, addr); c != nil {
				_, _ = c.Write([]byte(prefix + strings.Repeat("\x00\xffGET / HTTP/1.1\r\n", 4096)))
				_, _ = io.Copy(io.Discard, c)
				_ = c.Close()
			}
		}
	},
	// Calls that are reset at once.
	afterPreface(func(ctx context.Context, f *http2.Framer, c net.Conn) {
		for i := range uint32(2000) {
			if sendRequest(f, 2*i+1, 0) != nil || f.WriteRSTStream(2*i+1, http2.ErrCodeCancel) != nil {
				return
			}
		}
	}),
	// More streams than the limit allows, none of which is read.
	afterPreface(func(ctx context.Context, f *http2.Framer, c net.Conn) {
		for i := range uint32(1500) {
			if sendRequest(f, 2*i+1, 0) != nil {
				return
			}
		}
		harness.Sleep(ctx, 3*time.Second)
	}),
	// Headers beyond the limit, and a flood of pings.
	afterPreface(func(ctx context.Context, f *http2.Framer, c net.Conn) {
		for i := range uint32(20) {
			if sendRequest(f, 2*i+1, 60<<10) != nil {
				return
			}
		}
		for i := 0; i < 10_000 && f.WritePing(false, [8]byte{}) == nil && ctx.Err() == nil; i++ {
		}
	}),
	// A message that never ends.
	afterPreface(func(ctx context.Context, f *http2.Framer, c net.Conn) {
		if sendHeaders(f, 1, 0) == nil {
			_ = f.WriteData(1, false, []byte{0, 0, 15, 0, 0, 'x'})
			harness.Sleep(ctx, 2*time.Second)
		}
	}),
}

func connect(ctx context.Context, addr string) net.Conn {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil
	}
	_ = c.SetDeadline(time.Now().Add(15 * time.Second))
	return c
}

// afterPreface returns an attack that begins after the HTTP/2 preface. It reads and discards all answers.
func afterPreface(attack func(context.Context, *http2.Framer, net.Conn)) func(context.Context, string) {
	return func(ctx context.Context, addr string) {
		c := connect(ctx, addr)
		if c == nil {
			return
		}
		read := make(chan struct{})
		go func() { // joined below
			defer close(read)
			_, _ = io.Copy(io.Discard, c)
		}()
		defer func() { _ = c.Close(); <-read }()
		f := http2.NewFramer(c, c)
		if _, err := c.Write([]byte(http2.ClientPreface)); err == nil && f.WriteSettings() == nil {
			attack(ctx, f, c)
		}
	}
}

// sendHeaders sends the headers of a ConsumeStream, padded with the given number of extra bytes.
func sendHeaders(f *http2.Framer, id uint32, extra int) error {
	return http2test.WriteBlock(f, id, http2test.Headers(logv1.Log_ConsumeStream_FullMethodName, "x-more", strings.Repeat("x", extra)))
}

// sendRequest sends a complete request for a ConsumeStream from offset 0.
func sendRequest(f *http2.Framer, id uint32, extra int) error {
	if err := sendHeaders(f, id, extra); err != nil {
		return err
	}
	return f.WriteData(id, true, make([]byte, 5))
}
