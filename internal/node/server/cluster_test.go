package server_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func (r *rig) peer(name string) nodev1.NodeClient {
	return nodev1.NewNodeClient(r.dial(tlsconf.RoleStorage, name))
}

func (r *rig) admin() nodev1.NodeClient {
	return nodev1.NewNodeClient(r.dial(tlsconf.RoleAdmin, "root"))
}

func TestWatchClusterIsPushed(t *testing.T) {
	r := start(t, func(c *server.Config) { c.OffsetsInterval = time.Hour })
	w, err := r.proxy().WatchCluster(ctxOf(t), &nodev1.WatchClusterRequest{})
	require.NoError(t, err)
	v, err := w.Recv()
	require.NoError(t, err)
	require.Equal(t, cluster, v.ClusterId)
	require.Equal(t, uint64(4), v.Term)
	require.Equal(t, selfID, v.LeaderId)
	require.Equal(t, selfID, v.NodeId)
	require.True(t, v.Ready)
	require.Len(t, v.Peers, 2)
	require.Equal(t, "two:2", v.Peers[1].RpcAddr)
	r.updateView(func(v *replica.View) { v.Term, v.LeaderID = 5, "" })
	v, err = w.Recv()
	require.NoError(t, err)
	require.Equal(t, uint64(5), v.Term)
	require.Empty(t, v.LeaderId)
}

func TestWatchClusterTicksForOffsets(t *testing.T) {
	r := start(t, func(c *server.Config) { c.OffsetsInterval = 5 * time.Millisecond })
	w, err := r.proxy().WatchCluster(ctxOf(t), &nodev1.WatchClusterRequest{})
	require.NoError(t, err)
	_, err = w.Recv()
	require.NoError(t, err)
	r.put("0", "1")
	for {
		v, err := w.Recv()
		require.NoError(t, err)
		if v.Visible == 2 {
			return
		}
	}
}

// On request, a proxy gets new offsets only when they have moved far, and otherwise a heartbeat.
func TestWatchClusterObeysOffsetsStepAndHeartbeat(t *testing.T) {
	r := start(t, func(c *server.Config) { c.OffsetsInterval = 5 * time.Millisecond })
	w, err := r.proxy().WatchCluster(ctxOf(t), &nodev1.WatchClusterRequest{HeartbeatMs: uint32(time.Hour.Milliseconds()), OffsetsStep: 3})
	require.NoError(t, err)
	var got []uint64
	for i := range 7 {
		if i%3 == 0 {
			v, err := w.Recv()
			require.NoError(t, err)
			got = append(got, v.Visible)
		}
		r.put(fmt.Sprint(i))
	}
	require.Equal(t, []uint64{0, 3, 6}, got)

	began := time.Now()
	w, err = r.proxy().WatchCluster(ctxOf(t), &nodev1.WatchClusterRequest{HeartbeatMs: 50})
	require.NoError(t, err)
	for range 5 {
		_, err = w.Recv()
		require.NoError(t, err)
	}
	require.GreaterOrEqual(t, time.Since(began), 4*50*time.Millisecond-25*time.Millisecond)
}

func TestJoin(t *testing.T) {
	r := start(t)
	join := func(name, id, clusterID string) error {
		resp, err := r.peer(name).Join(ctxOf(t), &nodev1.JoinRequest{Id: id, RpcAddr: "x:1", ClusterId: clusterID})
		if err == nil {
			require.Equal(t, cluster, resp.ClusterId)
		}
		return err
	}
	field := func(err error) string {
		info, _ := apierr.From(err)
		require.Equal(t, apierr.ReasonInvalid, info.Reason, "%v", err)
		return info.Metadata[apierr.KeyField]
	}
	for _, id := range []string{"n4.00000004", "n3", "n3.", "n3.0000000", "n3.0000000G", "n3.x.00000003", "n3.000000031", ""} {
		require.Equal(t, "id", field(join("n3", id, "")), id)
	}
	require.Equal(t, "cluster_id", field(join("n3", "n3.00000003", "11111111-2222-3333-4444-555555555555")))
	require.Empty(t, r.added, "refused joins changed something")

	require.NoError(t, join("n3", "n3.00000003", ""))
	require.NoError(t, join("n3", "n3.00000003", cluster), "replayed")
	require.NoError(t, join("n3", "n3.00000003", ""), "replayed")
	require.Equal(t, []string{"n3.00000003"}, r.added)
	require.Equal(t, "id", field(join("n3", "n3.aaaaaaaa", "")), "a wiped node is refused until its old id is removed")
	require.NoError(t, join("n2", otherID, ""), "a voter stays a voter")
	require.Equal(t, []string{"n3.00000003"}, r.added)

	// A node that is bound to the cluster but missing from its configuration must have been removed.
	err := join("n6", "n6.00000006", cluster)
	require.Equal(t, "id", field(err))
	require.ErrorContains(t, err, "was removed")
	require.ErrorContains(t, err, "data_dir")
	require.Equal(t, []string{"n3.00000003"}, r.added)
	r.confirmWith(func(context.Context) (record.Position, error) {
		return 0, &replica.NotLeaderError{LeaderID: otherID, Term: 5}
	})
	require.Equal(t, apierr.ReasonNotLeader, apierr.ReasonOf(join("n6", "n6.00000006", cluster)), "a deposed leader does not know which nodes were removed")
	r.confirmWith(nil)
	r.mu.Lock()
	r.extraPeers = []replica.Peer{{ID: "n6.00000006"}}
	r.mu.Unlock()
	require.NoError(t, join("n6", "n6.00000006", cluster), "a node that was just added does not count as removed")
	require.Equal(t, []string{"n3.00000003"}, r.added)

	r.becomeFollower()
	require.Equal(t, apierr.NotLeader{Leader: otherID, Address: "two:2", Term: 4}, reasonOf(t, join("n5", "n5.00000005", "")))
}

