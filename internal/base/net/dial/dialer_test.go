package dial_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/dial"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

// fakeNetwork is a network and its nameservers, in a synctest bubble.
type fakeNetwork struct {
	*dial.Names
	reg      *prometheus.Registry
	onAccept func() // runs before connect returns a connection; may be nil

	mu          sync.Mutex
	names       map[string][]string // host → addresses
	lookupDelay time.Duration       // the duration of a lookup
	lookups     int
	up          map[string]bool // by address: true accepts, false refuses, and a missing address is silent
	dialled     []string
	open        int // connections
}

func newFakeNetwork(t *testing.T) *fakeNetwork {
	w := &fakeNetwork{reg: prometheus.NewRegistry(), names: map[string][]string{}, up: map[string]bool{}}
	var err error
	w.Names, err = dial.New(dial.Config{Resolver: w, Connect: w.connect, Registerer: w.reg})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, w.Close()) })
	return w
}

func (w *fakeNetwork) LookupNetIP(ctx context.Context, _, host string) (addrs []netip.Addr, err error) {
	w.mu.Lock()
	w.lookups++
	lookupDelay := w.lookupDelay
	w.mu.Unlock()
	if err := pause(ctx, lookupDelay); err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.names[host] {
		addrs = append(addrs, netip.MustParseAddr(a))
	}
	if addrs == nil {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return addrs, nil
}

func (w *fakeNetwork) connect(ctx context.Context, _, address string) (net.Conn, error) {
	w.mu.Lock()
	w.dialled = append(w.dialled, address)
	accepts, known := w.up[address]
	w.mu.Unlock()
	switch {
	case !known:
		<-ctx.Done()
		return nil, context.Cause(ctx)
	case !accepts:
		return nil, errRefused
	}
	ours, theirs := net.Pipe()
	_ = theirs.Close()
	w.set(func() { w.open++ })
	if w.onAccept != nil {
		w.onAccept()
	}
	return &fakeConn{Conn: ours, w: w, address: address}, nil
}

var errRefused = errors.New("connection refused")

func pause(ctx context.Context, d time.Duration) error {
	if d == 0 {
		return nil
	}
	return wait.Sleep(ctx, d)
}

type fakeConn struct {
	net.Conn
	w       *fakeNetwork
	address string
	once    sync.Once
}

func (p *fakeConn) Close() error {
	p.once.Do(func() { p.w.set(func() { p.w.open-- }) })
	return p.Conn.Close()
}

func (w *fakeNetwork) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// timedDial dials with the timeout of a Raft connection. It returns the address that it connected to, and how long that
// took.
func (w *fakeNetwork) timedDial(t *testing.T, address string) (string, time.Duration, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	began := time.Now()
	conn, err := w.DialContext(ctx, "tcp", address)
	if err != nil {
		return "", time.Since(began), err
	}
	require.NoError(t, conn.Close())
	return conn.(*fakeConn).address, time.Since(began), nil
}

func TestADialDoesNotWaitForNameservers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["node2"], w.up["10.0.0.2:8400"] = []string{"10.0.0.2"}, true
		_, took, err := w.timedDial(t, "node2:8400")
		require.NoError(t, err)
		require.Zero(t, took)

		w.set(func() { w.lookupDelay = time.Hour })
		for i := range 250 { // lookups are given up meanwhile, and begun again
			reached, took, err := w.timedDial(t, "node2:8400")
			require.NoError(t, err)
			require.Equal(t, "10.0.0.2:8400", reached)
			require.LessOrEqual(t, took, 50*time.Millisecond)
			if i == 1 {
				require.Zero(t, took, "a dial does not wait for a lookup that is already late")
			}
			require.NoError(t, pause(t.Context(), 400*time.Millisecond))
		}
		require.InDelta(t, 5, w.lookups, 1)
		require.EqualValues(t, 250, testutil.Metric(t, w.reg, "logd_names_remembered_total"))
		require.EqualValues(t, w.lookups-2, testutil.Metric(t, w.reg, "logd_names_lookup_failures_total"))

		w.set(func() { w.lookupDelay, w.names = 0, nil })
		require.NoError(t, pause(t.Context(), time.Minute))
		reached, took, err := w.timedDial(t, "node2:8400")
		require.NoError(t, err, "the address of a deleted name is remembered too")
		require.Equal(t, "10.0.0.2:8400", reached)
		require.Zero(t, took)
	})
}

