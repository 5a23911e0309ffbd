package registrar_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/cluster/registrar"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

var _ registrar.Session = (*zk.Conn)(nil)

const (
	serverset = "/discovery/test/logd"
	ownData   = `{"serviceEndpoint":{"host":"node1","port":8400},"additionalEndpoints":{},"status":"ALIVE"}`
)

// fakeZK is a ZooKeeper with one serverset.
type fakeZK struct {
	mu           sync.Mutex
	next         int
	members      map[string]string // data by path
	owner        map[string]*fakeSession
	touched      chan struct{} // closed and replaced when a member is removed
	sessions     []*fakeSession
	dialErr      error // the error of a dial
	addErr       error // the error of Add
	removeErr    error // the error of Remove
	getErr       error // the error of Get
	loseResponse bool  // Add makes the member, and the response is lost with the connection
	dialled      int
}

type fakeSession struct {
	*fakeZK
	lost chan struct{}
}

func newFakeZK() *fakeZK {
	return &fakeZK{members: map[string]string{}, owner: map[string]*fakeSession{}, touched: make(chan struct{})}
}

func (z *fakeZK) dial(context.Context) (registrar.Session, error) {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.dialled++
	if z.dialErr != nil {
		return nil, z.dialErr
	}
	v := &fakeSession{z, make(chan struct{})}
	z.sessions = append(z.sessions, v)
	return v, nil
}

func (z *fakeZK) do(f func()) {
	z.mu.Lock()
	defer z.mu.Unlock()
	f()
}

// cut ends every connection. The sessions stay alive at the server until the test calls expire.
func (z *fakeZK) cut() {
	z.do(func() {
		for _, v := range z.sessions {
			close(v.lost)
		}
		z.sessions = nil
	})
}

// expire removes the members whose sessions have no connection.
func (z *fakeZK) expire() {
	z.do(func() {
		for path, v := range z.owner {
			if !slices.Contains(z.sessions, v) {
				z.remove(path)
			}
		}
	})
}

func (z *fakeZK) remove(path string) {
	delete(z.members, path)
	delete(z.owner, path)
	close(z.touched)
	z.touched = make(chan struct{})
}

func (z *fakeZK) paths() []string {
	z.mu.Lock()
	defer z.mu.Unlock()
	return slices.Sorted(maps.Keys(z.members))
}

func (v *fakeSession) isLost() bool { return wait.IsClosed(v.lost) }

func (v *fakeSession) Add(_ context.Context, path, prefix string, data []byte) (string, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.isLost():
		return "", zk.ErrLost
	case v.addErr != nil:
		return "", v.addErr
	}
	name := fmt.Sprintf("%s/%s%010d", path, prefix, v.next)
	v.next++
	v.members[name], v.owner[name] = string(data), v
	if v.loseResponse {
		v.loseResponse = false
		return "", zk.ErrLost
	}
	return name, nil
}

func (v *fakeSession) Exists(_ context.Context, path string) (bool, <-chan struct{}, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.isLost() {
		return false, nil, zk.ErrLost
	}
	_, ok := v.members[path]
	return ok, v.touched, nil
}

func (v *fakeSession) Get(_ context.Context, path string) ([]byte, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	data, ok := v.members[path]
	switch {
	case !ok:
		return nil, zk.ErrNoNode
	case v.getErr != nil:
		return nil, v.getErr
	}
	return []byte(data), nil
}

func (v *fakeSession) Remove(_ context.Context, path string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.removeErr == nil {
		v.remove(path)
	}
	return v.removeErr
}

func (v *fakeSession) Lost() <-chan struct{} { return v.lost }
func (v *fakeSession) Err() error            { return zk.ErrLost }

// Close ends the session at the server, when there is still a connection to it.
func (v *fakeSession) Close() error {
	v.do(func() {
		if v.isLost() {
			return
		}
		close(v.lost)
		v.sessions = slices.DeleteFunc(v.sessions, func(o *fakeSession) bool { return o == v })
		for path, o := range v.owner {
			if o == v {
				v.remove(path)
			}
		}
	})
	return nil
}