func TestPromise(t *testing.T) {
	r := start(t)
	ask := func(as, initiator string, servers ...string) error {
		_, err := r.peer(as).Promise(ctxOf(t), &nodev1.PromiseRequest{ClusterId: cluster, Initiator: initiator, Servers: servers})
		return err
	}
	require.NoError(t, ask("n2", otherID, selfID, otherID))
	require.Equal(t, [][]string{{selfID, otherID}}, r.promises)
	for name, err := range map[string]error{
		"with another node's id": ask("n3", otherID, selfID, otherID),
		"without this node":      ask("n2", otherID, otherID, "n3.00000003"),
		"without the initiator":  ask("n2", otherID, selfID, "n3.00000003"),
	} {
		require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), name)
	}
	require.Len(t, r.promises, 1)
	r.mu.Lock()
	r.grantErr = errors.New("bound to another list")
	r.mu.Unlock()
	err := ask("n2", otherID, selfID, otherID)
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
	require.ErrorContains(t, err, "bound to another list")
}

func TestAdministration(t *testing.T) {
	r := start(t)
	a := r.admin()
	st, err := a.Stats(ctxOf(t), &nodev1.StatsRequest{})
	require.NoError(t, err)
	require.Equal(t, selfID, st.NodeId)
	require.Equal(t, "leader", st.State)
	require.Equal(t, int64(-1), st.LastContactMs)
	require.NotZero(t, st.ClockUnixNano)
	require.Equal(t, "test", st.Version)
	require.Len(t, st.Peers, 2)

	for _, id := range []string{"", "n9.00000009", selfID} {
		_, err = a.RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: id})
		require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err), id)
	}
	_, err = a.RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
	require.NoError(t, err)
	require.Equal(t, []string{otherID}, r.removed)

	_, err = a.TransferLeadership(ctxOf(t), &nodev1.TransferLeadershipRequest{TargetId: "n9.00000009"})
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
	got, err := a.TransferLeadership(ctxOf(t), &nodev1.TransferLeadershipRequest{})
	require.NoError(t, err)
	require.Equal(t, otherID, got.LeaderId)
	_, err = a.TransferLeadership(ctxOf(t), &nodev1.TransferLeadershipRequest{})
	require.Equal(t, apierr.ReasonNotLeader, apierr.ReasonOf(err))
	_, err = a.RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
	require.Equal(t, apierr.ReasonNotLeader, apierr.ReasonOf(err))

	// A follower forwards the request if PassOn is set.
	_, err = a.TransferLeadership(ctxOf(t), &nodev1.TransferLeadershipRequest{PassOn: true, TargetId: "n9.00000009"})
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
	got, err = a.TransferLeadership(ctxOf(t), &nodev1.TransferLeadershipRequest{PassOn: true, TargetId: selfID})
	require.NoError(t, err)
	require.Equal(t, selfID, got.LeaderId)
}

func TestTransferThatFailsSaysWhy(t *testing.T) {
	for name, tc := range map[string]struct {
		err  error
		code codes.Code
		why  string
	}{
		"a cluster of one": {replica.ErrNoOtherVoter, codes.FailedPrecondition, "no other voter"},
		"Raft gave up":     {apierr.Failed{Why: "leadership transfer failed: leadership transfer timeout"}, codes.Unavailable, "transfer failed: leadership transfer timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			r.transferErr = tc.err
			_, err := r.admin().TransferLeadership(ctxOf(t), &nodev1.TransferLeadershipRequest{})
			require.Equal(t, tc.code, status.Code(err), "%v", err)
			require.ErrorContains(t, err, tc.why)
		})
	}
}

