package dispatch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
)

func TestACursorHasAReaderUntilAMinuteAfterItsLastCall(t *testing.T) {
	const duration = 4 * time.Minute
	for name, read := range map[string]func(*leader) error{
		"a long poll": func(l *leader) error {
			_, err := l.d.Next(l.ctx, alice, ask(billing, "", duration))
			return err
		},
		"a long poll of all partitions": func(l *leader) error {
			_, err := l.d.Next(l.ctx, alice, askAll(billing, "", duration))
			return err
		},
		"a stream": func(l *leader) error {
			h, err := l.d.Hold(l.ctx, alice, billing, "", false)
			if err == nil {
				time.Sleep(duration)
				h.Release()
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(t *testing.T, l *leader) {
				hasReader := func() bool { return l.d.HasReader(l.state(billing)) }
				require.NoError(t, l.change(billing, dispatch.Change{Op: entry.Ensure}))
				require.False(t, hasReader())
				ended := start(func() error { return read(l) })
				advance(duration - time.Second)
				require.True(t, hasReader())
				require.NoError(t, <-ended)
				advance(59 * time.Second)
				require.True(t, hasReader())
				advance(time.Second)
				require.False(t, hasReader())

				require.NoError(t, read(l))
				require.NoError(t, l.change(billing, dispatch.Change{Op: entry.Remove}))
				require.NoError(t, l.change(billing, dispatch.Change{Op: entry.Ensure}))
				require.False(t, hasReader(), "that was another cursor")
			})
		})
	}
}