func (z *fakeZK) dials() int {
	z.mu.Lock()
	defer z.mu.Unlock()
	return z.dialled
}

// fixture runs a Registrar in a bubble.
type fixture struct {
	*registrar.Registrar
	t        *testing.T
	z        *fakeZK
	log      testutil.Log
	failures atomic.Int32
	stop     func()
}

func run(t *testing.T, z *fakeZK) *fixture {
	k := &fixture{t: t, z: z}
	r, err := registrar.New(registrar.Config{
		Dial: z.dial, Path: serverset, Address: "node1:8400",
		Failed: func() { k.failures.Add(1) }, Logger: hclog.New(&hclog.LoggerOptions{Output: &k.log}),
	})
	require.NoError(t, err)
	k.Registrar = r
	stop := testutil.Start(t.Context(), r.Run)
	k.stop = sync.OnceFunc(func() {
		require.ErrorIs(t, stop(), context.Canceled)
		require.Empty(t, z.sessions, "a session was not closed")
	})
	t.Cleanup(k.stop)
	return k
}

// requireMemberAfter sleeps for d, and then requires that the only member is the one with the given sequence number.
func (k *fixture) requireMemberAfter(d time.Duration, number int) {
	k.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	want := fmt.Sprintf("%s/member_%010d", serverset, number)
	require.Equal(k.t, []string{want}, k.z.paths(), "%s", k.log.String())
	require.Equal(k.t, want, k.Member())
	require.Equal(k.t, ownData, k.z.members[want])
}

func (k *fixture) requireNoMemberAfter(d time.Duration) {
	k.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	require.Empty(k.t, k.z.paths())
	require.Empty(k.t, k.Member())
}

func TestAMemberExistsWhileTheNodeIsReady(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.requireNoMemberAfter(time.Hour)
		require.Zero(t, k.z.dials(), "a node that is not ready needs no session")
		k.SetReady(true)
		k.SetReady(true)
		k.requireMemberAfter(0, 0)
		k.SetReady(false)
		k.requireNoMemberAfter(0)
		k.SetReady(true)
		k.requireMemberAfter(0, 1)
		k.SetReady(false)
		k.SetReady(true) // before Run has noticed: at most, the member is made anew
		synctest.Wait()
		require.Len(t, k.z.paths(), 1)
		k.stop()
		require.Empty(t, k.z.paths(), "an orderly end leaves no member")
		require.Zero(t, k.failures.Load())
	})
}

// The connection is lost, but the session still exists at the server. The Registrar makes the member
// again, and removes the old one without waiting for its timeout.
func TestALostConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.SetReady(true)
		k.requireMemberAfter(0, 0)
		k.z.cut()
		k.requireMemberAfter(time.Second, 1)
		require.EqualValues(t, 1, k.failures.Load())
		require.Equal(t, 1, strings.Count(k.log.String(), "trying again"), "%s", k.log.String())
	})
}

func TestAnExpiredSession(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.SetReady(true)
		k.requireMemberAfter(0, 0)
		k.z.do(func() { k.z.dialErr = errors.New("no route to host") })
		k.z.cut()
		k.z.expire()
		k.requireNoMemberAfter(time.Hour)
		require.Less(t, k.failures.Load(), int32(300), "retries slow down to at most one in 15 s")
		require.Len(t, k.log.With("trying again"), 2, "each cause is logged once")
		require.Len(t, k.log.With("no route to host"), 1)
		k.z.do(func() { k.z.dialErr = nil })
		k.requireMemberAfter(31*time.Second, 1)
	})
}