// The removal of a healthy voter is refused if the remaining majority would need a voter that is low on disk space. It
// is allowed if the voter to remove is itself low on disk space, or dead.
func TestRemovingAHealthyVoterDoesNotRelyOnALowDiskVoter(t *testing.T) {
	const low = "n3.00000003"
	for removed, refused := range map[error]bool{nil: true, server.ErrDiskLow: false, errors.New("gone"): false} {
		r := start(t, func(c *server.Config) {
			c.Probe = func(_ context.Context, id string) error {
				return map[string]error{low: server.ErrDiskLow, otherID: removed}[id]
			}
		})
		r.updateView(func(v *replica.View) { v.Peers = append(v.Peers, replica.Peer{ID: low, Voter: true}) })
		_, err := r.admin().RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
		require.Equal(t, refused, err != nil, err)
	}
}

// Removals run one at a time. Otherwise each of two removals could count, for its majority, the voter that the other
// one removes.
func TestRemovalsAreSerialized(t *testing.T) {
	const third, dead = "n3.00000003", "n4.00000004"
	var r *rig
	r = start(t, func(c *server.Config) {
		c.Probe = func(_ context.Context, id string) error { return map[string]error{dead: errors.New("gone")}[id] }
		c.Replica = removalHook{c.Replica, func(id string) {
			r.updateView(func(v *replica.View) {
				v.Peers = slices.DeleteFunc(slices.Clone(v.Peers), func(p replica.Peer) bool { return p.ID == id })
			})
		}}
	})
	admin := r.admin()
	for range 200 {
		r.updateView(func(v *replica.View) {
			v.Peers = []replica.Peer{{ID: selfID, Voter: true}, {ID: otherID, Voter: true}, {ID: third, Voter: true}, {ID: dead, Voter: true}}
		})
		var both sync.WaitGroup
		for _, id := range []string{otherID, third} {
			both.Go(func() { _, _ = admin.RemovePeer(t.Context(), &nodev1.RemovePeerRequest{Id: id}) }) // one is refused
		}
		both.Wait()
		require.Len(t, r.View().Peers, 3)
	}
}

// Autopilot removes a voter while the server asks the voters, and the View does not show that yet.
func TestARemovalDoesNotCountOnARemovedVoter(t *testing.T) {
	const third, fourth = "n3.00000003", "n4.00000004"
	for dead, refused := range map[string]bool{fourth: true, "": false} {
		peers := []replica.Peer{{ID: selfID, Voter: true}, {ID: otherID, Voter: true}, {ID: third, Voter: true}, {ID: fourth, Voter: true}}
		ahead := &aheadOfView{}
		ahead.peers.Store(&peers)
		r := start(t, func(c *server.Config) {
			ahead.Replica, c.Replica = c.Replica, ahead
			c.Probe = func(_ context.Context, id string) error {
				ahead.peers.Store(&[]replica.Peer{peers[0], peers[1], peers[3]})
				return map[string]error{dead: errors.New("gone")}[id]
			}
		})
		r.updateView(func(v *replica.View) { v.Peers = peers })
		_, err := r.admin().RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
		if refused {
			require.ErrorContains(t, err, fourth+" does not respond")
			require.Empty(t, r.removed)
		} else {
			require.NoError(t, err)
			require.Equal(t, []string{otherID}, r.removed)
		}
	}
}

// aheadOfView is a replica whose configuration differs from its View.
type aheadOfView struct {
	server.Replica
	peers atomic.Pointer[[]replica.Peer]
}

func (a *aheadOfView) Peers() []replica.Peer { return *a.peers.Load() }

func (a *aheadOfView) RemovePeerFrom(ctx context.Context, id string, peers []replica.Peer) error {
	if !slices.Equal(peers, a.Peers()) {
		return replica.ErrPeersChanged
	}
	return a.Replica.RemovePeerFrom(ctx, id, peers)
}

// removalHook is a replica that passes removals to a function.
type removalHook struct {
	server.Replica
	remove func(id string)
}

func (r removalHook) RemovePeerFrom(_ context.Context, id string, _ []replica.Peer) error {
	r.remove(id)
	return nil
}

