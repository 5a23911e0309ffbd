package zk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/discoverytest"
	"github.com/logd-io/logd/pkg/discovery"
)

const serversetPath = "/discovery/test/logd"

// fakeZooKeeper holds the children of the watched path; a nil map means that the path does not exist.
type fakeZooKeeper struct {
	mu       sync.Mutex
	children map[string]string
	changed  chan struct{}
	lost     chan struct{} // shared by the current sessions
	dialErr  error         // the error of a dial
	readErr  error         // the error of a read
	dialled  int
	reads    int
	open     int // sessions
}

func newFakeZooKeeper(children map[string]string) *fakeZooKeeper {
	return &fakeZooKeeper{children: children, changed: make(chan struct{}), lost: make(chan struct{})}
}

func (z *fakeZooKeeper) dial(context.Context) (session, error) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.dialled++
	if z.dialErr != nil {
		return nil, z.dialErr
	}
	z.open++
	return &fakeSession{z, z.lost}, nil
}

func (z *fakeZooKeeper) dials() (n int) {
	z.do(func() { n = z.dialled })
	return n
}

func (z *fakeZooKeeper) do(f func()) {
	z.mu.Lock()
	defer z.mu.Unlock()
	f()
}

// set changes the children and fires the watches.
func (z *fakeZooKeeper) set(children map[string]string) {
	z.do(func() {
		z.children = maps.Clone(children)
		close(z.changed)
		z.changed = make(chan struct{})
	})
}

// expire ends all sessions. Their watches never fire.
func (z *fakeZooKeeper) expire() {
	z.do(func() {
		close(z.lost)
		z.lost, z.changed = make(chan struct{}), make(chan struct{})
	})
}

type fakeSession struct {
	*fakeZooKeeper
	sessionLost chan struct{}
}

func (v *fakeSession) Children(_ context.Context, path string, f func(string)) (<-chan struct{}, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.reads++
	switch {
	case path != serversetPath:
		return nil, fmt.Errorf("asked for %s", path)
	case v.readErr != nil:
		return nil, v.readErr
	case v.children == nil:
		return v.changed, ErrNoNode
	}
	for name := range v.children {
		f(name)
	}
	return v.changed, nil
}

func (v *fakeSession) Get(_ context.Context, path string) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	data, ok := v.children[strings.TrimPrefix(path, serversetPath+"/")]
	switch {
	case !ok:
		return nil, ErrNoNode
	case data == "huge":
		return nil, ErrTooLarge
	case data == "gone":
		return nil, ErrNoNode
	case data == "secret":
		return nil, &ServerError{Code: -102}
	case data == "expired":
		return nil, &ServerError{Code: -112}
	}
	return []byte(data), nil
}

func (v *fakeSession) Lost() <-chan struct{} { return v.sessionLost }
func (v *fakeSession) Err() error            { return ErrLost }
func (v *fakeSession) Close() error          { v.do(func() { v.open-- }); return nil }

func member(host string) string {
	return fmt.Sprintf(`{"serviceEndpoint":{"host":%q,"port":8400},"additionalEndpoints":{},"status":"ALIVE"}`, host)
}

func set(hosts ...string) (nodes []discovery.Node) {
	for _, h := range hosts {
		nodes = append(nodes, discovery.Node{RPCAddr: h + ":8400"})
	}
	return nodes
}

func TestConformance(t *testing.T) {
	discoverytest.Suite{
		New: func(*testing.T) discovery.Source {
			z := newFakeZooKeeper(map[string]string{"member_0000000001": member("b"), "member_0000000000": member("a"), "member_0000000002": member("b")})
			return newSource(serversetPath, Options{}, z.dial)
		},
		First: set("a", "b"),
	}.Run(t)
}

// follow runs a source in a synctest bubble. The returned function waits for the next set of nodes, and returns nil if
// none comes within ten minutes.
func follow(t *testing.T, z *fakeZooKeeper, opt Options) (next func() []discovery.Node) {
	t.Cleanup(func() { require.Zero(t, z.open, "sessions that were not closed") }) // runs after the source has ended
	return discoverytest.Follow(t, newSource(serversetPath, opt, z.dial), 10*time.Minute)
}

