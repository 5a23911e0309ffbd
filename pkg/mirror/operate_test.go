package mirror

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func confirmSkip([]SkipResult) error { return nil }

// produceAndExpire appends three records to each topic, and has the site drop them with all older ones.
func (s *site) produceAndExpire(topics ...string) {
	s.t.Helper()
	for _, name := range topics {
		s.produce(name, 3)
	}
	s.expire(topics...)
}

func TestASkipTouchesOnlyItsTopicsAndKeepsTheirConsumers(t *testing.T) {
	ctx, a, b := twoSites(t)
	for _, name := range []string{"orders", "other", "whole"} {
		a.produce(name, 2)
	}
	_, err := a.Topic("orders").Cursor("billing").Rewind(ctx, 1)
	require.NoError(t, err)
	mirrorOnce(a, b)
	a.produceAndExpire("orders", "other")
	a.produce("orders", 1)

	_, err = newMirror(a, b).Skip(ctx, []string{"whole", "absent"}, confirmSkip)
	require.ErrorContains(t, err, "no copy of whole, absent has a gap")
	gaps, err := newMirror(a, b).Skip(ctx, []string{"orders", "whole"}, confirmSkip)
	require.NoError(t, err)
	require.Equal(t, []SkipResult{{"orders", 0, 2, 5}}, gaps)
	require.NoError(t, checkEqual(a, b, "orders", "whole"), "Skip copies the records without a running mirror")
	kept, err := b.records("other")
	require.NoError(t, err)
	require.Len(t, kept, 2)

	s, err := newMirror(a, b).Promote(ctx, "", true)
	require.NoError(t, err)
	require.False(t, s.IsComplete())
	require.EqualValues(t, 3, topicOf(s, "other").LagRecords)
	next, err := b.Topic("orders").Cursor("billing").Next(ctx, "", 0)
	require.NoError(t, err)
	require.Equal(t, []uint64{5, 4}, []uint64{next.GetRecord().GetOffset(), next.GetSkipped()})
	_, err = newMirror(a, b).Skip(ctx, []string{"other"}, confirmSkip)
	require.ErrorContains(t, err, "has a gap", "Skip drops no records of a promoted target")
}

func TestASkipGoesFurtherIfTheSourceDropsMoreWhileTheOperatorDecides(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	mirrorOnce(a, b)
	a.produceAndExpire("orders")
	gaps, err := newMirror(a, b).Skip(ctx, []string{"orders"}, func([]SkipResult) error {
		a.produceAndExpire("orders")
		return nil
	})
	require.NoError(t, err)
	require.Equal(t, []SkipResult{{"orders", 0, 2, 5}}, gaps)
	a.produce("orders", 1)
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "orders"))
}

func TestMirroringBackAfterAForcedTakeoverReplacesTheTopicsThatDiffer(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 3)
	a.produce("bills", 1)
	giveUpNext(t, a.Topic("orders").Queue("mail"))
	mirrorOnce(a, b)
	a.produce("bills", 1)
	giveUpNext(t, a.Topic("orders").Queue("mail"))
	forcePromote(a, b)
	b.produce("bills", 2)
	_, err := newMirror(a, b).Seal(ctx)
	require.NoError(t, err)

	err = newMirror(b, a).Follow(ctx)
	require.ErrorContains(t, err, `topic "bills": the record at offset 1`)
	require.ErrorContains(t, err, `topic "orders.dead": the record at offset 1`)
	require.NoError(t, a.Topic("orders").Queue("mail").Delete(ctx))
	for _, name := range []string{"bills", "orders.dead"} {
		_, err = a.Topic(name).Delete(ctx)
		require.NoError(t, err)
	}
	mirrorOnce(b, a)
	_, err = newMirror(b, a).Promote(ctx, "", false)
	require.NoError(t, err)
	require.NoError(t, checkEqual(a, b, "orders", "orders.dead", "bills"))
	mail, err := a.Topic("orders").Queue("mail").Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 1, mail.GetFirstOpen(), "the record whose dead letter was deleted is open again")
}

// siteWithPolicy returns a site whose administrator has those rules, and a client that may produce and consume.
func siteWithPolicy(t *testing.T, rules string) (*site, *client.Client) {
	t.Helper()
	policy := filepath.Join(t.TempDir(), "policy.csv")
	const others = "p, node1, *, join\np, proxy1, *, impersonate\np, proxy1, *, produce\np, proxy1, *, consume\np, client, *, produce\np, client, *, consume\n"
	require.NoError(t, os.WriteFile(policy, []byte(others+rules), 0o600))
	s := newSite(t, func(n *config.Node) { n.ACL.Policy = policy })
	return s, clustertest.Dial(t, s.cluster)
}

// The test uses the rules that docs/ops/mirror.md names.
func TestMinimalPermissionsSufficeToCopyCursorsAndQueues(t *testing.T) {
	t.Parallel()
	ctx := testutil.Context(t, testTimeout)
	a, before := siteWithPolicy(t, "p, admin, orders*, consume.read\n")
	b, after := siteWithPolicy(t, "p, admin, *, consume.read\np, admin, *, produce\np, admin, *, admin\n")
	for i := range 2 {
		_, err := before.Topic("orders").Produce(ctx, sample(i))
		require.NoError(t, err)
	}
	_, err := before.Topic("orders").Cursor("billing").Rewind(ctx, 1)
	require.NoError(t, err)
	_, err = before.Topic("orders").Queue("mail").EnsureAt(ctx, 1, nil)
	require.NoError(t, err)
	require.Empty(t, mirrorOnce(a, b, "orders").Problems)

	_, err = newMirror(a, b).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete, "sealing requires admin on * in the source")
	require.ErrorContains(t, err, "PermissionDenied")
	_, err = newMirror(a, b).Promote(ctx, "", true)
	require.NoError(t, err)
	next, err := after.Topic("orders").Cursor("billing").Next(ctx, "", 0)
	require.NoError(t, err)
	require.EqualValues(t, 1, next.GetRecord().GetOffset())
	got, err := after.Topic("orders").Queue("mail").Receive(ctx, client.ReceiveOptions{Max: 2})
	require.NoError(t, err)
	require.Len(t, got, 1)
	require.EqualValues(t, 1, got[0].GetRecord().GetOffset())
}

func TestALostSourceIsNamedWhenAnotherClusterHasItsAddress(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders", 2)
	lost, other := mirrorOnce(a, b).Source, newSite(t)
	_, err := newMirror(other, b).Promote(ctx, "", true)
	require.ErrorContains(t, err, lost)
	require.ErrorContains(t, err, "-cluster")
	s, err := newMirror(other, b).Promote(ctx, lost, true)
	require.NoError(t, err)
	require.False(t, s.IsComplete())
	require.EqualValues(t, 1, *topicOf(s, "orders").LastCopied)
	other.produce("orders", 1) // it is not sealed
}