// With one of three voters dead, removing a live one would lose the majority. The operator meant the dead one.
func TestARemovalThatLeavesNoLiveMajorityIsRefused(t *testing.T) {
	const third, fourth = "n3.00000003", "n4.00000004"
	var dead atomic.Pointer[string]
	r := start(t, func(c *server.Config) {
		c.Probe = func(_ context.Context, id string) error {
			if *dead.Load() == id {
				return errors.New("gone")
			}
			return nil
		}
	})
	r.updateView(func(v *replica.View) {
		v.Peers = []replica.Peer{{ID: selfID, Voter: true}, {ID: otherID, Voter: true}, {ID: third, Voter: true}, {ID: fourth}}
	})
	remove := func(id string) error {
		_, err := r.admin().RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: id})
		return err
	}
	died := third
	dead.Store(&died)
	err := remove(otherID)
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
	require.ErrorContains(t, err, third+" does not respond")
	require.Empty(t, r.removed)
	require.NoError(t, remove(fourth), "removing a non-voter does not affect the majority")
	require.NoError(t, remove(third))
	noNode := ""
	dead.Store(&noNode)
	require.NoError(t, remove(otherID))
	// With four voters, removing a live one while another is dead leaves two of three.
	dead.Store(&died)
	r.updateView(func(v *replica.View) { v.Peers[3].Voter = true })
	require.NoError(t, remove(otherID))
	require.Equal(t, []string{fourth, third, otherID, otherID}, r.removed)
}

// fixedRemoval is a replica whose removals all return err.
type fixedRemoval struct {
	server.Replica
	err error
}

func (r fixedRemoval) RemovePeerFrom(context.Context, string, []replica.Peer) error { return r.err }

func TestARemovalThatMayTakeEffectLogsItsCaller(t *testing.T) {
	for outcome, lines := range map[error]int{nil: 1, apierr.OutcomeUnknown{}: 1, apierr.Draining{}: 0} {
		log := new(testutil.Log)
		r := start(t, func(c *server.Config) {
			c.Replica, c.Logger = fixedRemoval{c.Replica, outcome}, hclog.New(&hclog.LoggerOptions{Output: log})
		})
		_, err := r.admin().RemovePeer(ctxOf(t), &nodev1.RemovePeerRequest{Id: otherID})
		require.Equal(t, outcome == nil, err == nil, err)
		require.Len(t, log.With("removed", "by=", "node="+otherID), lines, outcome)
	}
}

// fakeKeyring records its calls.
type fakeKeyring struct{ calls []string }

func (r *fakeKeyring) record(call string) (*nodev1.Keyring, error) {
	r.calls = append(r.calls, call)
	return &nodev1.Keyring{Members: 3}, nil
}

func (r *fakeKeyring) ListKeys() (*nodev1.Keyring, error) { return r.record("list") }
func (r *fakeKeyring) InstallKey(key []byte) (*nodev1.Keyring, error) {
	return r.record("install " + string(key))
}
func (r *fakeKeyring) UseKey(id string, force bool) (*nodev1.Keyring, error) {
	if force {
		id += " forced"
	}
	return r.record("use " + id)
}
func (r *fakeKeyring) RemoveKey(id string, force bool) (*nodev1.Keyring, error) {
	if !force {
		return nil, apierr.Invalid{Why: "in use"}
	}
	return r.record("remove " + id)
}

func TestKeyring(t *testing.T) {
	k := &fakeKeyring{}
	r := start(t, func(c *server.Config) { c.Keyring = k })
	a := r.admin()
	got, err := a.ListKeys(ctxOf(t), &nodev1.ListKeysRequest{})
	require.NoError(t, err)
	require.Equal(t, uint32(3), got.Members)
	_, err = a.InstallKey(ctxOf(t), &nodev1.InstallKeyRequest{Key: []byte("k")})
	require.NoError(t, err)
	_, err = a.UseKey(ctxOf(t), &nodev1.UseKeyRequest{Id: "1", Force: true})
	require.NoError(t, err)
	_, err = a.RemoveKey(ctxOf(t), &nodev1.RemoveKeyRequest{Id: "2"})
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
	require.Equal(t, []string{"list", "install k", "use 1 forced"}, k.calls)
	for _, role := range []tlsconf.Role{tlsconf.RoleClient, tlsconf.RoleProxy, tlsconf.RoleStorage} {
		_, err := nodev1.NewNodeClient(r.dial(role, "x")).UseKey(ctxOf(t), &nodev1.UseKeyRequest{Id: "1"})
		require.ErrorContains(t, err, "may not call this method", role)
	}
	require.Len(t, k.calls, 3)

	_, err = start(t).admin().ListKeys(ctxOf(t), &nodev1.ListKeysRequest{})
	require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
}