func TestOnlyLiveMembersCount(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var log testutil.Log
		z := newFakeZooKeeper(map[string]string{
			"member_0000000000": member("a"),
			"member_0000000001": `{"serviceEndpoint":{"host":"::1","port":9},"additionalEndpoints":{"admin":{"host":"b","port":8402}},"status":"ALIVE","shard":3,"metadata":{"x":"y"}}`,
			"member_0000000002": `{"serviceEndpoint":{"host":"dead","port":8400},"status":"DEAD"}`,
			"member_0000000003": `{"serviceEndpoint":{"host":"mute","port":8400}}`,
			"member_0000000004": `not JSON`,
			"member_0000000005": `{"serviceEndpoint":{"host":"","port":8400},"status":"ALIVE"}`,
			"member_0000000006": `{"serviceEndpoint":{"host":"a","port":0},"status":"ALIVE"}`,
			"member_0000000007": "huge",
			"member_0000000008": "gone",
			"member_0000000009": `{"serviceEndpoint":{"host":"a b","port":8400},"status":"ALIVE"}`,
			"member_0000000010": `{"serviceEndpoint":{"host":"` + strings.Repeat("a", maxMemberBytes) + `","port":8400},"status":"ALIVE"}`,
			"member_0000000011": "secret",
			"vector_0000000011": member("vector"),
			"lock":              member("lock"),
		})
		next := follow(t, z, Options{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
		require.Equal(t, []discovery.Node{{RPCAddr: "[::1]:9"}, {RPCAddr: "a:8400"}}, next())
		require.Nil(t, next(), "nothing has changed")
		require.Equal(t, 7, strings.Count(log.String(), "is skipped"), "each skipped member is logged once:\n%s", log.String())

		// A member that is repaired and then breaks again is logged again.
		z.set(map[string]string{"member_0000000000": member("a"), "member_0000000004": member("b")})
		require.Equal(t, set("a", "b"), next())
		z.set(map[string]string{"member_0000000000": member("a"), "member_0000000004": "{}"})
		require.Equal(t, set("a"), next())
		require.Equal(t, 8, strings.Count(log.String(), "is skipped"), "%s", log.String())
	})
}

func TestThePathIsWaitedFor(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		z := newFakeZooKeeper(nil)
		next := follow(t, z, Options{Failed: func() { t.Error("a missing or empty path was counted as a failure") }})
		require.Nil(t, next())
		z.set(map[string]string{})
		require.Nil(t, next())
		z.set(map[string]string{"member_0000000000": member("a")})
		require.Equal(t, set("a"), next())
		require.Equal(t, 1, z.dials())
	})
}

func TestTheLastGoodSetStays(t *testing.T) {
	tests := map[string]struct{ fail, restore func(z *fakeZooKeeper) }{
		"no member is left":       {func(z *fakeZooKeeper) { z.set(map[string]string{}) }, func(*fakeZooKeeper) {}},
		"the path is gone":        {func(z *fakeZooKeeper) { z.set(nil) }, func(*fakeZooKeeper) {}},
		"all members are invalid": {func(z *fakeZooKeeper) { z.set(map[string]string{"member_0000000000": "x", "member_0000000001": "y"}) }, func(*fakeZooKeeper) {}},
		"the session expired":     {func(z *fakeZooKeeper) { z.expire() }, func(*fakeZooKeeper) {}},
		"a read finds the session expired": {
			func(z *fakeZooKeeper) {
				z.set(map[string]string{"member_0000000000": member("a"), "member_0000000001": "expired"})
			},
			func(*fakeZooKeeper) {},
		},
		"ZooKeeper is unreachable": {
			func(z *fakeZooKeeper) { z.do(func() { z.dialErr = errors.New("connection refused") }); z.expire() },
			func(z *fakeZooKeeper) { z.do(func() { z.dialErr = nil }) },
		},
		"ZooKeeper answers with errors": {
			func(z *fakeZooKeeper) { z.do(func() { z.readErr = &ServerError{Code: -102} }); z.set(nil) },
			func(z *fakeZooKeeper) { z.do(func() { z.readErr = nil }) },
		},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				z := newFakeZooKeeper(map[string]string{"member_0000000000": member("a"), "member_0000000001": member("b")})
				next := follow(t, z, Options{})
				require.Equal(t, set("a", "b"), next())
				tt.fail(z)
				require.Nil(t, next())
				tt.restore(z)
				z.set(map[string]string{"member_0000000000": member("a"), "member_0000000002": member("c")})
				require.Equal(t, set("a", "c"), next())
			})
		})
	}
}

