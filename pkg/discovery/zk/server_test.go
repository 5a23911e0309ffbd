package zk_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/discoverytest"
	"github.com/logd-io/logd/internal/testutil/zktest"
	"github.com/logd-io/logd/pkg/discovery"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

// The source also passes the suite over a real connection, not only over a fake session.
func TestConformanceOverAConnection(t *testing.T) {
	s := zktest.New(t)
	s.Set("/a/b/member_0000000000", zktest.MemberJSON(t, "n1:8400"))
	discoverytest.Suite{
		New: func(t *testing.T) discovery.Source {
			src, err := zk.New(zk.Config{Servers: []string{s.Addr()}, Path: "/a/b"}, zk.Options{})
			require.NoError(t, err)
			return src
		},
		First: []discovery.Node{{RPCAddr: "n1:8400"}},
	}.Run(t)
}

func TestMembersComeAndGo(t *testing.T) {
	s := zktest.New(t)
	cfg := zk.Config{Servers: []string{s.Addr()}, Path: "/a/b", User: "u", Password: "p"}
	src, err := zk.New(cfg, zk.Options{})
	require.NoError(t, err)
	receive := discoverytest.Follow(t, src, bound)
	next := func(addrs ...string) {
		t.Helper()
		var want []discovery.Node
		for _, a := range addrs {
			want = append(want, discovery.Node{RPCAddr: a})
		}
		require.Equal(t, want, receive())
	}
	connect := func() *zk.Conn {
		c, err := dial(t, cfg)
		require.NoError(t, err)
		return c
	}

	one, two := connect(), connect()
	name, err := one.Add(t.Context(), "/a/b", zk.MemberPrefix, []byte(zktest.MemberJSON(t, "n1:8400")))
	require.NoError(t, err)
	require.Equal(t, "/a/b/member_0000000000", name)
	next("n1:8400")
	exists, gone, err := one.Exists(t.Context(), name)
	require.NoError(t, err)
	require.True(t, exists)
	second, err := two.Add(t.Context(), "/a/b", zk.MemberPrefix, []byte(zktest.MemberJSON(t, "n2:8400")))
	require.NoError(t, err)
	next("n1:8400", "n2:8400")
	require.NoError(t, two.Remove(t.Context(), name))
	require.NoError(t, two.Remove(t.Context(), name), "removing a missing znode succeeds")
	<-gone
	next("n2:8400")
	s.Set("/a/b/member_0000000009", zktest.MemberJSON(t, "n3:8400"))
	next("n2:8400", "n3:8400")
	require.NoError(t, two.Close())
	next("n3:8400")
	_, err = one.Get(t.Context(), second)
	require.ErrorIs(t, err, zk.ErrNoNode)

	// All connections are lost; the source makes another, and watches anew.
	s.Cut()
	<-one.Lost()
	s.Set("/a/b/member_0000000010", zktest.MemberJSON(t, "n4:8400"))
	next("n3:8400", "n4:8400")
	require.NoError(t, one.Close())
}

// If an ACL forbids reading one member, the source still reads the others.
func TestAMemberThatMayNotBeRead(t *testing.T) {
	s := zktest.New(t)
	s.Set("/a/b/member_0000000000", zktest.MemberJSON(t, "n0:8400"))
	s.Set("/a/b/member_0000000001", zktest.MemberJSON(t, "n1:8400"))
	s.Lock("/a/b/member_0000000000")
	src, err := zk.New(zk.Config{Servers: []string{s.Addr()}, Path: "/a/b"}, zk.Options{})
	require.NoError(t, err)
	next := discoverytest.Follow(t, src, bound)
	require.Equal(t, []discovery.Node{{RPCAddr: "n1:8400"}}, next())
}
