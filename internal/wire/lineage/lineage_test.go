package lineage

import (
	"testing"
	"uuid"

	"github.com/stretchr/testify/require"
)

func TestOnlySuccessorsAreRelated(t *testing.T) {
	first := uuid.New().String()
	second := Successor(first)
	third := Successor(second)
	require.NotEqual(t, first, second)
	require.Equal(t, third, uuid.MustParse(third).String())
	require.True(t, AreRelated(first, third))
	require.True(t, AreRelated(second, Successor(first)), "two restores of one backup")
	require.False(t, AreRelated(first, uuid.New().String()))
	require.False(t, AreRelated(Successor(""), Successor("")))
	require.False(t, AreRelated("", ""))
}