// If ZooKeeper cuts each session after the registration, the Registrar backs off and logs the failure once.
func TestShortSessionsCauseABackoff(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.SetReady(true)
		for range 25_000 {
			time.Sleep(time.Millisecond)
			synctest.Wait()
			k.z.cut()
		}
		require.Less(t, k.z.dials(), 12)
		require.Greater(t, k.z.dials(), 3)
		require.Equal(t, 1, strings.Count(k.log.String(), "trying again"), "%s", k.log.String())
		require.Equal(t, 1, strings.Count(k.log.String(), "is registered"), "%s", k.log.String())

		// A member that lasts is logged. The next failure counts as new, and is retried at once.
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, 2, strings.Count(k.log.String(), "is registered"), "%s", k.log.String())
		before := k.z.dials()
		k.z.cut()
		time.Sleep(time.Second)
		synctest.Wait()
		require.Equal(t, before+1, k.z.dials())
		require.Equal(t, 2, strings.Count(k.log.String(), "trying again"), "%s", k.log.String())
	})
}

// If the path was made anew, another process's member can have the number of the lost one.
func TestTheMemberOfAnotherProcessIsNotRemoved(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.SetReady(true)
		k.requireMemberAfter(0, 0)
		k.z.do(func() { k.z.members[serverset+"/member_0000000000"] = "another's" })
		k.z.cut()
		time.Sleep(time.Second)
		synctest.Wait()
		require.Equal(t, []string{serverset + "/member_0000000000", serverset + "/member_0000000001"}, k.z.paths())
	})
}

// If the parent's ACL is "create, read", the Registrar may not remove a member that another session
// holds. That must not affect the new member.
func TestAnOldMemberThatMayNotBeRemoved(t *testing.T) {
	for name, deny := range map[string]func(*fakeZK){
		"NoAuth to remove": func(z *fakeZK) { z.removeErr = &zk.ServerError{Code: -102} },
		"NoAuth to read":   func(z *fakeZK) { z.getErr = &zk.ServerError{Code: -102} },
		"data too large":   func(z *fakeZK) { z.getErr = zk.ErrTooLarge },
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				z := newFakeZK()
				deny(z)
				k := run(t, z)
				k.SetReady(true)
				k.requireMemberAfter(0, 0)
				for n := range 3 {
					k.z.cut()
					time.Sleep(time.Minute)
					k.z.expire()
					k.requireMemberAfter(0, n+1)
				}
				require.Equal(t, 4, k.z.dials(), "%s", k.log.String())
				require.Equal(t, 1, strings.Count(k.log.String(), "cannot be removed"), "%s", k.log.String())
			})
		})
	}
}

// A member whose creation was not confirmed disappears with its session, so the node is not registered twice.
func TestALostResponseLeavesNoSecondMember(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.z.loseResponse = true
		k.SetReady(true)
		k.requireMemberAfter(time.Second, 1)
	})
}

func TestARemovedMemberIsRegisteredAgain(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.SetReady(true)
		k.requireMemberAfter(0, 0)
		k.z.do(func() { k.z.remove(serverset + "/member_0000000000") })
		k.requireNoMemberAfter(time.Millisecond)
		k.requireMemberAfter(2*time.Second, 1)
		require.Equal(t, 1, k.z.dials(), "the member is recreated in the same session")
	})
}

func TestANodeThatIsNotReadyAfterItsConnectionIsLost(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		k := run(t, newFakeZK())
		k.SetReady(true)
		k.requireMemberAfter(0, 0)
		k.z.do(func() { k.z.dialErr = errors.New("refused") })
		k.z.cut()
		k.SetReady(false)
		k.z.expire()
		k.requireNoMemberAfter(time.Hour)
		n := k.z.dials()
		k.requireNoMemberAfter(time.Hour)
		require.Equal(t, n, k.z.dials(), "a node that is not ready does not dial")
	})
}

func TestAnAddressWithoutAPortIsRefused(t *testing.T) {
	_, err := registrar.New(registrar.Config{Address: "node1"})
	require.Error(t, err)
}