func TestFailuresAreCountedLoggedOnceAndRetriedWithBackoff(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var log testutil.Log
		failures := 0
		z := newFakeZooKeeper(map[string]string{"member_0000000000": member("a")})
		z.dialErr = errors.New("connection refused")
		next := follow(t, z, Options{Logger: hclog.New(&hclog.LoggerOptions{Output: &log}), Failed: func() { failures++ }})
		require.Nil(t, next())
		synctest.Wait()
		require.Equal(t, z.dials(), failures)
		require.Less(t, failures, 60, "the backoff grows to between 15 s and 30 s")
		require.Greater(t, failures, 15)
		require.Equal(t, 1, strings.Count(log.String(), "cannot be read"), "%s", log.String())
		require.Contains(t, log.String(), "connection refused")
		z.do(func() { z.dialErr = &ServerError{Code: -102} })
		require.Nil(t, next())
		require.Len(t, log.With("cannot be read", "NoAuth"), 1, "a new cause is logged")
		z.do(func() { z.dialErr = nil })
		require.Equal(t, set("a"), next())
		require.Nil(t, next())
		require.Equal(t, 1, strings.Count(log.String(), "the nodes are read from ZooKeeper"), "%s", log.String())
	})
}

// If ZooKeeper cuts each session after the read, the source backs off and logs the failure once.
func TestSessionsThatDoNotLast(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var log testutil.Log
		z := newFakeZooKeeper(map[string]string{"member_0000000000": member("a")})
		next := follow(t, z, Options{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})})
		require.Equal(t, set("a"), next())
		for range 25_000 {
			time.Sleep(time.Millisecond)
			synctest.Wait()
			z.expire()
		}
		synctest.Wait()
		require.Less(t, z.dials(), 12)
		require.Greater(t, z.dials(), 3)
		require.Equal(t, 1, strings.Count(log.String(), "cannot be read"), "%s", log.String())
		require.Equal(t, 1, strings.Count(log.String(), "are read"), "%s", log.String())

		// A session that lasts is logged. The next failure counts as new, and is retried at once.
		require.Nil(t, next())
		synctest.Wait()
		require.Equal(t, 2, strings.Count(log.String(), "are read"), "%s", log.String())
		before := z.dials()
		z.expire()
		time.Sleep(time.Second)
		synctest.Wait()
		require.Equal(t, before+1, z.dials())
		require.Equal(t, 2, strings.Count(log.String(), "cannot be read"), "%s", log.String())
	})
}

// The watch fires only for changes of the children, but Twitter's ServerSets could change a member's data.
func TestAMembersNewDataIsReadEventually(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		z := newFakeZooKeeper(map[string]string{"member_0000000000": `{"serviceEndpoint":{"host":"a","port":8400},"status":"STARTING"}`})
		next := follow(t, z, Options{})
		require.Nil(t, next())
		z.do(func() { z.children["member_0000000000"] = member("a") })
		require.Equal(t, set("a"), next())
		require.Less(t, z.reads, 20)
	})
}

func TestTheNumberOfMembersReadIsBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		members := map[string]string{}
		for i := range 3 * maxMembers {
			members[fmt.Sprintf("member_%010d", i)] = member(fmt.Sprint("h", i))
		}
		require.Len(t, follow(t, newFakeZooKeeper(members), Options{})(), maxMembers)
	})
}

// The source limits how often it reads a set that changes constantly.
func TestChangesInQuickSuccessionAreReadTogether(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		z := newFakeZooKeeper(map[string]string{"member_0000000000": member("a")})
		next := follow(t, z, Options{})
		require.Equal(t, set("a"), next())
		for i := range 1000 {
			z.set(map[string]string{"member_0000000000": member("a"), "member_0000000001": member(fmt.Sprint("b", i))})
			synctest.Wait()
		}
		require.Equal(t, set("a", "b999"), next())
		require.Equal(t, 2, z.reads)
	})
}
