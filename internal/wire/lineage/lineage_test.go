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

// Data directories, backups and buckets store these ids, and a proxy compares those of different releases.
func TestASuccessorIsARandomUUIDThatEndsAsItsPredecessor(t *testing.T) {
	for _, former := range []string{
		"3a3a1e60-8b5e-4a3e-9f1c-1f3a7d1f0c55",
		"3A3A1E60-8B5E-4A3E-9F1C-1F3A7D1F0C55",
		"3a3a1e608b5e4a3e9f1c1f3a7d1f0c55",
		"00000000-0000-0000-0000-1f3a7d1f0c55",
	} {
		require.Regexp(t, `^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-1f3a7d1f0c55$`, Successor(former), former)
	}
}
