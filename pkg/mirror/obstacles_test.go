package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAPromotionWaitsForTheTopicsOfTheConfiguration(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("orders.eu", 1)
	a.produce("payments", 1)
	mirrorOnce(a, b, "orders*")
	s, err := newMirror(a, b, "orders.*", "payments").Status(ctx, "")
	require.NoError(t, err)
	require.Len(t, s.Problems, 1)
	_, err = newMirror(a, b, "orders.*", "payments").Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, "does not follow payments of")
	a.produce("orders.eu", 1) // the source is not sealed

	mirrorOnce(a, b, "payments")
	_, err = newMirror(a, b, "orders.*", "payments").Promote(ctx, "", false)
	require.NoError(t, err)
	require.NoError(t, checkEqual(a, b, "orders.eu", "payments"))
}

func TestAPromotionNamesAFormerSourceThatStillGuardsTheTarget(t *testing.T) {
	ctx, former, b := twoSites(t)
	former.produce("orders", 1)
	id := mirrorOnce(former, b, "orders*").Source
	_, err := b.Topic("orders").Delete(ctx)
	require.NoError(t, err)
	a := newSite(t)
	a.produce("orders", 2)
	mirrorOnce(a, b, "orders")
	_, err = newMirror(a, b).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, "promote -cluster "+id)
	s, err := newMirror(a, b).Status(ctx, "")
	require.NoError(t, err)
	require.Len(t, s.Problems, 1)
	a.produce("orders", 1) // the source is not sealed

	_, err = newMirror(a, b).Promote(ctx, id, true)
	require.NoError(t, err)
	s, err = newMirror(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	require.Empty(t, s.Problems)
	require.NoError(t, checkEqual(a, b, "orders"))
	b.produce("orders", 1)
}

func TestASecondTargetTakesOverOnlyByForce(t *testing.T) {
	ctx, a, b := twoSites(t)
	second := newSite(t)
	a.produce("orders", 1)
	first := mirrorOnce(a, b).Target
	mirrorOnce(a, second)
	_, err := newMirror(a, b).Promote(ctx, "", false)
	require.NoError(t, err)
	_, err = newMirror(a, second).Promote(ctx, "", false)
	require.ErrorIs(t, err, ErrIncomplete)
	require.ErrorContains(t, err, "sealed for cluster "+first)
	s, err := newMirror(a, second).Promote(ctx, "", true)
	require.NoError(t, err)
	require.Len(t, s.Problems, 1)
}

func TestASealForALostClusterIsReported(t *testing.T) {
	ctx, a, lost := twoSites(t)
	id := mirrorOnce(a, lost, "orders").Target
	_, err := newMirror(a, lost).Promote(ctx, "", false)
	require.NoError(t, err)
	successor := newSite(t)
	successor.produce("orders", 2)
	m := newMirror(successor, a, "orders")
	background(t, m.Follow)
	require.Contains(t, awaitState(t, m, "orders", Refused).Problem, "unseal -cluster "+id)
	_, err = newMirror(a, lost).Unseal(ctx, id)
	require.NoError(t, err)
	awaitEqual(successor, a, "orders")
}
