package raftnet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A round counts only responses of its own term, to requests that started after it began.
func TestARoundCountsOnlyFreshResponsesOfItsTerm(t *testing.T) {
	s := NewAnswers()
	before := s.started()
	s.acknowledged("a", 3, before)
	s.Begin(3)
	s.acknowledged("b", 3, before)
	s.acknowledged("c", 2, s.started())
	s.acknowledged("d", 4, s.started())
	require.Empty(t, s.Peers())
	s.acknowledged("e", 3, s.started())
	s.acknowledged("e", 3, s.started())
	require.Equal(t, map[string]bool{"e": true}, s.Peers())
	first := s.started()
	s.End()
	s.acknowledged("f", 3, first)
	s.Begin(3)
	s.acknowledged("e", 3, first)
	require.Empty(t, s.Peers(), "the next round does not count answers to the one before")
	s.acknowledged("f", 3, s.started())
	require.Equal(t, map[string]bool{"f": true}, s.Peers())
	s.End()
}