// With a silent nameserver and several search domains the first lookup takes longer than
// any dial may. Later dials have its response.
func TestALookupOutlivesTheDialThatBeganIt(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["node2"], w.up["10.0.0.2:8400"], w.lookupDelay = []string{"10.0.0.2"}, true, 15*time.Second
		began := time.Now()
		for {
			_, took, err := w.timedDial(t, "node2:8400")
			if err == nil {
				break
			}
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, "node2:8400: lookup node2: no nameserver has responded yet")
			require.Equal(t, 2*time.Second, took)
		}
		require.Equal(t, 15*time.Second, time.Since(began))
		require.Equal(t, 1, w.lookups)
	})
}

func TestAHostThatMovedIsFound(t *testing.T) {
	for _, old := range []string{"refuses", "is silent", "is another host"} {
		for _, lookupDelay := range []time.Duration{0, 20 * time.Millisecond, time.Second} {
			t.Run(fmt.Sprintf("the old address %s, and a lookup takes %s", old, lookupDelay), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					w := newFakeNetwork(t)
					w.names["node2"], w.up["10.0.0.2:8400"] = []string{"10.0.0.2"}, true
					_, _, err := w.timedDial(t, "node2:8400")
					require.NoError(t, err)

					w.set(func() {
						w.names["node2"], w.up["10.0.0.3:8400"], w.lookupDelay = []string{"10.0.0.3"}, true, lookupDelay
						switch old {
						case "refuses":
							w.up["10.0.0.2:8400"] = false
						case "is silent":
							delete(w.up, "10.0.0.2:8400")
						}
					})
					began := time.Now()
					for reached := ""; reached != "10.0.0.3:8400"; { // dial again after reaching another host, as after a failed handshake
						reached, _, _ = w.timedDial(t, "node2:8400")
						require.NoError(t, pause(t.Context(), 10*time.Millisecond))
					}
					require.LessOrEqual(t, time.Since(began), lookupDelay+100*time.Millisecond)
				})
			})
		}
	}
}

func TestSilentAddressesAreTriedConcurrentlyWithOthers(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["log"] = []string{"fd00::1", "fd00::2", "10.0.0.1", "10.0.0.2", "10.0.0.3"}
		w.up["10.0.0.2:8400"], w.up["10.0.0.1:8400"] = true, false
		reached, took, err := w.timedDial(t, "log:8400")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.2:8400", reached)
		require.Equal(t, []string{"[fd00::1]:8400", "10.0.0.1:8400", "[fd00::2]:8400", "10.0.0.2:8400"}, w.dialled)
		require.Equal(t, 500*time.Millisecond, took)

		w.set(func() {
			w.up = map[string]bool{"[fd00::1]:8400": false, "[fd00::2]:8400": false, "10.0.0.1:8400": false, "10.0.0.2:8400": false, "10.0.0.3:8400": false}
		})
		_, took, err = w.timedDial(t, "log:8400")
		require.ErrorIs(t, err, errRefused)
		require.Zero(t, took, "the dial fails at once")
	})
}

func TestTheLoserOfTwoConnectionsIsClosed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["log"] = []string{"10.0.0.1", "10.0.0.2"}
		w.up["10.0.0.1:8400"], w.up["10.0.0.2:8400"] = true, true
		var both sync.WaitGroup
		both.Add(2)
		w.onAccept = func() { both.Done(); both.Wait() }
		conn, err := w.DialContext(t.Context(), "tcp", "log:8400")
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, 1, w.open)
		require.NoError(t, conn.Close())
		require.Zero(t, w.open, "the open connection was the one that the dial returned")
	})
}

