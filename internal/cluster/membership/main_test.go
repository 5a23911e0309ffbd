package membership_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

// timeout ends a test on a machine that hangs. Nothing here takes nearly as long.
const timeout = time.Minute

var key = []byte("0123456789abcdef0123456789abcdef")

const anyPort = "127.0.0.1:0"

func config(id string, role membership.Role) membership.Config {
	return membership.Config{ID: id, Role: role, BindAddr: anyPort, Label: "test", Key: key}
}

// testMember is a Gossip whose Run method runs until the test calls stop.
type testMember struct {
	*membership.Gossip
	ended chan error // Run's result, sent once
	stop  func() error
}

// start runs a member. For anyPort, it chooses a port of the test's own, so that a member can bind it again later.
func start(t *testing.T, cfg membership.Config) *testMember {
	t.Helper()
	if cfg.BindAddr == anyPort {
		cfg.BindAddr = testutil.UnusedAddr(t)
	}
	g, err := membership.Open(cfg)
	require.NoError(t, err)
	return run(t, g)
}

func run(t *testing.T, g *membership.Gossip) *testMember {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &testMember{Gossip: g, ended: make(chan error, 1)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.ended <- g.Run(ctx)
	}()
	r.stop = func() error {
		cancel()
		<-done
		return g.Close()
	}
	t.Cleanup(func() { require.NoError(t, r.stop()) })
	return r
}

// id returns the member's id from its own list of members.
func (r *testMember) id(t *testing.T) string {
	t.Helper()
	for _, m := range r.Members() {
		if m.GossipAddr == r.Addr() {
			return m.ID
		}
	}
	t.Fatalf("%s is not among its members", r.Addr())
	return ""
}

// awaitMembers waits until g lists exactly the members, as id:state, in that order.
func awaitMembers(t *testing.T, g *testMember, want ...string) {
	t.Helper()
	testutil.EventuallyOn(t, timeout, g.Changes, func() error {
		var got []string
		for _, m := range g.Members() {
			got = append(got, m.ID+":"+m.State.String())
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("%v, want %v", got, want)
		}
		return nil
	})
}

// awaitAliveAt waits until g lists the member as alive at an address with that prefix.
func awaitAliveAt(t *testing.T, g *testMember, id, prefix string) {
	t.Helper()
	testutil.EventuallyOn(t, timeout, g.Changes, func() error {
		if m := find(g, id); m.State != membership.Alive || !strings.HasPrefix(m.GossipAddr, prefix) {
			return fmt.Errorf("%s is %s at %s, not alive at %s", id, m.State, m.GossipAddr, prefix)
		}
		return nil
	})
}

func find(g *testMember, id string) membership.Member {
	for _, m := range g.Members() {
		if m.ID == id {
			return m
		}
	}
	return membership.Member{}
}

func snapshot(t *testing.T) string { return filepath.Join(t.TempDir(), "serf.snapshot") }
