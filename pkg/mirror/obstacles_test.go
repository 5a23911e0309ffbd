package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPromotionWaitsForTheTopicsOfTheConfiguration(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders.eu", 1)
	a.produce("payments", 1)
	once(a, b, "orders*")
	s, err := between(a, b, "orders.*", "payments").Status(ctx, "")
	require.NoError(t, err)
	require.Len(t, s.Problems, 1)
	_, err = between(a, b, "orders.*", "payments").Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, "does not follow payments of")
	a.produce("orders.eu", 1) // the source is not sealed

	once(a, b, "payments")
	_, err = between(a, b, "orders.*", "payments").Promote(ctx, "", false)
	require.NoError(t, err)
	require.NoError(t, differ(a, b, "orders.eu", "payments"))
}

func TestAPromotionNamesAFormerSourceThatStillGuardsTheTarget(t *testing.T) {
	ctx, former, b := twoSites(t)
	former.produce("orders", 1)
	id := once(former, b, "orders*").Source
	_, err := b.Topic("orders").Delete(ctx)
	require.NoError(t, err)
	a := newSite(t)
	a.produce("orders", 2)
	once(a, b, "orders")
	_, err = between(a, b).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, "promote -cluster "+id)
	s, err := between(a, b).Status(ctx, "")
	require.NoError(t, err)
	require.Len(t, s.Problems, 1)
	a.produce("orders", 1) // the source is not sealed

	_, err = between(a, b).Promote(ctx, id, true)
	require.NoError(t, err)
	s, err = between(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	require.Empty(t, s.Problems)
	require.NoError(t, differ(a, b, "orders"))
	b.produce("orders", 1)
}

func TestASecondTargetTakesOverOnlyByForce(t *testing.T) {
	ctx, a, b := twoSites(t)
	second := newSite(t)
	a.produce("orders", 1)
	first := once(a, b).Target
	once(a, second)
	_, err := between(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	_, err = between(a, second).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, "sealed for cluster "+first)
	s, err := between(a, second).Promote(ctx, "", true)
	require.NoError(t, err)
	require.Len(t, s.Problems, 1)
}

func TestATargetThatIsSealedForALostClusterSaysSo(t *testing.T) {
	ctx, a, lost := twoSites(t)
	id := once(a, lost, "orders").Target
	_, err := between(a, lost).Promote(ctx, "", false)
	require.NoError(t, err)
	successor := newSite(t)
	successor.produce("orders", 2)
	m := between(successor, a, "orders")
	background(t, m.Follow)
	require.Contains(t, awaitState(t, m, "orders", Refused).Problem, "unseal -cluster "+id)
	_, err = between(a, lost).Unseal(ctx, id)
	require.NoError(t, err)
	awaitEqual(successor, a, "orders")
}