func TestDialsShareALookup(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["node2"], w.up["10.0.0.2:8400"], w.lookupDelay = []string{"10.0.0.2"}, true, time.Second
		var dials sync.WaitGroup
		for range 100 {
			dials.Go(func() {
				_, _, err := w.timedDial(t, "node2:8400")
				if err != nil {
					t.Error(err)
				}
			})
		}
		dials.Wait()
		require.Equal(t, 1, w.lookups)
	})
}

// A node hears of the others by gossip, and has connected to none of them when the leader
// dies.
func TestAHintStandsInForALookup(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.lookupDelay = time.Hour
		w.up["10.0.0.2:8400"], w.up["10.0.0.3:8400"] = true, true
		w.Hint("node2", netip.MustParseAddr("::ffff:10.0.0.2"))
		reached, took, err := w.timedDial(t, "node2:8400")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.2:8400", reached)
		require.Equal(t, 50*time.Millisecond, took)

		w.Hint("node2", netip.MustParseAddr("10.0.0.3")) // it moved
		reached, _, err = w.timedDial(t, "node2:8400")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.3:8400", reached)

		// The result of a lookup takes precedence, but the hint is kept.
		w.set(func() { w.lookupDelay, w.names["node2"], w.up["10.0.0.4:8400"] = 0, []string{"10.0.0.4"}, true })
		require.NoError(t, pause(t.Context(), time.Minute))
		reached, _, err = w.timedDial(t, "node2:8400")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.4:8400", reached)
		w.set(func() { w.up["10.0.0.4:8400"] = false })
		reached, _, err = w.timedDial(t, "node2:8400")
		require.NoError(t, err)
		require.Equal(t, "10.0.0.3:8400", reached)
	})
}

func TestTheNamesUsedLastAreRemembered(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.up["10.0.0.1:8400"] = true
		for i := range 1000 {
			w.set(func() { w.names[fmt.Sprint("host", i)] = []string{"10.0.0.1"} })
			_, err := w.Names.LookupNetIP(t.Context(), fmt.Sprint("host", i))
			require.NoError(t, err)
		}
		w.set(func() { w.names = nil })
		for i := 999; i > 999-256; i-- {
			_, err := w.Names.LookupNetIP(t.Context(), fmt.Sprint("host", i))
			require.NoError(t, err)
		}
		_, err := w.Names.LookupNetIP(t.Context(), "host0")
		require.ErrorContains(t, err, "no such host")
	})
}

func TestAnAddressWithoutAHostNameIsNotLookedUp(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		for _, address := range []string{"10.0.0.1:8400", "[::1]:8400", "[fe80::1%eth0]:8400", ":8400"} {
			w.set(func() { w.up[address] = true })
			reached, took, err := w.timedDial(t, address)
			require.NoError(t, err)
			require.Equal(t, address, reached)
			require.Zero(t, took)
		}
		require.Zero(t, w.lookups)
	})
}

func TestCloseEndsDials(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := newFakeNetwork(t)
		w.names["silent"] = []string{"10.0.0.1"}
		ended := make(chan error, 2)
		for _, address := range []string{"silent:8400", "nameless:8400"} {
			go func() {
				_, err := w.DialContext(t.Context(), "tcp", address)
				ended <- err
			}()
			synctest.Wait()
			w.set(func() { w.lookupDelay = time.Hour })
		}
		require.NoError(t, w.Close())
		for range 2 {
			require.ErrorIs(t, <-ended, dial.ErrClosed)
		}
		_, err := w.DialContext(t.Context(), "tcp", "silent:8400")
		require.ErrorIs(t, err, dial.ErrClosed)
	})
}
