package session

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestDefaultMatchesPackageConfig(t *testing.T) {
	require.Equal(t, config.DefaultProxy().Session.MaxSessions, New(Config{}, nil).cfg.Max)
}

// X28: a stream may still run after its session was evicted. It then advances the new session with the same id.
func TestAnEvictedSessionAdvancesItsSuccessor(t *testing.T) {
	s := New(Config{Max: 1}, nil)
	streaming := s.get(key{id: "me"})
	s.get(key{id: "other"})
	streaming.Appended(5, false)
	reading := s.get(key{id: "me"})
	require.False(t, reading.IsKnown())
	reading.Learn(5)
	streaming.Appended(6, false)
	require.EqualValues(t, 6, reading.Position())
	require.Equal(t, 1, s.Len())
}
